//! A bundle that has nowhere to go: a drained broker serves it itself, and an orphan is assigned as
//! soon as a broker may have it.

use super::scene::*;
use crate::held_hooks::Hooks;
use deedbook::protocol::{Action, Request};
use deedbook::sim::{HookFault, HookKind, SimulatedCluster};
use deedbook::state::State;

fn drain(cluster: &mut SimulatedCluster, asked: &str, drained: &str) {
    let drain = Request::Drain {
        broker: broker(drained),
        expected: None,
    };
    cluster.ask(&broker(asked), drain);
    cluster.advance(seconds(1)).unwrap();
}

/// Drains `a`, which has one bundle, and stops the other brokers before they have prepared it.
fn drained_and_alone() -> (SimulatedCluster, Hooks) {
    let (mut cluster, hooks) = Hooks::cluster(&["a"]);
    hooks.hold("prepare");
    drain(&mut cluster, "a", "a");
    for name in ["b", "c"] {
        cluster.crash(&broker(name));
    }
    cluster.advance(seconds(30)).unwrap();
    hooks.held();
    (cluster, hooks)
}

fn is_served_by_a(cluster: &SimulatedCluster) -> bool {
    cluster.is_mine(&broker("a"), &bundle(0, 1)).is_some()
}

#[test]
fn drained_broker_acquires_assignments_from_before_the_drain() {
    let mut cluster = cluster(&["a", "b"]);
    create(&mut cluster, 1);
    cluster.cut_log(&broker("a"), seconds(20));
    ask(&mut cluster, "b", &bundle(0, 1), assign("a"));
    until(&mut cluster, seconds(1), &bundle(0, 1), State::Assigning);
    drain(&mut cluster, "b", "a");
    cluster.crash(&broker("b"));
    cluster.advance(seconds(60)).unwrap();
    assert!(is_served_by_a(&cluster));
}

#[test]
fn drained_broker_retries_a_failed_acquire() {
    let (mut cluster, hooks) = drained_and_alone();
    hooks.hold("acquire");
    cluster.end_session(&broker("a"));
    cluster.advance(seconds(5)).unwrap();
    hooks.hold("prepare");
    hooks.held().pop().unwrap().fail("the database is down");
    cluster.advance(seconds(30)).unwrap();
    assert!(is_served_by_a(&cluster));
}

#[test]
fn drained_broker_waits_for_an_overdue_acquire() {
    let (mut cluster, hooks) = drained_and_alone();
    hooks.hold("acquire");
    cluster.end_session(&broker("a"));
    cluster.advance(config().hook_limit + seconds(30)).unwrap();
    hooks.hold("prepare");
    hooks.finish();
    cluster.advance(seconds(30)).unwrap();
    assert!(is_served_by_a(&cluster));
}

#[test]
fn orphan_is_served_when_its_broker_returns_but_an_unloaded_bundle_is_not() {
    let mut config = config();
    let only_a = config.constraints.allowed.entry(namespace()).or_default();
    only_a.primary.insert(broker("a"));
    let builder = SimulatedCluster::builder(1).rules(2).config(config);
    let mut cluster = own(cluster_with(builder, &["a", "b", "c", "d"]), &["a", "a"]);
    let [orphan, unloaded] = [bundle(0, 2), bundle(1, 2)];
    ask(&mut cluster, "a", &unloaded, Action::Unload);
    until(&mut cluster, seconds(1), &unloaded, State::Free);
    cluster.crash(&broker("a"));
    until_unassigned(&mut cluster, seconds(60), &orphan);
    cluster.advance(seconds(1)).unwrap();
    cluster.crash(&broker(&leader(&cluster).unwrap()));
    cluster.advance(seconds(60)).unwrap();
    cluster.restart(&broker("a"));
    until_owned(&mut cluster, seconds(10), &orphan, "a");
    assert_eq!(state(&cluster, &unloaded), State::Free);
}

#[test]
fn drained_broker_retries_an_assignment_beyond_the_in_flight_limit() {
    let mut cluster = cluster_with(SimulatedCluster::builder(1).rules(2), &["a", "b"]);
    create(&mut cluster, 1);
    let outage = HookFault::fails().in_hook(HookKind::Acquire);
    cluster.break_hooks(outage.lasting(seconds(90)));
    cluster.cut_log(&broker("a"), seconds(20));
    ask(&mut cluster, "b", &bundle(0, 1), assign("a"));
    until(&mut cluster, seconds(1), &bundle(0, 1), State::Assigning);
    drain(&mut cluster, "b", "a");
    cluster.crash(&broker("b"));
    cluster.advance(seconds(300)).unwrap();
    assert!(is_served_by_a(&cluster));
}

#[test]
fn orphans_beyond_the_request_limit_are_all_served() {
    let mut config = config();
    config.waiting_max = 2;
    let builder = SimulatedCluster::builder(1).rules(2).config(config);
    let mut cluster = own(cluster_with(builder, &["a", "b"]), &["a"; 4]);
    drain(&mut cluster, "b", "b");
    cluster.crash(&broker("a"));
    cluster.advance(seconds(60)).unwrap();
    cluster.restart(&broker("a"));
    for index in 0..4 {
        until_owned(&mut cluster, seconds(300), &bundle(index, 4), "a");
    }
}
