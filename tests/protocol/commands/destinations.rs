//! Which broker may get a bundle: others are refused before anything is appended, and never placed.

use super::scene::*;
use crate::support::manual_broker::ManualBroker;
use deedbook::ids::{BundleId, KeyRange, Namespace};
use deedbook::planner::{Allowed, AtRandom, Barred, Constraints};
use deedbook::protocol::{Answer, Config, Refused, Request};
use deedbook::sim::SimulatedCluster;
use deedbook::state::State;

/// Returns constraints that allow the namespace only on the named broker.
fn only(name: &str) -> Constraints {
    let mut constraints = Constraints::default();
    let primary = [broker(name)].into();
    let allowed = Allowed {
        primary,
        ..Allowed::default()
    };
    constraints.allowed.insert(namespace(), allowed);
    constraints
}

/// A cluster of `a`, `b` and `c`, in which the namespace may use only `b`.
fn only_b() -> SimulatedCluster {
    let mut config = Config::default();
    config.constraints = only("b");
    cluster_with(seeded(1).config(config), &["a", "b", "c"])
}

fn locate_in(cluster: &mut SimulatedCluster, name: &str, namespace: &Namespace) -> Answer {
    let namespace = namespace.clone();
    answer(cluster, name, Request::Locate { namespace, key: 0 })
}

#[test]
fn forbidden_destination_is_refused_without_an_append() {
    let mut cluster = only_b();
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    let end = cluster.end();
    let refused = |name: &str| {
        let rule = Barred::NotAllowed;
        let broker = broker(name);
        Answer::Refused(Refused::Barred { broker, rule })
    };
    assert_eq!(
        change(&mut cluster, "a", &bundle, assign("c")),
        refused("c")
    );
    assert_eq!(cluster.end(), end);
    let assigned = change(&mut cluster, "a", &bundle, assign("b"));
    assert!(matches!(assigned, Answer::Done { .. }), "{assigned:?}");
    cluster.advance(seconds(1)).unwrap();
    let end = cluster.end();
    assert_eq!(
        change(&mut cluster, "b", &bundle, transfer("a")),
        refused("a")
    );
    assert_eq!(cluster.end(), end);
}

/// New constraints apply at once to placement and to commands.
#[test]
fn constraints_can_change_at_runtime() {
    let mut cluster = only_b();
    create(&mut cluster, 2);
    let [first, second] = [0, 1].map(|index| bundle(index, 2));
    cluster.constrain(&broker("a"), only("c"));
    cluster.advance(seconds(1)).unwrap();
    let ticket = locate(&mut cluster, "a", &first);
    let answer = wait(&mut cluster, ticket);
    assert!(
        matches!(&answer, Answer::Served { broker, .. } if broker.as_str() == "c"),
        "{answer:?}"
    );
    let refused = change(&mut cluster, "a", &second, assign("b"));
    assert!(matches!(refused, Answer::Refused(Refused::Barred { .. })));
}

#[test]
fn dead_or_leaving_destination_is_refused_without_an_append() {
    let mut cluster = owned_by(&["a", "b", "c", "d"], &["a", "a"]);
    let [owned, free] = [0, 1].map(|index| bundle(index, 2));
    change(&mut cluster, "a", &free, deedbook::protocol::Action::Unload);
    // Broker `b` dies, and `c` is drained.
    cluster.crash(&broker("b"));
    let drained = Request::Drain {
        broker: broker("c"),
        expected: None,
    };
    answer(&mut cluster, "a", drained);
    cluster.advance(config().session_ttl + seconds(5)).unwrap();
    let end = cluster.end();
    for name in ["b", "c", "nobody"] {
        let broker = broker(name);
        let refused = Answer::Refused(Refused::NotADestination { broker });
        assert_eq!(change(&mut cluster, "a", &free, assign(name)), refused);
        assert_eq!(change(&mut cluster, "d", &owned, transfer(name)), refused);
    }
    assert_eq!(cluster.end(), end);
}

/// The constraints allow only `b`, so it gets all bundles. While it is down they stay unassigned,
/// until it returns.
#[test]
fn placement_obeys_constraints() {
    let mut cluster = only_b();
    create(&mut cluster, 4);
    let all = [0, 1, 2, 3].map(|index| bundle(index, 4));
    for bundle in &all {
        let ticket = locate(&mut cluster, "a", bundle);
        let answer = wait(&mut cluster, ticket);
        assert!(
            matches!(&answer, Answer::Served { broker, .. } if broker.as_str() == "b"),
            "{answer:?}"
        );
    }
    cluster.advance(seconds(1)).unwrap();
    cluster.crash(&broker("b"));
    for bundle in &all {
        until_unassigned(&mut cluster, seconds(100), bundle);
    }
    cluster.advance(seconds(1)).unwrap();
    let ticket = locate(&mut cluster, "a", &all[0]);
    let answer = wait(&mut cluster, ticket);
    assert_eq!(answer, Answer::Refused(Refused::NoDestination));
    cluster.restart(&broker("b"));
    cluster.advance(seconds(10)).unwrap();
    let ticket = locate(&mut cluster, "a", &all[0]);
    assert!(matches!(wait(&mut cluster, ticket), Answer::Served { .. }));
}

/// The namespace in which a broker checks its own health belongs to that broker only. While it is
/// down, its bundle has no owner, and no request makes another broker append anything about it.
#[test]
fn heartbeat_bundle_goes_only_to_its_broker() {
    let mut cluster = cluster(&["a:1", "b:1"]);
    let heartbeat = Namespace::new("pulsar/b:1").unwrap();
    let create = Request::CreateNamespace {
        namespace: heartbeat.clone(),
        cuts: None,
        expected: None,
    };
    answer(&mut cluster, "a:1", create);
    let bundle = BundleId::new(heartbeat.clone(), KeyRange::FULL);
    let served = locate_in(&mut cluster, "a:1", &heartbeat);
    assert!(matches!(served, Answer::Served { broker, .. } if broker.as_str() == "b:1"));
    cluster.advance(seconds(1)).unwrap();
    let refused = change(&mut cluster, "b:1", &bundle, transfer("a:1"));
    assert!(matches!(refused, Answer::Refused(Refused::Barred { .. })));

    cluster.crash(&broker("b:1"));
    until(&mut cluster, seconds(100), &bundle, State::Free);
    cluster.advance(seconds(1)).unwrap();
    let end = cluster.end();
    for _ in 0..3 {
        let answer = locate_in(&mut cluster, "a:1", &heartbeat);
        assert_eq!(answer, Answer::Refused(Refused::NoDestination));
    }
    assert_eq!(cluster.end(), end);
}

/// A client that has just started a broker may name it to any other broker at once: that one asks
/// the registry before it refuses.
#[test]
fn newly_joined_destination_is_accepted() {
    let mut own = ManualBroker::new(Box::new(AtRandom::default()), &[]);
    let created = own.ask(1, create_whole());
    own.read(created);
    own.joins_unseen("b");
    let bundle = bundle(0, 1);
    let assigned = own.ask(2, request(&bundle, assign("b")));
    own.read(assigned);
    let row = own.protocol.table().get(&bundle).unwrap();
    assert_eq!(row.record.destination(), Some(&broker("b")));
}

/// While the registry is out of reach, no broker can know whether there is such a broker. The
/// client gets the last known row on timeout.
#[test]
fn command_for_an_unknown_destination_times_out_without_the_registry() {
    let mut cluster = owned_by(&["a", "b"], &["b"]);
    let bundle = bundle(0, 1);
    let last_seen = Some(row(&cluster, &bundle));
    cluster.cut_registry(&broker("a"), seconds(600));
    let answer = change(&mut cluster, "a", &bundle, transfer("nobody"));
    assert_eq!(answer, Answer::TimedOut { last_seen });
}

/// A command that waits for the member list ends when its own broker closes.
#[test]
fn command_for_an_unknown_destination_ends_on_close() {
    let mut cluster = owned_by(&["a", "b"], &["b"]);
    cluster.cut_registry(&broker("a"), seconds(600));
    let ticket = ask(&mut cluster, "a", &bundle(0, 1), transfer("nobody"));
    cluster.close(&broker("a"), seconds(1));
    assert_eq!(wait(&mut cluster, ticket), Answer::Closed);
}
