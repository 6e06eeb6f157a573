//! Kills and pauses broker processes on PostgreSQL (docs/failures.md).
#![cfg(test)]
#![cfg(target_os = "linux")]

use deedbook_test_support::failover::{Fixture, Ledger};
use deedbook_test_support::postgres::Postgres;
use deedbook_test_support::until;

deedbook_test_support::failover_tests!(Postgres);

#[test]
fn leader_is_replaced_through_pgbouncer() {
    let mut fixture = Fixture::<Postgres>::default();
    let (_pooler, address) = fixture.cluster.server.pooler();
    fixture.cluster.address = address;
    let mut leader = fixture.start_leader("a", "host");
    let _neighbour = fixture.start("b", "host");
    let owned = fixture.give_bundles_to(&leader);
    fixture.kill(&mut leader);
    fixture.await_failover(&leader, &owned);
}

#[test]
fn restart_is_noticed_through_pgbouncer() {
    let mut fixture = Fixture::<Postgres>::default();
    let (_pooler, address) = fixture.cluster.server.pooler();
    fixture.cluster.address = address;
    let mut broker = fixture.start("a", "host");
    let owned = fixture.give_bundles_to(&broker);
    fixture.kill(&mut broker);
    let _restarted = fixture.start("a", "host");
    fixture.await_failover(&broker, &owned);
}

#[test]
fn broker_whose_connections_are_closed_keeps_its_session() {
    let fixture = Fixture::<Postgres>::default();
    let _neighbour = fixture.start("a", "host");
    let (pooler, address) = fixture.cluster.server.pooler();
    let cut_off = fixture.start_with("b", "host", &[("DATABASE_URL", &address)]);
    drop(pooler);
    fixture.assert_keeps_session(&cut_off, "host");
}

#[test]
fn commit_in_flight_cannot_overtake_the_next_owner() {
    let fixture = Fixture::<Postgres>::default();
    let server = &fixture.cluster.server;
    let ledger = Ledger::create(server);
    // While the test holds this lock, the server works on a commit although its client is dead.
    server.script(
        "create function stall() returns trigger language plpgsql as
             'begin perform pg_advisory_xact_lock_shared(7); return null; end';
         create constraint trigger stall after insert on ledger initially deferred
             for each row execute function stall()",
    );
    let _neighbour = fixture.start_with("a", "host", &ledger.environment());
    let mut owner = fixture.start_with("b", "host", &ledger.environment());
    let owned = fixture.give_bundles_to(&owner);
    ledger.await_writes();

    let lock = server.hold("select pg_advisory_xact_lock(7)");
    until("a commit stalls", || {
        server.connections("wait_event = 'advisory'") > 0
    });
    fixture.kill(&mut owner);
    fixture.await_failover(&owner, &owned);
    drop(lock);
    ledger.await_writes();
    ledger.check();
}
