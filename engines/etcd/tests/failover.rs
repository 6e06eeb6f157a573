//! Kills and pauses broker processes on etcd (docs/failover.md). Only the ignored soak test needs
//! PostgreSQL, for its fenced writes.
#![cfg(test)]
#![cfg(target_os = "linux")]
#![allow(clippy::duplicate_mod, reason = "both kinds of server use `scratch`")]

#[path = "../../postgres/tests/postgres/server.rs"]
mod postgres;
mod servers;
#[path = "../../postgres/tests/failover/shared/mod.rs"]
mod shared;

use deedbook::Cluster;
use deedbook_etcd::EtcdCluster;
use etcd_client::DeleteOptions;
use servers::Etcd;
use servers::line::Proxies;
use shared::world::World;
use std::time::Duration;

const PREFIX: &str = "failover/";

struct Server(Etcd);

impl Server {
    fn start() -> Self {
        Self(Etcd::one())
    }

    fn address(&self) -> String {
        self.0.endpoints().remove(0)
    }

    /// Forgets how sessions ended, which otherwise takes six TTLs.
    fn release_brake(&self) {
        self.0.operate(0, |mut client| async move {
            let all = DeleteOptions::new().with_prefix();
            client.delete(format!("{PREFIX}ended/"), Some(all)).await
        });
    }
}

fn connect(address: &str, ttl: Duration) -> Cluster {
    let options = servers::patient().prefix(PREFIX).session_ttl(ttl);
    EtcdCluster::connect([address], options).unwrap().into()
}

#[test]
fn broker_that_is_cut_off_keeps_its_session() {
    let world = World::new();
    let _neighbour = world.start("a", "host");
    let network = Proxies::default();
    let address = network.start_proxy(&world.address);
    let cut_off = world.start_with("b", "host", &[("ADDRESS", &address)]);
    network.break_all();
    network.hold(true);
    world.assert_keeps_session(&cut_off, "host");
}
