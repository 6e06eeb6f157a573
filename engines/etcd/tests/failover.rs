//! Kills and pauses broker processes on etcd (docs/failures.md). Only the ignored soak test needs
//! PostgreSQL, for its fenced writes.
#![cfg(test)]
#![cfg(target_os = "linux")]

use deedbook_test_support::Proxy;
use deedbook_test_support::etcd::{Etcd, endpoint};
use deedbook_test_support::failover::Fixture;

deedbook_test_support::failover_tests!(Etcd);

#[test]
fn broker_that_is_cut_off_keeps_its_session() {
    let fixture = Fixture::<Etcd>::default();
    let _neighbour = fixture.start("a", "host");
    let network = Proxy::start(fixture.cluster.server.port(0));
    let address = endpoint(network.port());
    let cut_off = fixture.start_with("b", "host", &[("ETCD", &address)]);
    network.hold(true);
    network.disconnect_all();
    fixture.assert_keeps_session(&cut_off, "host");
}
