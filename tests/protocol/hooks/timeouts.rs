//! A slow or hung hook affects only its own bundle, and commands wait for it.

use super::scene::*;
use crate::held_hooks::Hooks;
use deedbook::clock::Tick;
use deedbook::protocol::{Action, Answer, Merge, Ticket};
use deedbook::sim::{Outcome, SimulatedCluster};
use deedbook::state::State;
use std::time::Duration;

fn overdue(cluster: &SimulatedCluster, name: &str) -> Vec<&'static str> {
    let hooks = cluster
        .protocol(&broker(name))
        .unwrap()
        .overdue_hooks(Tick::ZERO);
    hooks.iter().map(|hook| hook.kind).collect()
}

/// Broker `a` keeps its session and serves its first bundle, while a hook of its second one hangs.
#[test]
fn hung_hook_affects_only_its_bundle() {
    let cases = [("a acquire", "b", "a"), ("a release", "a", "b")];
    for (rules, (call, from, to)) in [1, 2]
        .into_iter()
        .flat_map(|rules| cases.map(|case| (rules, case)))
    {
        let (mut cluster, hooks) =
            Hooks::cluster_with(SimulatedCluster::builder(1).rules(rules), &["a", from]);
        let members = cluster.members().clone();
        hooks.hold(call);
        ask(&mut cluster, "c", &bundle(1, 2), transfer(to));
        assert_eq!(unserved_during(&mut cluster, seconds(62)), Duration::ZERO);
        let next = owner(&cluster, &bundle(1, 2)).unwrap();
        assert!(
            cluster.is_mine(&broker(&next), &bundle(1, 2)).is_some(),
            "{call}"
        );
        assert_eq!(unserved_during(&mut cluster, seconds(300)), Duration::ZERO);
        assert_eq!(*cluster.members(), members);
        assert_eq!(overdue(&cluster, "a"), [&call[2..]]);
        hooks.finish();
        cluster.quiesce().unwrap();
        assert!(overdue(&cluster, "a").is_empty());
    }
}

#[test]
fn hook_with_heartbeats_does_not_time_out() {
    let (mut cluster, hooks) = Hooks::cluster(&["b"]);
    hooks.hold("a acquire");
    ask(&mut cluster, "c", &bundle(0, 1), transfer("a"));
    cluster.advance(seconds(1)).unwrap();
    let [done] = hooks.held().try_into().unwrap();
    for _ in 0..20 {
        cluster.advance(seconds(50)).unwrap();
        done.progress();
    }
    assert!(overdue(&cluster, "a").is_empty());
    done.done();
    cluster.advance(seconds(2)).unwrap();
    assert!(cluster.is_mine(&broker("a"), &bundle(0, 1)).is_some());
}

#[test]
fn split_with_a_hung_hook_is_cancelled() {
    let (mut cluster, hooks) = Hooks::cluster(&["a"]);
    hooks.hold("split");
    let whole = bundle(0, 1);
    ask(
        &mut cluster,
        "c",
        &whole,
        Action::Split {
            cuts: halves(&whole),
        },
    );
    assert_eq!(unserved_during(&mut cluster, seconds(300)), Duration::ZERO);
    assert_eq!(state(&cluster, &whole), State::Owned);
    assert_eq!(overdue(&cluster, "a"), ["split"]);
}

/// Under protocol version 1 only the leader can take a splitting bundle, from a dead session.
#[test]
fn uncancellable_split_ends_one_session() {
    let (mut cluster, hooks) = Hooks::cluster_with(SimulatedCluster::builder(1), &["b"]);
    hooks.hold("a acquire");
    let whole = bundle(0, 1);
    change(&mut cluster, "c", &whole, transfer("a"));
    ask(
        &mut cluster,
        "c",
        &whole,
        Action::Split {
            cuts: halves(&whole),
        },
    );
    let mut sessions = std::collections::BTreeSet::new();
    for _ in 0..300 {
        sessions.extend(cluster.members().session_of(&broker("a")));
        cluster.advance(seconds(1)).unwrap();
    }
    assert_eq!(sessions.len(), 2);
    assert_eq!(state(&cluster, &whole), State::Deleted);
}

fn is_done(cluster: &SimulatedCluster, ticket: Ticket) -> bool {
    matches!(
        cluster.outcome(ticket),
        Some(Outcome::Answered(Answer::Done { .. }))
    )
}

/// Starts a transfer to `a` through `c`, and waits until `a` has confirmed it while its `acquire`
/// is still running.
fn confirmed_early() -> (SimulatedCluster, Hooks, Ticket) {
    let (mut cluster, hooks) = Hooks::cluster(&["b"]);
    hooks.hold("a acquire");
    let ticket = ask(&mut cluster, "c", &bundle(0, 1), transfer("a"));
    until_owned(&mut cluster, seconds(20), &bundle(0, 1), "a");
    cluster.advance(seconds(1)).unwrap();
    assert!(!is_done(&cluster, ticket));
    (cluster, hooks, ticket)
}

#[test]
fn second_transfer_does_not_complete_the_first_during_acquire() {
    let (mut cluster, _hooks, first) = confirmed_early();
    ask(&mut cluster, "b", &bundle(0, 1), transfer("b"));
    cluster.advance(seconds(1)).unwrap();
    assert!(!is_done(&cluster, first));
}

#[test]
fn split_does_not_complete_a_transfer_during_acquire() {
    let (mut cluster, _hooks, first) = confirmed_early();
    let cuts = halves(&bundle(0, 1));
    ask(&mut cluster, "b", &bundle(0, 1), Action::Split { cuts });
    cluster.advance(seconds(1)).unwrap();
    assert!(!is_done(&cluster, first));
}

#[test]
fn merge_does_not_complete_a_transfer_of_its_right_part_during_acquire() {
    let (mut cluster, hooks) = Hooks::cluster(&["a", "b"]);
    let [left, right] = [bundle(0, 2), bundle(1, 2)];
    hooks.hold("a acquire");
    let first = ask(&mut cluster, "c", &right, transfer("a"));
    until_owned(&mut cluster, seconds(20), &right, "a");
    cluster.advance(seconds(1)).unwrap();
    let merge = Merge {
        bundle: left,
        expected: None,
        neighbour: right,
    };
    cluster.ask_merge(&broker("b"), merge);
    cluster.advance(seconds(1)).unwrap();
    assert!(!is_done(&cluster, first));
    hooks.finish();
    assert!(matches!(wait(&mut cluster, first), Answer::Done { .. }));
}

/// An operator, or a client library, repeats a command that seems to be stuck.
#[test]
fn repeated_transfer_does_not_complete_during_acquire() {
    let (mut cluster, _hooks, first) = confirmed_early();
    let second = ask(&mut cluster, "b", &bundle(0, 1), transfer("a"));
    cluster.advance(seconds(1)).unwrap();
    assert!(!is_done(&cluster, first) && !is_done(&cluster, second));
}

#[test]
fn transfer_joined_by_a_lagging_broker_does_not_complete_during_acquire() {
    let (mut cluster, hooks) = Hooks::cluster(&["b"]);
    hooks.hold("prepare");
    ask(&mut cluster, "b", &bundle(0, 1), transfer("a"));
    cluster.advance(seconds(1)).unwrap();
    cluster.cut_log(&broker("c"), seconds(20));
    hooks.hold("a acquire");
    hooks.finish();
    cluster.advance(seconds(18)).unwrap();
    let joined = ask(&mut cluster, "c", &bundle(0, 1), transfer("a"));
    cluster.advance(seconds(10)).unwrap();
    assert!(cluster.is_mine(&broker("a"), &bundle(0, 1)).is_none());
    assert!(!is_done(&cluster, joined));
}

#[test]
fn transfers_of_children_do_not_complete_a_split_during_acquire() {
    let (mut cluster, hooks) = Hooks::cluster(&["a"]);
    hooks.hold("a acquire");
    let cuts = halves(&bundle(0, 1));
    let split = ask(&mut cluster, "c", &bundle(0, 1), Action::Split { cuts });
    cluster.advance(seconds(1)).unwrap();
    assert!(!is_done(&cluster, split));
    for index in 0..2 {
        ask(&mut cluster, "b", &bundle(index, 2), transfer("b"));
    }
    cluster.advance(seconds(1)).unwrap();
    assert!(cluster.is_mine(&broker("a"), &bundle(0, 2)).is_none());
    assert!(!is_done(&cluster, split));
}

/// The probes that confirm a split change the versions of its children.
#[test]
fn child_can_be_transferred_once_the_split_is_read() {
    let (mut cluster, _hooks) = Hooks::cluster(&["a"]);
    let cuts = halves(&bundle(0, 1));
    let child = bundle(0, 2);
    let split = ask(&mut cluster, "c", &bundle(0, 1), Action::Split { cuts });
    let read_by_b =
        |cluster: &SimulatedCluster| cluster.protocol(&broker("b")).unwrap().table().clone();
    let has_read = |cluster: &SimulatedCluster| read_by_b(cluster).get(&child).is_some();
    assert!(cluster.advance_until(seconds(1), has_read).unwrap());
    cluster.cut_log(&broker("b"), seconds(2));
    let Answer::Done { position, .. } = wait(&mut cluster, split) else {
        panic!("the split has failed");
    };
    let is_refreshed = |cluster: &SimulatedCluster| read_by_b(cluster).next() > position;
    assert!(cluster.advance_until(seconds(5), is_refreshed).unwrap());
    let answer = change(&mut cluster, "b", &child, transfer("b"));
    assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
}
