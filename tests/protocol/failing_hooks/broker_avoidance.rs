//! Brokers whose hooks fail or hang are avoided and probed, and prepares can be limited.

use super::scene::*;
use crate::held_hooks::Hooks;
use deedbook::planner::AvoidReason;
use deedbook::protocol::{Action, Answer};
use deedbook::sim::SimulatedCluster;
use std::time::Duration;

/// Returns why `observer` avoids `c`, and the seconds until its next probe, rounded up. Returns
/// `None` if `c` is not avoided.
fn verdict(cluster: &SimulatedCluster, observer: &str) -> Option<(AvoidReason, Option<u64>)> {
    let observer = broker(observer);
    let now = cluster.clock_of(&observer).unwrap();
    let avoided = cluster.protocol(&observer).unwrap().avoided(now);
    let seconds = |wait: Duration| wait.as_secs_f64().ceil() as u64;
    avoided
        .get(&broker("c"))
        .map(|avoided| (avoided.fault, avoided.probe_in.map(seconds)))
}

/// Transfers some of `parts` bundles to `c`, whose held hook fails.
fn fail(
    cluster: &mut SimulatedCluster,
    hooks: &Hooks,
    indexes: impl IntoIterator<Item = usize>,
    parts: u32,
) {
    for index in indexes {
        ask(cluster, "a", &bundle(index, parts), transfer("c"));
    }
    cluster.advance(Duration::from_millis(100)).unwrap();
    drop(hooks.held());
    cluster.advance(Duration::from_millis(100)).unwrap();
}

fn held(cluster: &SimulatedCluster) -> [usize; 3] {
    let held = |name| {
        cluster
            .protocol(&broker(name))
            .map_or(0, |protocol| protocol.held().count())
    };
    ["a", "b", "c"].map(held)
}

#[test]
fn broker_is_avoided_after_three_failures_until_a_probe_succeeds() {
    let kinds = [
        ("c prepare", AvoidReason::PrepareFails),
        ("c acquire", AvoidReason::AcquireFails),
    ];
    for (hook, fault) in kinds {
        let (mut cluster, hooks) = Hooks::cluster(&["a"; 8]);
        hooks.hold(hook);
        fail(&mut cluster, &hooks, 0..2, 8);
        assert_eq!(verdict(&cluster, "a"), None);
        fail(&mut cluster, &hooks, 2..4, 8);
        assert_eq!(verdict(&cluster, "a"), Some((fault, Some(10))));
        assert_eq!(verdict(&cluster, "b"), Some((fault, Some(10))));
        for (index, wait) in [(4, 20), (5, 40)] {
            fail(&mut cluster, &hooks, [index], 8);
            assert_eq!(verdict(&cluster, "b"), Some((fault, Some(wait))));
        }
        hooks.hold("nothing");
        change(&mut cluster, "b", &bundle(7, 8), transfer("c"));
        assert_eq!(verdict(&cluster, "b"), None);
    }
}

#[test]
fn restart_resets_the_failure_count() {
    let (mut cluster, hooks) = Hooks::cluster(&["a"; 3]);
    hooks.hold("c prepare");
    fail(&mut cluster, &hooks, 0..3, 3);
    assert!(verdict(&cluster, "a").is_some());
    cluster.restart(&broker("c"));
    cluster.advance(seconds(15)).unwrap();
    assert_eq!(verdict(&cluster, "a"), None);
}

#[test]
fn drain_skips_an_avoided_broker() {
    let (mut cluster, hooks) = Hooks::cluster(&["a"; 20]);
    hooks.hold("c prepare");
    fail(&mut cluster, &hooks, 0..3, 20);
    hooks.calls();
    drain_a(&mut cluster);
    cluster.advance(seconds(2)).unwrap();
    assert_eq!(held(&cluster), [0, 20, 0]);
    assert!(!hooks.calls().contains(&"c prepare".to_owned()));
}

/// The takeover comes after the first wait of 10 s, so one of its bundles may be the probe.
#[test]
fn takeover_sends_at_most_a_probe_to_an_avoided_broker() {
    let (mut cluster, hooks) = Hooks::cluster(&["b"; 20]);
    hooks.hold("c acquire");
    fail(&mut cluster, &hooks, 0..3, 20);
    hooks.calls();
    cluster.crash(&broker("b"));
    cluster.advance(seconds(14)).unwrap();
    let tries = hooks
        .calls()
        .iter()
        .filter(|call| *call == "c acquire")
        .count();
    assert!(tries <= 1 && held(&cluster)[0] >= 16, "{tries}");
}

#[test]
fn avoided_broker_is_used_if_there_is_no_other() {
    let (mut cluster, hooks) = Hooks::cluster(&["a"; 4]);
    cluster.close(&broker("b"), seconds(10));
    hooks.hold("c prepare");
    fail(&mut cluster, &hooks, 0..3, 4);
    change(&mut cluster, "a", &bundle(3, 4), Action::Unload);
    hooks.hold("nothing");
    drain_a(&mut cluster);
    cluster.advance(seconds(2)).unwrap();
    assert_eq!(held(&cluster), [0, 0, 3]);
}

/// With one bundle, no other offer shows how long a prepare should take.
#[test]
fn drain_redirects_stalled_offers() {
    for parts in [1, 20] {
        let (mut cluster, hooks) = Hooks::cluster(&vec!["a"; parts]);
        hooks.hold("c prepare");
        ask(&mut cluster, "a", &bundle(0, parts as u32), transfer("c"));
        cluster.advance(seconds(1)).unwrap();
        drain_a(&mut cluster);
        cluster.advance(seconds(55)).unwrap();
        assert!(held(&cluster)[0] > 0);
        cluster.advance(seconds(15)).unwrap();
        assert_eq!(held(&cluster), [0, parts, 0]);
    }
}

/// Every `prepare` takes five minutes. To find that out, the drain redirects one offer after one
/// minute, and again after three.
#[test]
fn drain_does_not_redirect_slow_prepares() {
    let (mut cluster, hooks) = Hooks::cluster(&["a"; 6]);
    hooks.hold("prepare");
    drain_a(&mut cluster);
    cluster.advance(seconds(300)).unwrap();
    assert_eq!(hooks.origins().len(), 8);
    assert_eq!(verdict(&cluster, "a"), None);
    hooks.finish();
    cluster.advance(seconds(1)).unwrap();
    assert_eq!(held(&cluster)[0], 0);
}

#[test]
fn broker_with_hung_acquires_is_avoided_before_they_time_out() {
    let (mut cluster, hooks) = Hooks::cluster(&["a"; 3]);
    hooks.hold("c acquire");
    for index in 0..3 {
        ask(&mut cluster, "a", &bundle(index, 3), transfer("c"));
    }
    cluster.advance(seconds(20)).unwrap();
    assert_eq!(
        verdict(&cluster, "b"),
        Some((AvoidReason::AcquireHangs, None))
    );
    cluster.advance(seconds(200)).unwrap();
    assert_eq!(
        verdict(&cluster, "b"),
        Some((AvoidReason::AcquireHangs, Some(0)))
    );
}

#[test]
fn drains_and_transfers_share_the_cluster_limit() {
    let mut config = config();
    config.cluster_prepares_max = 3;
    let builder = SimulatedCluster::builder(1).rules(2).config(config);
    let (mut cluster, hooks) = Hooks::cluster_with(builder, &["a", "a", "b"].repeat(4));
    hooks.hold("prepare");
    let mut transfer = |index| ask(&mut cluster, "b", &bundle(index, 12), transfer("c"));
    let tickets = [2, 5, 8, 11].map(&mut transfer);
    drain_a(&mut cluster);
    for _ in 0..4 {
        cluster.advance(seconds(1)).unwrap();
        let running = hooks.held();
        assert_eq!(running.len(), 3);
        running.into_iter().for_each(|hook| hook.done());
    }
    for ticket in tickets {
        assert!(matches!(wait(&mut cluster, ticket), Answer::Done { .. }));
    }
    cluster.advance(seconds(1)).unwrap();
    assert_eq!(held(&cluster)[0], 0);
}

#[test]
fn stalled_offers_count_towards_the_cluster_limit_until_withdrawn() {
    let mut config = config();
    config.cluster_prepares_max = 3;
    let builder = SimulatedCluster::builder(1).rules(2).config(config);
    let (mut cluster, hooks) = Hooks::cluster_with(builder, &["a"; 12]);
    change(&mut cluster, "a", &bundle(0, 12), transfer("b"));
    hooks.hold("c prepare");
    for index in 1..7 {
        ask(&mut cluster, "a", &bundle(index, 12), transfer("c"));
    }
    let preparing =
        |cluster: &SimulatedCluster| cluster.protocol(&broker("c")).unwrap().preparing();
    cluster.advance(seconds(100)).unwrap();
    assert_eq!(preparing(&cluster), 3);
    ask(&mut cluster, "a", &bundle(7, 12), transfer("b"));
    cluster.advance(seconds(10)).unwrap();
    assert_eq!((held(&cluster), preparing(&cluster)), ([10, 2, 0], 1));
}

/// `d` sees only the last second of a prepare of five minutes.
#[test]
fn new_broker_does_not_time_a_prepare_that_began_before_it() {
    let (mut cluster, hooks) = Hooks::cluster(&["a"; 2]);
    hooks.hold("prepare");
    ask(&mut cluster, "a", &bundle(0, 2), transfer("b"));
    cluster.advance(seconds(299)).unwrap();
    cluster.add_broker(&broker("d"));
    cluster.advance(seconds(1)).unwrap();
    hooks.finish();
    ask(&mut cluster, "a", &bundle(1, 2), transfer("c"));
    cluster.advance(seconds(299)).unwrap();
    assert_eq!(verdict(&cluster, "d"), None);
}
