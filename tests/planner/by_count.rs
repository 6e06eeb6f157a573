//! Balancing by count is exact, and spreads each namespace.

use crate::support::random_load::{below, for_each_seed};
use crate::support::{broker, bundle_of, namespace};
use deedbook::planner::{
    BundleLoad, ClusterLoad, Constrained, Constraints, Mode, Placement, Plan, Shedder, Strategy,
};
use std::collections::BTreeSet;

fn shedder() -> Box<dyn Shedder> {
    Strategy::Count.settings(Mode::Safe).build().unwrap()
}

/// Builds a cluster from each broker's numbers of bundles in the namespaces `t/0`, `t/1` and so on.
fn cluster(counts: &[Vec<u32>]) -> ClusterLoad {
    let mut load = ClusterLoad::default();
    let mut keys = 0..;
    for (index, counts) in counts.iter().enumerate() {
        let broker_load = load
            .brokers
            .entry(broker(&format!("b{index:02}")))
            .or_default();
        for (name, count) in counts.iter().enumerate() {
            for key in keys.by_ref().take(*count as usize) {
                broker_load
                    .bundles
                    .insert(bundle_of(&format!("t/{name}"), key, key + 1), None);
            }
        }
    }
    load
}

fn carry_out(load: &mut ClusterLoad, plan: &Plan) {
    for planned in &plan.moves {
        let source = load.brokers.get_mut(&planned.from).unwrap();
        source.bundles.remove(&planned.bundle).unwrap();
        let destination = load.brokers.get_mut(&planned.to).unwrap();
        destination.bundles.insert(planned.bundle.clone(), None);
    }
}

fn counts(load: &ClusterLoad) -> Vec<usize> {
    load.brokers
        .values()
        .map(|broker_load| broker_load.bundles.len())
        .collect()
}

/// The fewest moves are made if the fullest brokers keep the bundles that do not divide evenly.
#[test]
fn one_plan_evens_the_counts_with_the_fewest_moves() {
    for_each_seed("one_plan_evens_the_counts_with_the_fewest_moves", |rng| {
        let brokers = 1 + below(rng, 12);
        let draw = |_| (0..3).map(|_| below(rng, 15) as u32).collect();
        let mut load = cluster(&(0..brokers).map(draw).collect::<Vec<_>>());
        let mut before = counts(&load);
        before.sort_unstable_by(|a, b| b.cmp(a));
        let total: usize = before.iter().sum();
        let keeps = |rank| total / brokers + usize::from(rank < total % brokers);
        let excess = before
            .iter()
            .enumerate()
            .map(|(rank, count)| count.saturating_sub(keeps(rank)));
        let plan = shedder().plan(&load, &Constraints::default());
        assert_eq!(plan.moves.len(), excess.sum::<usize>());
        carry_out(&mut load, &plan);
        let after = counts(&load);
        assert!(after.iter().max().unwrap() - after.iter().min().unwrap() <= 1);
    });
}

#[test]
fn new_broker_gets_its_share_of_each_namespace() {
    let load = cluster(&[vec![8, 8, 16], vec![8, 8, 16], vec![8, 8, 16], vec![]]);
    let plan = shedder().plan(&load, &Constraints::default());
    let moved = |name| {
        plan.moves
            .iter()
            .filter(|planned| *planned.bundle.namespace() == namespace(name))
            .count()
    };
    assert_eq!(["t/0", "t/1", "t/2"].map(moved), [6, 6, 12]);
}

/// Each broker sheds one bundle, and looks only at some of its namespaces for it.
#[test]
fn new_broker_gets_its_share_of_each_of_many_namespaces() {
    let mut counts = vec![vec![1; 61]; 60];
    counts.push(Vec::new());
    let plan = shedder().plan(&cluster(&counts), &Constraints::default());
    let namespaces = plan.moves.iter().map(|planned| planned.bundle.namespace());
    assert_eq!(plan.moves.len(), 60);
    assert_eq!(namespaces.collect::<BTreeSet<_>>().len(), 60);
}

#[test]
fn broker_with_pinned_bundles_does_not_block_others() {
    let mut load = cluster(&[vec![20, 0], vec![0, 10], vec![]]);
    let mut constraints = Constraints::default();
    constraints.excluded_namespaces.insert(namespace("t/0"));
    let plan = shedder().plan(&load, &constraints);
    carry_out(&mut load, &plan);
    assert_eq!(counts(&load), [20, 5, 5]);
    let stopped = plan
        .brokers
        .values()
        .map(|verdict| verdict.stopped.as_ref().map(|reason| reason.rule()));
    assert!(stopped.eq([Some("no_bundle_may_move"), None, Some("even_count")]));
}

#[test]
fn placement_fills_the_emptiest_broker_and_spreads_each_namespace() {
    let load = cluster(&[vec![4, 0], vec![0, 4], vec![2, 0]]);
    let brokers: Vec<_> = load.brokers.keys().cloned().collect();
    let mut placement = shedder().placement(None).unwrap();
    placement.observe(&load);
    let place = |key| {
        placement
            .place(&bundle_of("t/0", key, key + 1), &brokers)
            .unwrap()
    };
    let placed: Vec<_> = (100..103).map(place).collect();
    assert_eq!(placed, ["b02", "b02", "b01"].map(broker));
}

/// A plan that looks at every namespace for every move would take minutes.
#[test]
fn single_bundle_namespaces_are_balanced_by_total_count() {
    const EACH: usize = 8_000;
    let own =
        |broker: usize| Vec::from_iter((0..3 * EACH).map(|name| u32::from(name % 3 == broker)));
    let mut load = cluster(&[own(0), own(1), own(2), Vec::new()]);
    let plan = shedder().plan(&load, &Constraints::default());
    carry_out(&mut load, &plan);
    assert_eq!(counts(&load), [3 * EACH / 4; 4]);
}

/// The reports of dead brokers stay in the store for minutes.
#[test]
fn takeover_stays_within_topics_max_while_reports_list_the_former_owner() {
    let mut load = cluster(&[vec![3], vec![3]]);
    let one_topic = BundleLoad {
        topics: 1,
        ..BundleLoad::default()
    };
    let constraints = Constraints {
        topics_max: Some(4),
        ..Constraints::default()
    };
    let mut placement = Constrained::new(shedder().placement(None).unwrap(), constraints);
    for (owner, report) in &mut load.brokers {
        for (bundle, bundle_load) in &mut report.bundles {
            *bundle_load = Some(one_topic);
            placement.follow(bundle, Some(owner));
        }
    }
    let survivor = [broker("b00")];
    let orphans = &load.brokers[&broker("b01")].bundles;
    let placed = orphans.keys().filter(|orphan| {
        placement.observe(&load);
        let placed = placement.place(orphan, &survivor);
        placement.follow(orphan, placed.as_ref());
        placed.is_some()
    });
    assert_eq!(placed.count(), 1);
}

/// Builds a cluster from each broker's numbers of partitions of the jobs `t/0`, `t/1` and so on.
fn workers(counts: &[Vec<u32>]) -> ClusterLoad {
    let mut load = cluster(counts);
    for report in load.brokers.values_mut() {
        let partitions = report.bundles.keys().map(|bundle| {
            let name = format!(
                "{}~job-{}~fixed",
                bundle.namespace(),
                bundle.range().lower()
            );
            (bundle_of(&name, 0, u32::MAX), None)
        });
        report.bundles = partitions.collect();
    }
    load
}

fn is_even(counts: &[usize]) -> bool {
    counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1
}

#[test]
fn one_plan_evens_each_job_and_the_totals() {
    for_each_seed("one_plan_evens_each_job_and_the_totals", |rng| {
        let brokers = 1 + below(rng, 6);
        let most = 2 + below(rng, 6);
        let draw = |_| (0..4).map(|_| below(rng, most) as u32).collect();
        let mut load = workers(&(0..brokers).map(draw).collect::<Vec<_>>());
        let plan = shedder().plan(&load, &Constraints::default());
        carry_out(&mut load, &plan);
        assert!(is_even(&counts(&load)));
        for job in ["t/0", "t/1", "t/2", "t/3"] {
            let of_job = load.brokers.values().map(|report| {
                let jobs = report.bundles.keys().filter_map(|id| id.namespace().job());
                jobs.filter(|(name, _)| *name == job).count()
            });
            assert!(is_even(&Vec::from_iter(of_job)), "{job}");
        }
        assert_eq!(shedder().plan(&load, &Constraints::default()).moves, []);
    });
}

#[test]
fn fluctuating_traffic_moves_no_partition_once_the_job_is_spread() {
    for_each_seed("fluctuating_traffic_moves_no_partition", |rng| {
        let mut load = workers(&[vec![24], vec![], vec![]]);
        for round in 0..5 {
            for report in load.brokers.values_mut() {
                for load in report.bundles.values_mut() {
                    let rate = 90 + below(rng, 21);
                    load.get_or_insert_default().short_term.message_rate_in = rate as f64;
                }
            }
            let plan = shedder().plan(&load, &Constraints::default());
            assert_eq!(plan.moves.is_empty(), round > 0);
            carry_out(&mut load, &plan);
        }
    });
}
