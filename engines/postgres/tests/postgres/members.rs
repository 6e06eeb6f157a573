//! What the member list costs, and which ends of sessions it shows.

use deedbook::ids::Holder;
use deedbook::log::SessionEnd;
use deedbook::registry::{GuestRegistry, Registry};
use deedbook::testing::conformance::broker;
use deedbook_test_support::postgres::{Postgres, connect, options, url};
use deedbook_test_support::{Proxy, until};
use std::time::Duration;

const LONG: Duration = Duration::from_secs(600);

#[test]
fn unchanged_member_list_is_not_sent_again() {
    let server = Postgres::start();
    let writer = server.connect(options().session_ttl(LONG)).registry();
    let proxy = Proxy::start(server.port);
    let reader = connect(&url(&[proxy.port()]), options()).registry();
    let [few, many] = [0..3, 3..40].map(|numbers| {
        let count = numbers.end as usize;
        let sessions =
            Vec::from_iter(numbers.map(|number| writer.register(&broker(number)).unwrap()));
        let listed = reader.members().unwrap();
        assert_eq!(listed.sessions().len(), count);
        writer.renew(sessions[0]).unwrap();
        let before = proxy.response_bytes();
        assert_eq!(reader.members().unwrap(), listed);
        proxy.response_bytes() - before
    });
    assert!(many < 2 * few, "{few} bytes, then {many}");
}

/// A listed expiry turns fast failover off.
#[test]
fn only_brokers_are_listed_as_expired() {
    let server = Postgres::start();
    let brokers = server
        .connect(options().session_ttl(Duration::from_secs(4)))
        .registry();
    let guests = GuestRegistry::new(brokers.clone());
    let register = |registry: &dyn Registry, number| {
        Holder::new(broker(number), registry.register(&broker(number)).unwrap())
    };
    let replaced_guest = register(&guests, 1);
    let guest = register(&guests, 1);
    let draining = register(&*brokers, 2);
    brokers.drain(draining.session).unwrap();

    until("all sessions end", || {
        brokers.members().unwrap().sessions().is_empty()
    });
    let members = brokers.members().unwrap();
    assert_eq!(members.end_of(&draining), SessionEnd::Expired);
    assert_eq!(members.end_of(&guest), SessionEnd::Unknown);
    assert_eq!(members.end_of(&replaced_guest), SessionEnd::Unknown);
}
