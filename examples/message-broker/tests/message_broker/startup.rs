//! A start while the database is down, and mistakes for which waiting would not help.

use super::curl::publish;
use super::process::{Running, any_port};
use deedbook_test_support::postgres::Postgres;
use deedbook_test_support::{free_address, until};
use std::net::TcpStream;

const WAITING: &str = "waiting for the database";

fn start_and_see_it_wait(server: &Postgres, listen: &str) -> Running {
    let mut broker = Running::example(&[&server.url(), listen]);
    until("the broker says that it waits", || {
        assert!(!broker.process.has_exited(), "{}", broker.output());
        broker.output().contains(WAITING)
    });
    broker
}

#[test]
fn broker_waits_for_a_database_that_is_down() {
    let server = Postgres::start();
    server.stop();
    let address = free_address();
    let mut broker = start_and_see_it_wait(&server, &format!("--listen={address}"));
    // Peers retry a refused connection, but one that is accepted and ignored fails their request.
    assert!(TcpStream::connect(address).is_err());

    server.run();
    let [url] = broker.urls();
    assert_eq!(publish(&url, "a", "first"), 0);
}

#[test]
fn broker_outlasts_a_restart_of_the_database_while_it_creates_its_table() {
    let server = Postgres::start();
    let _lock = server.hold("select pg_advisory_xact_lock(hashtext('topic_messages'))");
    let mut broker = Running::example(&[&server.url(), &any_port()]);
    until("the broker waits for the lock", || {
        server.connections("wait_event = 'advisory'") == 1
    });

    server.stop();
    server.run();
    let [url] = broker.urls();
    assert_eq!(publish(&url, "a", "first"), 0);
}

#[test]
fn waiting_broker_stops_on_a_signal() {
    let server = Postgres::without_data();
    start_and_see_it_wait(&server, &any_port()).stop("TERM");
}

#[test]
fn wrong_password_or_address_ends_the_broker_at_once() {
    let server = Postgres::start();
    let (_pooler, pooled) = server.pooler();
    let pooled: ureq::http::Uri = pooled.parse().unwrap();
    let with_wrong_password =
        |port| deedbook_test_support::postgres::url_as("app", "wrong", &[port]);
    for (address, cause) in [
        (with_wrong_password(server.port), "authentication failed"),
        (
            with_wrong_password(pooled.port_u16().unwrap()),
            "authentication failed",
        ),
        (format!("{}?sslmode=perhaps", server.url()), "sslmode"),
    ] {
        let mut broker = Running::example(&[&address, &any_port()]);
        assert!(!broker.succeeds());
        let output = broker.output();
        assert!(
            output.contains(cause) && !output.contains(WAITING),
            "{output}"
        );
    }
}
