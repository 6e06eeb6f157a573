//! Goal: placement depends only on loads, not on names, units, or brokers that are no destination.
//! Method: clusters generated from seeds, with two placements each that differ in something that
//! must not matter.
//!
//! `DEEDBOOK_SEEDS=100..200 cargo test --test planner placement_properties` runs other seeds.

use crate::support::load::{bundle, settle};
use crate::support::random_load::{below, cluster, for_each_seed};
use deedbook::ids::BrokerId;
use deedbook::planner::{
    ClusterLoad, Constraints, LeastLongTermMessageRate, LeastReportedUsage, LeastResourceUsage,
    Measure, Mode, Placement, PlacementKind, Smoother, Strategy, UsageConfig,
};
use rand_chacha::ChaCha8Rng;

/// The kinds that place by load, each with its rule for ties.
const BY_LOAD: [PlacementKind; 4] = [
    PlacementKind::Avg,
    PlacementKind::LeastLongTermMessageRate,
    PlacementKind::LeastResourceUsage,
    PlacementKind::LeastResourceUsageReported,
];

/// Returns a cluster in which no two brokers have the same load.
fn distinct_cluster(rng: &mut ChaCha8Rng) -> ClusterLoad {
    let mut load = cluster(rng, 3..21);
    settle(&mut load, Measure::Messages);
    report(&mut load);
    load
}

/// Adds the load that each broker smooths itself.
fn report(load: &mut ClusterLoad) {
    for broker_load in load.brokers.values_mut() {
        broker_load.smoothed =
            Some(Smoother::default().smooth(broker_load, &Constraints::default()));
    }
}

/// Returns a placement that has seen a load, and the plan of a round without moves.
fn shown(kind: PlacementKind, mode: Mode, seed: u64, load: &ClusterLoad) -> Box<dyn Placement> {
    let mut placement = kind.build(mode, seed).unwrap();
    placement.observe(load);
    let mut shedder = Strategy::Avg.settings(mode).build().unwrap();
    placement.adopt(&shedder.plan(load, &Constraints::default()));
    placement
}

/// Returns the brokers of the next bundles.
fn places(placement: &mut dyn Placement, candidates: &[BrokerId]) -> Vec<BrokerId> {
    let place = |index: u32| {
        placement
            .place(&bundle(90_000 + index), candidates)
            .unwrap()
    };
    (0..30).map(place).collect()
}

fn named(load: &ClusterLoad) -> Vec<BrokerId> {
    load.brokers.keys().cloned().collect()
}

/// Returns the brokers in reverse order: the first one gets the name of the last one, and so on.
fn reversed(load: &ClusterLoad) -> ClusterLoad {
    let names = load.brokers.keys().rev().cloned();
    ClusterLoad {
        brokers: names.zip(load.brokers.values().cloned()).collect(),
        ..ClusterLoad::default()
    }
}

#[test]
fn equal_seeds_give_equal_placements() {
    for_each_seed("equal_seeds_give_equal_placements", |rng| {
        let load = distinct_cluster(rng);
        let brokers = named(&load);
        for kind in PlacementKind::ALL {
            for mode in [Mode::Safe, Mode::Reference] {
                let [one, other] =
                    [7, 7].map(|seed| places(&mut *shown(kind, mode, seed, &load), &brokers));
                assert_eq!(one, other, "{kind} {mode}");
            }
        }
    });
}

/// The least loaded broker gets a bundle, whatever its name; random choices are among the same
/// brokers.
#[test]
fn placement_is_independent_of_names() {
    for_each_seed("placement_is_independent_of_names", |rng| {
        let load = distinct_cluster(rng);
        let brokers = named(&load);
        let other = reversed(&load);
        let rename = |name: &BrokerId| {
            let at = brokers
                .iter()
                .position(|candidate| candidate == name)
                .unwrap();
            brokers[brokers.len() - 1 - at].clone()
        };
        for kind in BY_LOAD {
            let [first, second] = [&load, &other]
                .map(|load| places(&mut *shown(kind, Mode::Safe, 1, load), &brokers));
            let renamed: Vec<_> = first.iter().map(rename).collect();
            assert_eq!(renamed, second, "{kind}");
        }
        let pools = [&load, &other].map(|load| {
            let mut by_rate = LeastLongTermMessageRate::new(1);
            let mut by_usage = LeastResourceUsage::new(1, UsageConfig::default()).unwrap();
            let mut by_reports = LeastReportedUsage::new(1, UsageConfig::default()).unwrap();
            by_rate.observe(load);
            by_usage.observe(load);
            by_reports.observe(load);
            [
                by_rate.best(&brokers),
                by_usage.best(&brokers),
                by_reports.best(&brokers),
            ]
        });
        let [first, second] = pools;
        for (mut first, second) in first.into_iter().zip(second) {
            first = first.iter().map(rename).collect();
            first.sort();
            assert_eq!(first, second);
        }
    });
}

/// Four times the traffic on brokers four times as big is the same load.
#[test]
fn placement_is_independent_of_units() {
    for_each_seed("placement_is_independent_of_units", |rng| {
        let load = distinct_cluster(rng);
        let mut bigger = load.clone();
        for broker_load in bigger.brokers.values_mut() {
            let four_times = |traffic| {
                let twice = traffic + traffic;
                twice + twice
            };
            broker_load.traffic = four_times(broker_load.traffic);
            for bundle in broker_load.bundles.values_mut().flatten() {
                bundle.short_term = four_times(bundle.short_term);
            }
            let resources = [
                &mut broker_load.cpu,
                &mut broker_load.bandwidth_in,
                &mut broker_load.bandwidth_out,
            ];
            for resource in resources.into_iter().flatten() {
                resource.usage *= 4.0;
                resource.limit *= 4.0;
            }
        }
        report(&mut bigger);
        let brokers = named(&load);
        for kind in PlacementKind::ALL {
            let [one, other] = [&load, &bigger]
                .map(|load| places(&mut *shown(kind, Mode::Safe, 1, load), &brokers));
            assert_eq!(one, other, "{kind}");
        }
    });
}

/// A broker that does not get the next bundle could be missing, or have more load, without any
/// difference.
#[test]
fn placement_is_independent_of_unchosen_brokers() {
    for_each_seed("placement_is_independent_of_unchosen_brokers", |rng| {
        let load = distinct_cluster(rng);
        let brokers = named(&load);
        let next = bundle(90_000);
        for kind in PlacementKind::ALL {
            let chosen = shown(kind, Mode::Safe, 1, &load).place(&next, &brokers);
            let others: Vec<_> = brokers
                .iter()
                .filter(|candidate| Some(*candidate) != chosen.as_ref())
                .collect();
            let other = others[below(rng, others.len())];
            let without: Vec<_> = brokers
                .iter()
                .filter(|candidate| *candidate != other)
                .cloned()
                .collect();
            let again = shown(kind, Mode::Safe, 1, &load).place(&next, &without);
            assert_eq!(chosen, again, "{kind} without {other}");
            let mut worse = load.clone();
            let broker_load = worse.brokers.get_mut(other).unwrap();
            broker_load.traffic = broker_load.traffic + broker_load.traffic;
            for bundle in broker_load.bundles.values_mut().flatten() {
                bundle.short_term = bundle.short_term + bundle.short_term;
            }
            broker_load.cpu.as_mut().unwrap().usage *= 2.0;
            report(&mut worse);
            let again = shown(kind, Mode::Safe, 1, &worse).place(&next, &brokers);
            assert_eq!(chosen, again, "{kind} with more on {other}");
        }
    });
}

/// Of two copies of a cluster, the same broker or its copy is chosen, and both in turn.
#[test]
fn placement_alternates_between_copies_of_a_cluster() {
    for_each_seed("placement_alternates_between_copies_of_a_cluster", |rng| {
        let load = distinct_cluster(rng);
        let mut both = load.clone();
        for (name, broker_load) in &load.brokers {
            let twin = BrokerId::new(format!("{name}-twin")).unwrap();
            both.brokers.insert(twin, broker_load.clone());
        }
        let brokers = named(&load);
        let all = named(&both);
        for kind in BY_LOAD {
            let alone = places(&mut *shown(kind, Mode::Safe, 1, &load), &brokers);
            let shared = places(&mut *shown(kind, Mode::Safe, 1, &both), &all);
            let pairs = shared.chunks(2).map(|pair| {
                assert_eq!(pair[1].as_str(), format!("{}-twin", pair[0]), "{kind}");
                pair[0].clone()
            });
            let pairs: Vec<_> = pairs.collect();
            assert_eq!(pairs, alone[..pairs.len()], "{kind}");
        }
    });
}
