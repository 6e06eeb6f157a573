//! Broker processes ride out a stop and a failover of PostgreSQL.
#![cfg(test)]
#![cfg(unix)]

use deedbook_postgres::Options;
use deedbook_test_support::outage::{self, DEFAULT_TTL, Fixture, SHORT_TTL, Writes};
use deedbook_test_support::postgres::{Postgres, connect, options, url};
use deedbook_test_support::{Proxy, TIMEOUT, sleep};
use std::time::Duration;

#[test]
#[ignore = "a process that other tests start"]
fn broker_process() {
    outage::service::run::<Postgres>(|url, ttl| {
        let options = Options::default().startup_timeout(TIMEOUT);
        connect(url, options.session_ttl(ttl)).into()
    });
}

#[test]
fn brokers_serve_while_the_engine_is_stopped() {
    outage::serve_through(SHORT_TTL, Duration::ZERO, Postgres::stop, Postgres::run);
}

#[test]
#[ignore = "takes three minutes; part of scripts/verify outage"]
fn long_stop_leaves_no_key_unserved() {
    outage::serve_through(
        DEFAULT_TTL,
        Duration::from_secs(120),
        Postgres::stop,
        Postgres::run,
    );
}

#[test]
fn broker_that_serves_while_it_is_cut_off_loses_no_stored_write() {
    let server = Postgres::start();
    let network = Proxy::start(server.port);
    outage::cut_off_one(server, SHORT_TTL, &network, url(&[network.port()]));
}

/// Crashes the primary, promotes its standby after `outage`, and checks that no bundle moves and no
/// write is lost. The address of one broker keeps leading to the old primary for another `delay`,
/// as with a cached DNS record.
fn promote(ttl: Duration, outage: Duration, late_broker: usize, delay: Duration) {
    let primary = Postgres::start();
    primary.connect(options());
    primary.admin("select deedbook.declare_lossless()");
    let standby = primary.synchronous_standby();
    let [prompt, late] = [(); 2].map(|()| Proxy::start(primary.port));
    let mut addresses = [(); 3].map(|()| url(&[prompt.port()]));
    addresses[late_broker] = url(&[late.port()]);
    let mut fixture = Fixture::start(primary, ttl, addresses, Writes::Cached);

    fixture.cluster.server.crash();
    sleep(outage);
    fixture.await_from_all("in-doubt");
    standby.admin("select pg_promote()");
    prompt.redirect(standby.port);
    sleep(delay);
    late.redirect(standby.port);
    fixture.await_from_all("confirmed");
    fixture.await_writes();
    // The balancer must not react afterwards either.
    sleep(outage);

    assert_eq!(fixture.moved_bundles(), 0);
    fixture.stop_and_check(&standby);
}

#[test]
fn promotion_with_a_late_broker_loses_and_moves_nothing() {
    promote(SHORT_TTL, Duration::ZERO, 2, 2 * SHORT_TTL);
}

#[test]
#[ignore = "takes three minutes; part of scripts/verify outage"]
fn long_promotion_with_a_late_follower_loses_and_moves_nothing() {
    promote(DEFAULT_TTL, Duration::from_secs(60), 2, 2 * DEFAULT_TTL);
}

#[test]
#[ignore = "takes three minutes; part of scripts/verify outage"]
fn long_promotion_with_a_late_leader_loses_and_moves_nothing() {
    promote(DEFAULT_TTL, Duration::from_secs(60), 0, 2 * DEFAULT_TTL);
}
