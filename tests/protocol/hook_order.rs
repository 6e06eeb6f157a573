//! For every key, `release` of the old bundle ends before `acquire` of the new one begins. An
//! application that flushes in `release` and loads in `acquire` loses writes otherwise.

use crate::held_hooks::Hooks;
use crate::scene::*;
use deedbook::protocol::{Action, Merge, Request};
use deedbook::sim::Cluster;

/// Splits the only bundle, whose `release` does not end.
fn split_with_a_slow_release() -> (Cluster, Hooks) {
    let (mut cluster, hooks) = Hooks::cluster(&["a"]);
    hooks.hold("release");
    let cuts = halves(&bundle(0, 1));
    ask(&mut cluster, "a", &bundle(0, 1), Action::Split { cuts });
    cluster.advance(seconds(5)).unwrap();
    let calls = ["a split", "a prepare", "a prepare", "a release"];
    assert_eq!(hooks.calls(), calls);
    (cluster, hooks)
}

#[test]
fn children_are_acquired_after_their_parent_is_released() {
    let (mut cluster, hooks) = split_with_a_slow_release();
    hooks.finish();
    cluster.advance(seconds(1)).unwrap();
    assert_eq!(hooks.calls(), ["a acquire", "a acquire"]);
}

#[test]
fn a_child_moves_to_another_broker_after_its_parent_is_released() {
    let (mut cluster, hooks) = split_with_a_slow_release();
    let ticket = ask(&mut cluster, "b", &bundle(0, 2), transfer("b"));
    cluster.advance(seconds(5)).unwrap();
    assert!(!hooks.calls().contains(&"b acquire".to_owned()));
    hooks.finish();
    assert_eq!(outcome(&mut cluster, ticket), "done");
}

#[test]
fn a_namespace_is_deleted_after_a_split_parent_is_released() {
    let (mut cluster, hooks) = split_with_a_slow_release();
    let delete = Request::DeleteNamespace {
        namespace: namespace(),
        expected: None,
    };
    let ticket = cluster.ask(&broker("b"), delete);
    cluster.advance(seconds(20)).unwrap();
    assert!(cluster.outcome(ticket).is_none());
    hooks.finish();
    assert_eq!(outcome(&mut cluster, ticket), "done");
}

#[test]
fn children_do_not_wait_for_an_overdue_release() {
    let (mut cluster, hooks) = split_with_a_slow_release();
    cluster.advance(config().hook_limit).unwrap();
    assert_eq!(hooks.calls(), ["a acquire", "a acquire"]);
}

#[test]
fn a_merged_bundle_is_acquired_after_both_parts_are_released() {
    let (mut cluster, hooks) = Hooks::cluster(&["a", "a"]);
    hooks.hold("release");
    let merge = Merge {
        bundle: bundle(0, 2),
        expected: None,
        neighbour: bundle(1, 2),
    };
    cluster.ask_merge(&broker("a"), merge);
    cluster.advance(seconds(5)).unwrap();
    assert_eq!(hooks.calls(), ["a prepare", "a release", "a release"]);
    for release in hooks.held() {
        assert!(hooks.calls().is_empty());
        release.done();
        cluster.advance(seconds(1)).unwrap();
    }
    assert_eq!(hooks.calls(), ["a acquire"]);
}
