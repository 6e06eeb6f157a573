//! Hooks that fail: the bundle goes to the next broker until it is served, at a bounded cost.

use super::scene::*;
use crate::held_hooks::Hooks;
use deedbook::protocol::{Action, Request};
use deedbook::sim::{HookFault, HookPlan, SimulatedCluster, Span};
use deedbook::state::State;
use std::time::Duration;

fn set_failing(cluster: &mut SimulatedCluster, name: &str, failing_per_mille: u64) {
    let takes = Span::millis(1, 1);
    cluster.set_hooks(
        &broker(name),
        HookPlan {
            takes,
            failing_per_mille,
        },
    );
}

fn with_broken(brokers: &[&str], broken: &[&str], parts: u32) -> SimulatedCluster {
    let mut cluster = cluster_with(SimulatedCluster::builder(1).rules(2), brokers);
    create(&mut cluster, parts);
    for name in broken {
        set_failing(&mut cluster, name, 1_000);
    }
    cluster
}

#[test]
fn only_healthy_broker_gets_every_bundle_without_requests() {
    let mut cluster = with_broken(&["a", "b", "c", "d"], &["a", "b", "c"], 8);
    for index in 0..8 {
        let bundle = bundle(index, 8);
        let ticket = ask(&mut cluster, "d", &bundle, assign("a"));
        assert_eq!(outcome(&mut cluster, ticket), "superseded");
        until_owned(&mut cluster, seconds(2), &bundle, "d");
        // No broker is tried twice, and what was not acquired is not released.
        assert!(hooks(&cluster, &bundle).len() <= 4);
    }
}

fn hook_count(cluster: &SimulatedCluster) -> u64 {
    let protocols = cluster
        .running_brokers()
        .filter_map(|name| cluster.protocol(name));
    let kinds = protocols.flat_map(|protocol| protocol.counters().hooks.values());
    kinds.map(|times| times.count).sum()
}

#[test]
fn bundle_that_fails_everywhere_is_retried_a_few_times_a_minute() {
    for brokers in [&["a"][..], &["a", "b", "c"]] {
        let mut cluster = with_broken(brokers, brokers, 1);
        let bundle = bundle(0, 1);
        locate(&mut cluster, "a", &bundle);
        cluster.advance(seconds(60)).unwrap();
        let attempts = hook_count(&cluster);
        let end = cluster.end().get();
        assert!(attempts <= 12, "{attempts}");
        for _ in 0..120 {
            locate(&mut cluster, "a", &bundle);
            cluster.advance(seconds(1)).unwrap();
        }
        assert!(hook_count(&cluster) - attempts <= 10);
        assert!(cluster.end().get() - end <= 10);

        set_failing(&mut cluster, "a", 0);
        until_owned(&mut cluster, seconds(60), &bundle, "a");
    }
}

#[test]
fn retries_survive_a_crash_during_the_backoff() {
    let mut cluster = with_broken(&["a"], &["a"], 1);
    let bundle = bundle(0, 1);
    ask(&mut cluster, "a", &bundle, assign("a"));
    cluster.advance(seconds(30)).unwrap();
    cluster.crash(&broker("a"));
    cluster.add_broker(&broker("b"));
    until_owned(&mut cluster, seconds(30), &bundle, "b");
}

#[test]
fn drain_ends_only_when_its_bundles_are_served() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    set_failing(&mut cluster, "b", 1_000);
    let drain = Request::Drain {
        broker: broker("a"),
        expected: None,
    };
    let ticket = cluster.ask(&broker("a"), drain);
    cluster.advance(seconds(5)).unwrap();
    assert!(cluster.outcome(ticket).is_none());
    set_failing(&mut cluster, "b", 0);
    assert_eq!(outcome(&mut cluster, ticket), "done");
    assert_eq!(owner(&cluster, &bundle(0, 1)).as_deref(), Some("b"));
}

fn split(cluster: &mut SimulatedCluster) -> deedbook::protocol::Ticket {
    let cuts = halves(&bundle(0, 1));
    ask(cluster, "c", &bundle(0, 1), Action::Split { cuts })
}

#[test]
fn split_with_a_failing_hook_is_cancelled_without_an_outage() {
    let (mut cluster, hooks) = Hooks::cluster(&["a"]);
    hooks.hold("split");
    let ticket = split(&mut cluster);
    for _ in 0..20 {
        assert_eq!(unserved_during(&mut cluster, seconds(1)), Duration::ZERO);
        drop(hooks.held());
    }
    cluster.advance(seconds(5)).unwrap();
    drop(hooks.held());
    assert_eq!(outcome(&mut cluster, ticket), "superseded");
    assert_eq!(hooks.calls(), ["a split"; 5]);
    assert_eq!(state(&cluster, &bundle(0, 1)), State::Owned);
}

#[test]
fn transfer_to_the_owner_cancels_a_split_from_any_broker() {
    for asked in ["a", "b"] {
        let (mut cluster, hooks) = Hooks::cluster(&["a"]);
        hooks.hold("prepare");
        let splitting = split(&mut cluster);
        cluster.advance(seconds(1)).unwrap();
        let cancelling = ask(&mut cluster, asked, &bundle(0, 1), transfer("a"));
        assert_eq!(unserved_during(&mut cluster, seconds(1)), Duration::ZERO);
        assert_eq!(outcome(&mut cluster, cancelling), "done");
        assert_eq!(outcome(&mut cluster, splitting), "superseded");
        assert!(
            hooks
                .calls()
                .ends_with(&["a cancel".to_owned(), "a cancel".to_owned()])
        );
    }
}

#[test]
fn orphaned_split_is_passed_on_if_acquire_fails() {
    let builder = SimulatedCluster::builder(1).rules(2);
    let mut cluster = own(cluster_with(builder, &["a", "b"]), &["a"]);
    slow_hooks(&mut cluster, "a", 50_000);
    set_failing(&mut cluster, "b", 1_000);
    let cuts = halves(&bundle(0, 1));
    ask(&mut cluster, "a", &bundle(0, 1), Action::Split { cuts });
    cluster.advance(seconds(1)).unwrap();
    cluster.crash(&broker("a"));
    cluster.advance(seconds(30)).unwrap();
    cluster.add_broker(&broker("c"));
    until_owned(&mut cluster, seconds(30), &bundle(0, 1), "c");
}

#[test]
fn bundle_that_hangs_everywhere_is_retried_with_backoff() {
    let mut cluster = with_broken(&["a", "b"], &[], 1);
    let bundle = bundle(0, 1);
    cluster.break_hooks(HookFault::hangs().lasting(seconds(900)));
    locate(&mut cluster, "a", &bundle);
    cluster.advance(seconds(240)).unwrap();
    let end = cluster.end().get();
    cluster.advance(seconds(600)).unwrap();
    let entries = cluster.end().get() - end;
    assert!(entries <= 60, "{entries} entries in ten minutes");
    until(&mut cluster, seconds(120), &bundle, State::Owned);
}

/// The only broker restarts during `acquire`, so the assignment needs a new fencing token. It
/// crashes again at each step of getting one.
#[test]
fn bundle_that_needs_a_new_fence_survives_another_crash() {
    for changes in 1..=2 {
        let mut cluster = with_broken(&["a"], &[], 1);
        let bundle = bundle(0, 1);
        slow_hooks(&mut cluster, "a", 500);
        locate(&mut cluster, "a", &bundle);
        until(&mut cluster, seconds(1), &bundle, State::Assigning);
        cluster.restart(&broker("a"));
        for _ in 0..changes {
            let before = row(&cluster, &bundle);
            let has_changed = |cluster: &SimulatedCluster| row(cluster, &bundle) != before;
            assert!(cluster.advance_until(seconds(2), has_changed).unwrap());
        }
        cluster.restart(&broker("a"));
        // After a second death during `acquire` it backs off for up to one and a half leases.
        until_owned(&mut cluster, seconds(3 + 15), &bundle, "a");
    }
}

/// The records of the brokers' sessions are compacted away before they read them, so they confirm
/// each assignment before they call `acquire`.
#[test]
fn backoff_applies_to_brokers_that_confirm_before_acquire() {
    let mut cluster = with_broken(&["a"], &[], 1);
    let bundle = bundle(0, 1);
    for name in ["b", "c"] {
        cluster.add_broker(&broker(name));
        cluster.cut_log(&broker(name), seconds(2));
    }
    cluster.advance(seconds(1)).unwrap();
    cluster.compact_now().unwrap().unwrap();
    cluster.advance(seconds(9)).unwrap();
    cluster.break_hooks(HookFault::fails());
    locate(&mut cluster, "a", &bundle);
    cluster.advance(seconds(3)).unwrap();
    assert!(!lines(&cluster, &["log", "Owned by b"]).is_empty());
    cluster.advance(seconds(117)).unwrap();
    let attempts = hook_count(&cluster);
    assert!(attempts <= 20, "{attempts} in two minutes");
}
