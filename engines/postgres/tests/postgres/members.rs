//! What the member list costs, and which ends of sessions it shows.

use deedbook::ids::Position;
use deedbook::registry::Error;
use deedbook::testing::conformance::broker;
use deedbook_test_support::postgres::{Postgres, connect, options, url};
use deedbook_test_support::{Proxy, members};
use std::time::Duration;

const LONG: Duration = Duration::from_secs(600);

#[test]
fn unchanged_member_list_is_not_sent_again() {
    let server = Postgres::start();
    let writer = server.connect(options().session_ttl(LONG)).registry();
    let proxy = Proxy::start(server.port);
    let reader = connect(&url(&[proxy.port()]), options()).registry();
    members::assert_unchanged_list_is_not_sent_again(&*writer, &*reader, &proxy);
}

#[test]
fn renewal_takes_one_round_trip_while_members_change() {
    let server = Postgres::start();
    server.restart_with("log_statement = 'all'");
    let [own, others] = [(); 2].map(|()| server.connect(options().session_ttl(LONG)).registry());
    // Notifications are sent in the background.
    let is_call = |line: &&str| line.contains("statement: ") && !line.contains("notify ");
    let requests = || server.log().lines().filter(is_call).count();
    members::assert_round_trips_of_a_renewal(&*own, &*others, requests, 1);
}

#[test]
fn only_brokers_are_listed_as_expired() {
    let server = Postgres::start();
    let brokers = server
        .connect(options().session_ttl(Duration::from_secs(4)))
        .registry();
    members::assert_only_brokers_are_listed_as_expired(brokers);
}

#[test]
fn changed_member_list_takes_work_in_proportion_to_its_length() {
    const MEMBERS: u64 = 40;
    let server = Postgres::start();
    server.connect(options());
    server.restart_with(
        "shared_preload_libraries = auto_explain
         auto_explain.log_min_duration = 0
         auto_explain.log_analyze = on
         auto_explain.log_timing = off",
    );
    server.admin(&format!(
        "select deedbook.register('broker-' || number, 2, 600000, false)
         from generate_series(1, {MEMBERS}) number"
    ));
    for statistics in ["select", "analyze"] {
        server.admin(statistics);
        let registry = server.connect(options()).registry();
        let before = server.log().len();
        registry.members().unwrap();
        let plans = server.log().split_off(before);
        let rows_of_each_step = plans.split("(actual rows=").skip(1).map(|step| {
            let (rows, rest) = step.split_once(" loops=").unwrap();
            let (loops, _) = rest.split_once(')').unwrap();
            (rows.parse::<f64>().unwrap() * loops.parse::<f64>().unwrap()) as u64
        });
        let most = rows_of_each_step.max().unwrap();
        assert!((MEMBERS..2 * MEMBERS).contains(&most), "{plans}");
    }
}

#[test]
fn repeated_drain_writes_one_record() {
    let server = Postgres::start();
    let registry = server.connect(options().session_ttl(LONG)).registry();
    let session = registry.register(&broker(1)).unwrap();
    let [first, second] = [(); 2].map(|()| {
        registry.drain(session).unwrap();
        registry.members().unwrap()
    });
    assert!(first.sessions()[&session].draining);
    assert_eq!(second.newest(), first.newest());
    registry.leave(session).unwrap();
    assert!(matches!(
        registry.drain(session),
        Err(Error::SessionLost { .. })
    ));
}

#[test]
fn member_list_takes_one_query_after_a_change_that_the_log_has_shown() {
    let server = Postgres::start();
    server.restart_with("log_statement = 'all'");
    let [writer, reader] = [(); 2].map(|()| server.connect(options().session_ttl(LONG)));
    reader.registry().members().unwrap();
    let session = writer.registry().register(&broker(1)).unwrap();
    let mut tail = reader.log().tail(Position::ZERO).unwrap();
    assert!(tail.poll().unwrap().is_some());
    for cluster in [writer, reader] {
        let before = server.log().len();
        assert!(cluster.registry().members().unwrap().is_alive(session));
        assert_eq!(server.log()[before..].matches(".members").count(), 1);
    }
}
