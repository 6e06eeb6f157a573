//! Two neighbours become one: by command, and by the leader.

use super::scene::*;
use crate::held_hooks::Hooks;
use crate::leader_loop::round;
use deedbook::balance::{Balancer, Config, LeaderBalancer, MergeConfig, Reported, Schedule};
use deedbook::planner::{BundleLoad, Mode};
use deedbook::protocol::{Action, Answer, Merge, Refused, Ticket};
use deedbook::sim::SimulatedCluster;
use deedbook::state::State;
use deedbook::{BrokerLoad, BundleId, Fence, Origin, Strategy};
use std::time::Duration;

fn merge(cluster: &mut SimulatedCluster, bundle: BundleId, neighbour: BundleId) -> Ticket {
    cluster.ask_merge(
        &broker("c"),
        Merge {
            bundle,
            expected: None,
            neighbour,
        },
    )
}

fn merging() -> (SimulatedCluster, Hooks, Ticket) {
    let (mut cluster, hooks) = Hooks::cluster(&["a", "a"]);
    hooks.hold("prepare");
    let ticket = merge(&mut cluster, bundle(1, 2), bundle(0, 2));
    assert_eq!(unserved_during(&mut cluster, seconds(30)), Duration::ZERO);
    assert_eq!(hooks.calls(), ["a prepare"]);
    (cluster, hooks, ticket)
}

#[test]
fn merge_replaces_both_parts_in_one_entry() {
    let (mut cluster, hooks, ticket) = merging();
    let left = bundle(0, 2);
    let right = bundle(1, 2);
    let whole = bundle(0, 1);
    let fence = row(&cluster, &right).fence;
    hooks.finish();
    let release_and_acquire = Duration::from_millis(2);
    assert_eq!(
        unserved_during(&mut cluster, seconds(2)),
        release_and_acquire
    );
    assert_eq!(outcome(&mut cluster, ticket), "done");
    assert!(cluster.is_mine(&broker("a"), &whole) > Some(fence));
    for part in [&left, &right] {
        assert_eq!(state(&cluster, part), State::Deleted);
        let deleted_at = row(&cluster, part).version;
        assert_eq!(row(&cluster, &whole).fence, Fence::at(deleted_at));
    }
    assert_eq!(hooks.origins(), [(whole, Origin::Merge { left, right })]);
}

#[test]
fn owner_can_refuse_a_merge() {
    let (mut cluster, hooks, ticket) = merging();
    drop(hooks.held());
    assert_eq!(outcome(&mut cluster, ticket), "superseded");
    assert_eq!(cluster.table().row_count(), 2);
    assert!(hooks.calls().is_empty());
}

#[test]
fn change_of_a_part_cancels_the_merge() {
    for part in [0, 1] {
        let (mut cluster, hooks, ticket) = merging();
        change(&mut cluster, "b", &bundle(part, 2), Action::Unload);
        hooks.finish();
        assert_eq!(outcome(&mut cluster, ticket), "superseded");
        cluster.quiesce().unwrap();
        assert_eq!(cluster.table().row_count(), 2);
    }
}

#[test]
fn split_can_be_merged_and_split_again() {
    let (mut cluster, _) = Hooks::cluster(&["a"]);
    let whole = bundle(0, 1);
    for _ in 0..3 {
        let split = ask(
            &mut cluster,
            "c",
            &whole,
            Action::Split {
                cuts: halves(&whole),
            },
        );
        assert_eq!(outcome(&mut cluster, split), "done");
        let merged = merge(&mut cluster, bundle(0, 2), bundle(1, 2));
        assert_eq!(outcome(&mut cluster, merged), "done");
    }
    cluster
        .advance(config().tombstone_delay + seconds(120))
        .unwrap();
    assert_eq!(cluster.table().row_count(), 1);
    assert!(cluster.is_mine(&broker("a"), &whole).is_some());
}

#[test]
fn invalid_merge_is_refused_with_the_reason() {
    let reason = |rules, other| {
        let (mut cluster, _) =
            Hooks::cluster_with(SimulatedCluster::builder(1).rules(rules), &["a", "b", "a"]);
        let ticket = merge(&mut cluster, bundle(0, 3), bundle(other, 3));
        let Answer::Refused(reason) = wait(&mut cluster, ticket) else {
            panic!()
        };
        reason
    };
    assert!(matches!(reason(2, 0), Refused::NotNeighbours { .. }));
    assert!(matches!(reason(2, 1), Refused::OwnersDiffer { .. }));
    assert!(matches!(reason(2, 2), Refused::NotNeighbours { .. }));
    assert_eq!(reason(1, 1), Refused::OlderRules { needed: 2 });
}

/// Returns how many of 16 scattered bundles are left after each round of 100 s. `rate` maps a round
/// to the messages a second of each original bundle. Bundles are merged after being small for 450
/// s, down to a minimum of two.
fn bundle_counts(rate: impl Fn(usize) -> f64) -> Vec<usize> {
    bundle_counts_within(Config::default(), 40, rate)
}

fn bundle_counts_within(limits: Config, rounds: usize, rate: impl Fn(usize) -> f64) -> Vec<usize> {
    let (mut cluster, _) = Hooks::cluster(&["a", "b", "c", "c"].repeat(4));
    let mut config = MergeConfig::default();
    (config.small_for, config.namespace_bundles_min) = (seconds(450), 2);
    let balancer = Balancer::new(Strategy::Avg.settings(Mode::Safe).build().unwrap(), limits);
    let mut balancer = LeaderBalancer::new(balancer, Schedule::default()).merging(config);
    let after = |number| {
        let report = |name| {
            let broker = broker(name);
            let mut load = BrokerLoad::default();
            for (bundle, _) in cluster.protocol(&broker).unwrap().held() {
                let mut bundle_load = BundleLoad::default();
                let sixteenths = (bundle.range().width() as f64 / f64::from(1 << 28)).round();
                bundle_load.short_term.message_rate_in = rate(number) * sixteenths;
                load.bundles.insert(bundle.clone(), Some(bundle_load));
            }
            Reported {
                broker,
                load,
                at: cluster.now(),
            }
        };
        let reports = ["a", "b", "c"].map(report).into();
        round(&mut cluster, &mut balancer, reports);
        cluster.advance(seconds(100)).unwrap();
        cluster.table().row_count() - cluster.table().deleted().count()
    };
    (0..rounds).map(after).collect()
}

#[test]
fn leader_merges_bundles_that_stay_small() {
    let left = bundle_counts(|_| 1.0);
    assert_eq!(left[..5], [16; 5]);
    assert!(left[5] < 16, "{left:?}");
    assert_eq!(left[39], 2, "{left:?}");
}

/// Four pairs have one owner and are merged at once. The other four need a move each.
#[test]
fn moves_for_merges_wait_for_a_slot() {
    let mut limits = Config::default();
    limits.moves_at_once_max = 1;
    assert_eq!(
        bundle_counts_within(limits, 10, |_| 3_750.0)[5..10],
        [12, 11, 10, 9, 8]
    );
}

/// Bundles are split above 30,000 messages a second, and are small up to 3,750.
#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn leader_does_not_merge_close_to_the_split_threshold() {
    assert_eq!(bundle_counts(|_| 3_751.0)[39], 16);
    assert_eq!(bundle_counts(|_| 3_750.0)[39], 8);
    let tide = |round: usize| {
        if round.is_multiple_of(5) {
            5_000.0
        } else {
            1.0
        }
    };
    assert_eq!(bundle_counts(tide)[39], 16);
}

#[test]
fn transfer_of_either_part_to_its_owner_cancels_the_merge() {
    for part in [0, 1] {
        let (mut cluster, hooks, ticket) = merging();
        let cancel = ask(&mut cluster, "b", &bundle(part, 2), transfer("a"));
        assert_eq!(outcome(&mut cluster, cancel), "done");
        assert_eq!(outcome(&mut cluster, ticket), "superseded");
        cluster.advance(seconds(1)).unwrap();
        assert_eq!(hooks.calls(), ["a cancel"]);
    }
}
