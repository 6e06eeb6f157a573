//! For every key, `release` of the old bundle ends before `acquire` of the new one begins. An
//! application that flushes in `release` and loads in `acquire` loses writes otherwise.

use super::scene::*;
use crate::held_hooks::Hooks;
use deedbook::protocol::{Action, Merge, Request, Ticket};
use deedbook::sim::{Delays, SimulatedCluster, Span};
use std::time::Duration;

/// Splits the only bundle, whose `release` does not end.
fn split_with_a_slow_release() -> (SimulatedCluster, Hooks) {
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
fn child_moves_to_another_broker_after_its_parent_is_released() {
    let (mut cluster, hooks) = split_with_a_slow_release();
    let ticket = ask(&mut cluster, "b", &bundle(0, 2), transfer("b"));
    cluster.advance(seconds(5)).unwrap();
    assert!(!hooks.calls().contains(&"b acquire".to_owned()));
    hooks.finish();
    assert_eq!(outcome(&mut cluster, ticket), "done");
}

#[test]
fn namespace_is_deleted_after_a_split_parent_is_released() {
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
fn merged_bundle_is_acquired_after_both_parts_are_released() {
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

/// Checks that a command is answered when the held hooks have ended, and not before.
fn ends_with_its_hooks(mut cluster: SimulatedCluster, hooks: &Hooks, ticket: Ticket) {
    // After 15 seconds the log names the owner, although its hook still runs.
    cluster.advance(seconds(20)).unwrap();
    let held = hooks.held();
    assert!(!held.is_empty());
    for hook in held {
        assert_eq!(cluster.outcome(ticket), None);
        hook.done();
        cluster.advance(seconds(1)).unwrap();
    }
    assert!(cluster.outcome(ticket).is_some());
    assert_eq!(outcome(&mut cluster, ticket), "done");
    assert_eq!(cluster.table().offers().count(), 0);
}

#[test]
fn command_completes_after_its_hooks_on_every_broker() {
    let left = bundle(0, 2);
    let right = bundle(1, 2);
    let cuts = halves(&left);
    let requests = [
        request(&left, Action::Split { cuts }),
        request(&left, transfer("b")),
        Request::Drain {
            broker: broker("a"),
            expected: None,
        },
    ];
    for asked in ["a", "b", "c"] {
        for request in requests.iter().map(Some).chain([None]) {
            let (mut cluster, hooks) = Hooks::cluster(&["a", "a"]);
            hooks.hold("acquire");
            let merge = Merge {
                bundle: left.clone(),
                expected: None,
                neighbour: right.clone(),
            };
            let ticket = match request {
                Some(request) => cluster.ask(&broker(asked), request.clone()),
                None => cluster.ask_merge(&broker(asked), merge),
            };
            ends_with_its_hooks(cluster, &hooks, ticket);
        }
    }
}

#[test]
fn draining_broker_releases_a_half_acquired_bundle_before_it_moves() {
    let (mut cluster, hooks) = Hooks::cluster(&["a"]);
    hooks.hold("b acquire");
    ask(&mut cluster, "a", &bundle(0, 1), transfer("b"));
    cluster.advance(seconds(1)).unwrap();
    hooks.calls();
    cluster.ask(
        &broker("a"),
        Request::Drain {
            broker: broker("b"),
            expected: None,
        },
    );
    cluster.advance(seconds(40)).unwrap();
    assert!(hooks.calls().is_empty());
    hooks.finish();
    cluster.advance(seconds(1)).unwrap();
    let calls = hooks.calls();
    assert!(
        calls[1] == "b release" && calls[2].ends_with("acquire"),
        "{calls:?}"
    );
}

#[test]
fn lagging_successor_does_not_acquire_with_its_predecessors_fence() {
    for seed in 0..5 {
        let mut builder = SimulatedCluster::builder(seed).rules(2);
        let registry = Span::millis(200, 200);
        builder = builder.delays(Delays {
            registry,
            ..Delays::default()
        });
        let mut cluster =
            cluster_with(builder.compactions(Span::millis(1_000, 1_000)), &["a", "b"]);
        create(&mut cluster, 1);
        slow_hooks(&mut cluster, "b", 25_000);
        ask(&mut cluster, "a", &bundle(0, 1), assign("b"));
        cluster.advance(seconds(5)).unwrap();
        cluster.replace(&broker("b"), seconds(60));
        cluster.advance(Duration::from_millis(100)).unwrap();
        cluster.slow_tail(&broker("b"), seconds(5));
        cluster.advance(seconds(20)).unwrap();
        let acquired = hooks(&cluster, &bundle(0, 1));
        assert!(
            acquired.len() > 1 && acquired.is_sorted_by(|x, y| x.1 < y.1),
            "{acquired:?}"
        );
    }
}
