//! A broker releases its bundles before it leaves, and reports what it could not hand over.

use super::scene::*;
use deedbook::protocol::{Action, Request};
use deedbook::sim::{HookFault, HookKind, SimulatedCluster};
use deedbook::state::State;

#[test]
fn broker_with_a_hung_split_releases_its_other_bundles_before_it_leaves() {
    let mut cluster = own(cluster_with(seeded(1).rules(1), &["a"]), &["a", "a"]);
    let [hung, other] = [0, 1].map(|index| bundle(index, 2));
    cluster.break_hooks(HookFault::hangs().for_keys_of(hung.clone()));
    cluster.break_hooks(HookFault::takes(seconds(25)).in_hook(HookKind::Release));
    ask(
        &mut cluster,
        "a",
        &hung,
        Action::Split {
            cuts: halves(&hung),
        },
    );
    cluster.advance(seconds(1)).unwrap();
    cluster.restart(&broker("a"));
    cluster.advance(seconds(20)).unwrap();
    let session = cluster.members().session_of(&broker("a")).unwrap();

    let has_stopped = |cluster: &SimulatedCluster| cluster.is_mine(&broker("a"), &other).is_none();
    assert!(cluster.advance_until(seconds(120), has_stopped).unwrap());
    cluster.advance(seconds(24)).unwrap();
    assert!(cluster.members().is_alive(session));
    cluster.advance(seconds(2)).unwrap();
    assert!(!cluster.members().is_alive(session));
}

#[test]
fn slow_release_causes_no_election() {
    let mut cluster = owned_by(&["a", "b"], &["a", "b"]);
    let leader = cluster.members().leader();
    cluster.break_hooks(HookFault::takes(seconds(400)).in_hook(HookKind::Release));
    ask(&mut cluster, "a", &bundle(0, 2), transfer("b"));
    ask(&mut cluster, "a", &bundle(1, 2), transfer("a"));
    until_owned(&mut cluster, seconds(410), &bundle(0, 2), "b");
    assert_eq!(cluster.members().leader(), leader);

    // The owners' heartbeats are empty entries, which conflict with nothing.
    let counters = cluster.protocol(&broker("b")).unwrap().counters();
    assert_eq!(counters.conflicts.get("change_count"), None);
}

#[test]
fn close_lists_the_bundles_that_its_successor_cannot_open() {
    let mut cluster = owned_by(&["old", "new"], &["old", "old"]);
    let broken = bundle(1, 2);
    let fault = HookFault::fails().in_hook(HookKind::Acquire);
    cluster.break_hooks(fault.for_keys_of(broken.clone()));
    cluster.close(&broker("old"), seconds(30));
    cluster.advance(seconds(31)).unwrap();
    assert_eq!(cluster.close_report(&broker("old")).unwrap().left, [broken]);
}

/// Without `rules`, simulated brokers behave like those of `Channel::builder`.
#[test]
fn drained_broker_of_channel_builder_stays_empty() {
    let cluster = cluster_with(SimulatedCluster::builder(1), &["a", "b"]);
    let mut cluster = own(cluster, &["a"]);
    let drain = Request::Drain {
        broker: broker("a"),
        expected: None,
    };
    assert_eq!(answer(&mut cluster, "a", drain).outcome(), "done");
    cluster.crash(&broker("b"));
    cluster.advance(seconds(900)).unwrap();
    assert_eq!(state(&cluster, &bundle(0, 1)), State::Free);

    cluster.restart(&broker("b"));
    until_owned(&mut cluster, seconds(10), &bundle(0, 1), "b");
}
