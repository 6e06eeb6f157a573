//! What the member list costs, and which ends of sessions it shows.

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
fn only_brokers_are_listed_as_expired() {
    let server = Postgres::start();
    let brokers = server
        .connect(options().session_ttl(Duration::from_secs(4)))
        .registry();
    members::assert_only_brokers_are_listed_as_expired(brokers);
}
