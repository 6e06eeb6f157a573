//! The limits on concurrent hooks, and the releases of a broker that closes.

use super::scene::*;
use crate::held_hooks::Hooks;
use deedbook::protocol::{Action, Config};
use deedbook::sim::SimulatedCluster;
use deedbook::{Cuts, KeyRange};
use std::time::Duration;

fn cluster_of(config: Config, owners: &[&str]) -> (SimulatedCluster, Hooks) {
    Hooks::cluster_with(SimulatedCluster::builder(1).rules(2).config(config), owners)
}

/// Ends the held hooks each `round`, until none is left. Returns how many each round had.
fn rounds(cluster: &mut SimulatedCluster, hooks: &Hooks, round: Duration) -> Vec<usize> {
    let next = || {
        cluster.advance(round).unwrap();
        Some(hooks.held().into_iter().map(|hook| hook.done()).count())
    };
    std::iter::from_fn(next)
        .take_while(|count| *count > 0)
        .collect()
}

#[test]
fn prepares_are_limited_to_eight_by_default() {
    let (mut cluster, hooks) = cluster_of(config(), &["a"; 20]);
    hooks.hold("prepare");
    let tickets: Vec<_> = (0..20)
        .map(|index| ask(&mut cluster, "a", &bundle(index, 20), transfer("b")))
        .collect();
    assert_eq!(rounds(&mut cluster, &hooks, seconds(1)), [8, 8, 4]);
    assert!(
        tickets
            .into_iter()
            .all(|ticket| outcome(&mut cluster, ticket) == "done")
    );
}

#[test]
fn split_children_obey_the_prepare_limit() {
    let (mut cluster, hooks) = cluster_of(config(), &["a"]);
    hooks.hold("prepare");
    let cuts = Cuts::even(KeyRange::FULL, 10).unwrap();
    let ticket = ask(&mut cluster, "a", &bundle(0, 1), Action::Split { cuts });
    assert_eq!(rounds(&mut cluster, &hooks, seconds(1)), [8, 2]);
    assert_eq!(outcome(&mut cluster, ticket), "done");
}

#[test]
fn waiting_for_a_slot_causes_no_timeout_or_reassignment() {
    let mut config = config();
    config.hooks_max = 2;
    let (mut cluster, hooks) = cluster_of(config, &["a"; 6]);
    hooks.hold("b acquire");
    for index in 0..6 {
        ask(&mut cluster, "a", &bundle(index, 6), transfer("b"));
    }
    // Together the rounds take longer than both timeouts.
    assert_eq!(rounds(&mut cluster, &hooks, seconds(40)), [2, 2, 2]);
    assert!((0..6).all(|index| cluster.is_mine(&broker("b"), &bundle(index, 6)).is_some()));
}

fn releases(hooks: &Hooks) -> usize {
    hooks
        .calls()
        .iter()
        .filter(|call| *call == "a release")
        .count()
}

#[test]
fn close_releases_everything_however_short_its_timeout() {
    for millis in [0, 1, 2_000] {
        let (mut cluster, hooks) = cluster_of(config(), &["a"; 4]);
        cluster.close(&broker("a"), Duration::from_millis(millis));
        cluster.advance(seconds(3)).unwrap();
        assert!(cluster.close_report(&broker("a")).is_some());
        assert_eq!(releases(&hooks), 4, "{millis} ms");
    }
}

#[test]
fn close_releases_everything_without_log_and_registry() {
    let (mut cluster, hooks) = cluster_of(config(), &["a"; 4]);
    cluster.cut_log(&broker("a"), seconds(60));
    cluster.cut_registry(&broker("a"), seconds(60));
    cluster.close(&broker("a"), seconds(30));
    cluster.advance(seconds(31)).unwrap();
    assert!(cluster.close_report(&broker("a")).is_some());
    assert_eq!(releases(&hooks), 4);
}

#[test]
fn close_calls_releases_that_wait_for_a_slot() {
    let mut config = config();
    config.hooks_max = 1;
    let (mut cluster, hooks) = cluster_of(config, &["a"; 4]);
    hooks.hold("release");
    cluster.close(&broker("a"), seconds(10));
    cluster.advance(seconds(11)).unwrap();
    assert_eq!(releases(&hooks), 4);
}
