//! Checks of the member list, which run on both engines.

use crate::{Proxy, until};
use deedbook::ids::{BrokerId, Holder};
use deedbook::log::SessionEnd;
use deedbook::registry::{Error, GuestRegistry, Registry};
use std::sync::Arc;

/// Checks that reading an unchanged member list costs about as many bytes with 40 members as with
/// 3.
///
/// The reader must be connected through the proxy, and the writer's sessions must outlast the test.
pub fn assert_unchanged_list_is_not_sent_again(
    writer: &dyn Registry,
    reader: &dyn Registry,
    proxy: &Proxy,
) {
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

/// Checks that a renewal takes `expected` requests, however the members have changed.
///
/// Two renewals must fit into a lease, so each further round trip lowers the latency at which all
/// owners stop. `requests` counts the requests of `own`, and all sessions must outlast the test.
pub fn assert_round_trips_of_a_renewal(
    own: &dyn Registry,
    others: &dyn Registry,
    requests: impl Fn() -> usize,
    expected: usize,
) {
    // If `own` registered, its background work would be counted. Its first calls open connections.
    let session = others.register(&broker(1)).unwrap();
    own.renew(session).unwrap();
    own.members().unwrap();
    let renew = |change: &str| {
        let before = requests();
        own.renew(session).unwrap();
        assert_eq!(requests() - before, expected, "after {change}");
        own.members().unwrap();
    };
    renew("no change");
    let other = others.register(&broker(2)).unwrap();
    renew("a registration");
    others.campaign(other).unwrap().unwrap();
    renew("an election");
    others.drain(other).unwrap();
    renew("a drain");
    others.close_session(other).unwrap();
    renew("a departure");

    others.register(&broker(1)).unwrap();
    assert_eq!(own.renew(session), Err(Error::SessionLost { session }));
    let ends: [fn(&dyn Registry, _) -> _; 3] = [
        |registry, session| registry.leave(session),
        |registry, session| registry.close_session(session),
        |registry, session| registry.expire(session),
    ];
    for end in ends {
        let session = others.register(&broker(3)).unwrap();
        own.renew(session).unwrap();
        end(others, session).unwrap();
        assert_eq!(own.renew(session), Err(Error::SessionLost { session }));
    }
}

/// Checks that the expiry of a guest is not listed, because a listed expiry turns fast failover
/// off. This waits for sessions to expire, so use a short TTL.
pub fn assert_only_brokers_are_listed_as_expired(brokers: Arc<dyn Registry>) {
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

fn broker(number: u64) -> BrokerId {
    format!("broker-{number}:8080").parse().unwrap()
}
