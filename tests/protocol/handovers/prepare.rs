//! The next owner prepares while the present one serves.

use super::scene::*;
use crate::held_hooks::{HANDOVER_PAUSE, Hooks};
use deedbook::Origin;
use deedbook::protocol::{Action, Request, Ticket};
use deedbook::sim::{SimulatedCluster, Span};
use std::time::Duration;

/// Starts a transfer of the only bundle from `a` to `b`, through `c`, and holds the `prepare` of
/// `b`.
fn preparing() -> (SimulatedCluster, Hooks, Ticket) {
    let (mut cluster, hooks) = Hooks::cluster(&["a"]);
    hooks.hold("prepare");
    let request = request(&bundle(0, 1), transfer("b"));
    let ticket = cluster.ask_within(&broker("c"), request, Some(seconds(10_000)));
    assert_eq!(unserved_during(&mut cluster, seconds(1)), Duration::ZERO);
    assert_eq!(hooks.calls(), ["b prepare"]);
    (cluster, hooks, ticket)
}

/// Checks that `a` keeps serving with the same fence for `time`, and that the command ends as
/// superseded.
fn assert_owner_unchanged(cluster: &mut SimulatedCluster, ticket: Ticket, time: Duration) {
    let whole = bundle(0, 1);
    let fence = row(cluster, &whole).fence;
    assert_eq!(unserved_during(cluster, time), Duration::ZERO);
    assert_eq!(cluster.table().offers().count(), 0);
    assert_eq!(outcome(cluster, ticket), "superseded");
    assert_eq!(cluster.is_mine(&broker("a"), &whole), Some(fence));
}

#[test]
fn long_prepare_does_not_interrupt_service() {
    let (mut cluster, hooks, ticket) = preparing();
    assert_eq!(unserved_during(&mut cluster, seconds(1800)), Duration::ZERO);
    let lookup = locate(&mut cluster, "b", &bundle(0, 1));
    assert_eq!(outcome(&mut cluster, lookup), "served");
    assert_eq!(cluster.outcome(ticket), None);
    hooks.finish();
    assert_eq!(unserved_during(&mut cluster, seconds(2)), HANDOVER_PAUSE);
    assert_eq!(outcome(&mut cluster, ticket), "done");
    assert_eq!(hooks.calls(), ["a release", "b acquire"]);
    let source = broker("a");
    assert_eq!(
        hooks.origins(),
        [(bundle(0, 1), Origin::Transfer { source })]
    );
}

#[test]
fn failed_prepare_changes_nothing() {
    let (mut cluster, hooks, ticket) = preparing();
    drop(hooks.held());
    assert_owner_unchanged(&mut cluster, ticket, seconds(2));
    assert!(hooks.calls().is_empty());
}

#[test]
fn destination_that_dies_in_prepare_changes_nothing() {
    let (mut cluster, hooks, ticket) = preparing();
    cluster.crash(&broker("b"));
    assert_owner_unchanged(&mut cluster, ticket, seconds(11));
    assert!(hooks.calls().is_empty());
}

#[test]
fn hung_prepare_is_cancelled() {
    let (mut cluster, hooks, ticket) = preparing();
    assert_owner_unchanged(&mut cluster, ticket, config().prepare_limit + seconds(60));
    assert_eq!(hooks.calls(), ["b cancel"]);
}

#[test]
fn transfer_to_the_owner_cancels_an_offer() {
    let (mut cluster, hooks, ticket) = preparing();
    let cancel = ask(&mut cluster, "a", &bundle(0, 1), transfer("a"));
    assert_eq!(outcome(&mut cluster, cancel), "done");
    hooks.finish();
    assert_owner_unchanged(&mut cluster, ticket, seconds(2));
    assert_eq!(hooks.calls(), ["b cancel"]);
}

#[test]
fn takeover_follows_the_offer() {
    let (mut cluster, hooks, ticket) = preparing();
    cluster.crash(&broker("a"));
    assert_eq!(outcome(&mut cluster, ticket), "done");
    assert_eq!(hooks.calls(), ["b cancel", "b acquire"]);
}

#[test]
fn offer_survives_a_snapshot() {
    let builder = SimulatedCluster::builder(1)
        .rules(2)
        .compactions(Span::millis(100, 100));
    let (mut cluster, hooks) = Hooks::cluster_with(builder, &["a"]);
    let late = if leader(&cluster).unwrap() == "b" {
        "c"
    } else {
        "b"
    };
    cluster.cut_log(&broker(late), seconds(20));
    let ticket = ask(&mut cluster, "a", &bundle(0, 1), transfer(late));
    cluster.advance(seconds(15)).unwrap();
    let horizon = cluster.log().snapshot().unwrap().unwrap().horizon();
    assert!(horizon > row(&cluster, &bundle(0, 1)).version);
    assert_eq!(outcome(&mut cluster, ticket), "done");
    assert_eq!(hooks.calls()[0], format!("{late} prepare"));
}

#[test]
fn drain_tries_another_broker_if_prepare_fails() {
    let (mut cluster, hooks) = Hooks::cluster(&["a"]);
    hooks.hold("prepare");
    let ticket = cluster.ask(
        &broker("c"),
        Request::Drain {
            broker: broker("a"),
            expected: None,
        },
    );
    assert_eq!(unserved_during(&mut cluster, seconds(10)), Duration::ZERO);
    drop(hooks.held());
    assert_eq!(unserved_during(&mut cluster, seconds(10)), Duration::ZERO);
    let mut calls = hooks.calls();
    calls.sort();
    assert_eq!(calls, ["b prepare", "c prepare"]);
    hooks.finish();
    assert_eq!(unserved_during(&mut cluster, seconds(2)), HANDOVER_PAUSE);
    assert_eq!(outcome(&mut cluster, ticket), "done");
}

/// `close` reserves 2 s of its timeout of 42 s, and waits for `prepare` for three quarters of the
/// rest, which is 30 s.
#[test]
fn close_waits_for_prepares_as_long_as_possible() {
    let (mut cluster, hooks) = Hooks::cluster(&["a"]);
    hooks.hold("prepare");
    cluster.close(&broker("a"), seconds(42));
    assert_eq!(unserved_during(&mut cluster, seconds(29)), Duration::ZERO);
    assert_eq!(hooks.origins().len(), 1);
    cluster.advance(seconds(2)).unwrap();
    assert_eq!(cluster.close_report(&broker("a")).unwrap().left, []);
    assert!(owner(&cluster, &bundle(0, 1)).is_some());
}

/// Starts a split of the only bundle on `a`, and holds the `prepare` of both halves.
fn splitting() -> (SimulatedCluster, Hooks, Ticket) {
    let (mut cluster, hooks) = Hooks::cluster(&["a"]);
    hooks.hold("prepare");
    let parent = bundle(0, 1);
    let ticket = ask(
        &mut cluster,
        "b",
        &parent,
        Action::Split {
            cuts: halves(&parent),
        },
    );
    assert_eq!(unserved_during(&mut cluster, seconds(30)), Duration::ZERO);
    assert_eq!(hooks.calls(), ["a split", "a prepare", "a prepare"]);
    assert_eq!(hooks.origins()[1], (bundle(1, 2), Origin::Split { parent }));
    (cluster, hooks, ticket)
}

#[test]
fn children_are_prepared_while_the_parent_serves() {
    let (mut cluster, hooks, ticket) = splitting();
    hooks.finish();
    let release_and_acquire = Duration::from_millis(2);
    assert_eq!(
        unserved_during(&mut cluster, seconds(2)),
        release_and_acquire
    );
    assert_eq!(outcome(&mut cluster, ticket), "done");
    assert!(!hooks.calls().contains(&"a cancel".to_owned()));
}

#[test]
fn owner_can_refuse_a_split() {
    let (mut cluster, hooks, ticket) = splitting();
    let [one, other] = hooks.held().try_into().unwrap();
    one.done();
    other.fail("too small");
    assert_owner_unchanged(&mut cluster, ticket, seconds(2));
    assert_eq!(hooks.calls(), ["a cancel"]);
}
