//! Kills and pauses broker processes on PostgreSQL (docs/failover.md).
#![cfg(test)]
#![cfg(target_os = "linux")]

#[path = "../postgres/server.rs"]
mod postgres;
mod shared;

use deedbook::Cluster;
use postgres::{Postgres, until};
use shared::ledger::Ledger;
use shared::world::World;
use std::time::Duration;

struct Server(Postgres);

impl Server {
    fn start() -> Self {
        Self(Postgres::start())
    }

    fn address(&self) -> String {
        self.0.url()
    }

    /// Forgets how sessions ended, which otherwise takes six TTLs.
    fn release_brake(&self) {
        self.0.admin("delete from deedbook.ended_sessions");
    }
}

fn connect(address: &str, ttl: Duration) -> Cluster {
    postgres::connect(address, postgres::options().session_ttl(ttl)).into()
}

#[test]
fn leader_is_replaced_through_pgbouncer() {
    let mut world = World::new();
    let (_pooler, address) = world.server.0.pooler();
    world.address = address;
    let mut leader = world.start_leader("a", "host");
    let _neighbour = world.start("b", "host");
    let owned = world.give_bundles_to(&leader);
    world.kill(&mut leader);
    world.await_failover(&leader, &owned);
}

#[test]
fn restart_is_noticed_through_pgbouncer() {
    let mut world = World::new();
    let (_pooler, address) = world.server.0.pooler();
    world.address = address;
    let mut broker = world.start("a", "host");
    let owned = world.give_bundles_to(&broker);
    world.kill(&mut broker);
    let _restarted = world.start("a", "host");
    world.await_failover(&broker, &owned);
}

#[test]
fn broker_whose_connections_are_closed_keeps_its_session() {
    let world = World::new();
    let _neighbour = world.start("a", "host");
    let (pooler, address) = world.server.0.pooler();
    let cut_off = world.start_with("b", "host", &[("ADDRESS", &address)]);
    drop(pooler);
    world.assert_keeps_session(&cut_off, "host");
}

#[test]
fn commit_in_flight_cannot_overtake_the_next_owner() {
    let world = World::new();
    let server = &world.server.0;
    let ledger = Ledger::create(server);
    // While the test holds this lock, the server works on a commit although its client is dead.
    server.script(
        "create function stall() returns trigger language plpgsql as
             'begin perform pg_advisory_xact_lock_shared(7); return null; end';
         create constraint trigger stall after insert on ledger initially deferred
             for each row execute function stall()",
    );
    let _neighbour = world.start_with("a", "host", &ledger.environment());
    let mut owner = world.start_with("b", "host", &ledger.environment());
    let owned = world.give_bundles_to(&owner);
    ledger.await_writes();

    let lock = server.hold("select pg_advisory_xact_lock(7)");
    until("a commit stalls", || {
        server.connections("wait_event = 'advisory'") > 0
    });
    world.kill(&mut owner);
    world.await_failover(&owner, &owned);
    drop(lock);
    ledger.await_writes();
    ledger.check();
}
