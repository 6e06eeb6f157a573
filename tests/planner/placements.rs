//! Goal: placements by load decide as documented, the reference with the effects of single
//! precision. Method: the documented clusters, and those that operators have reported, each with
//! its name.

use deedbook::ids::{BrokerId, BundleId, KeyRange, Namespace};
use deedbook::planner::{
    BrokerLoad, BundleLoad, ClusterLoad, InTurn, LeastLoaded, LeastLongTermMessageRate,
    LeastReportedUsage, LeastResourceUsage, Mode, Placement, PlacementKind, Resource, Shared,
    Smoothed, Traffic, UsageConfig, Weights,
};
use std::collections::BTreeMap;

fn broker(index: usize) -> BrokerId {
    BrokerId::new(format!("b{index}")).unwrap()
}

fn bundle(index: u32) -> BundleId {
    let namespace = Namespace::new("t/n").unwrap();
    BundleId::new(namespace, KeyRange::new(index, index + 1).unwrap())
}

fn messages(rate: f64) -> Traffic {
    Traffic {
        message_rate_in: rate,
        ..Traffic::default()
    }
}

/// A broker with this CPU usage, and one bundle.
fn busy(percent: f64, index: usize) -> BrokerLoad {
    let own = bundle(u32::try_from(1000 + index).unwrap());
    BrokerLoad {
        cpu: Some(Resource::new(percent, 100.0)),
        traffic: messages(100.0),
        bundles: BTreeMap::from([(own, Some(BundleLoad::default()))]),
        ..BrokerLoad::default()
    }
}

fn cluster(percents: &[f64]) -> (ClusterLoad, Vec<BrokerId>) {
    let mut load = ClusterLoad::default();
    for (index, percent) in percents.iter().enumerate() {
        load.brokers.insert(broker(index), busy(*percent, index));
    }
    let brokers = load.brokers.keys().cloned().collect();
    (load, brokers)
}

fn config(difference_points: f64) -> UsageConfig {
    UsageConfig {
        difference_points,
        ..UsageConfig::default()
    }
}

/// Returns the candidates in exact arithmetic, and those of the reference.
fn pools(percents: &[f64], difference: f64) -> [Vec<BrokerId>; 2] {
    let (load, brokers) = cluster(percents);
    let mut safe = LeastLoaded::by_usage(config(difference)).unwrap();
    let mut reference = LeastResourceUsage::new(1, config(difference)).unwrap();
    safe.observe(&load);
    reference.observe(&load);
    let least = safe.pool(&brokers);
    assert!(least.contains(&safe.place(&bundle(0), &brokers).unwrap()));
    [least, reference.best(&brokers)]
}

#[test]
fn pool_of_10_30_80_loses_a_broker_in_single_precision() {
    let [exact, reference] = pools(&[10.0, 30.0, 80.0], 10.0);
    assert_eq!(exact, [broker(0), broker(1)]);
    assert_eq!(reference, [broker(0)]);
}

#[test]
fn pool_has_all_brokers_if_none_is_far_below_average() {
    let [exact, reference] = pools(&[40.0, 40.0, 40.0, 40.0, 69.0, 70.0], 10.0);
    assert_eq!(exact.len(), 6);
    assert_eq!(reference.len(), 6);
}

#[test]
fn pool_of_10_60_70_80_80_loses_a_broker_in_single_precision() {
    let [exact, reference] = pools(&[10.0, 60.0, 70.0, 80.0, 80.0], 0.0);
    assert_eq!(exact, [broker(0), broker(1)]);
    assert_eq!(reference, [broker(0)]);
}

/// The brokers have 100 and 110 messages per second. Two unreported bundles of 20 take the first to
/// 140. Without them, it has the least.
#[test]
fn predicted_load_counts_preallocated_bundles() {
    for given in [true, false] {
        let (mut load, brokers) = cluster(&[10.0, 10.0]);
        for (id, rate) in brokers.iter().zip([100.0, 110.0]) {
            load.brokers.get_mut(id).unwrap().long_term = Some(messages(rate));
        }
        if given {
            let first = load.brokers.get_mut(&brokers[0]).unwrap();
            first.preallocated = [(bundle(1), messages(20.0)), (bundle(2), messages(20.0))].into();
        }
        let expected = broker(usize::from(given));
        let mut reference = LeastLongTermMessageRate::new(1);
        reference.observe(&load);
        assert_eq!(reference.best(&brokers), std::slice::from_ref(&expected));
        for mode in [Mode::Safe, Mode::Reference] {
            let kind = PlacementKind::LeastLongTermMessageRate;
            let mut placement = kind.build(mode, 1).unwrap();
            placement.observe(&load);
            assert_eq!(
                placement.place(&bundle(0), &brokers),
                Some(expected.clone())
            );
        }
    }
}

/// The history contains all brokers, but only a candidate is chosen.
#[test]
fn only_candidates_are_chosen() {
    let (load, brokers) = cluster(&[10.0, 50.0, 60.0]);
    for kind in PlacementKind::ALL {
        for (mode, seed) in [Mode::Safe, Mode::Reference]
            .map(|mode| (0..20).map(move |s| (mode, s)))
            .into_iter()
            .flatten()
        {
            let mut placement = kind.build(mode, seed).unwrap();
            placement.observe(&load);
            placement.place(&bundle(0), &brokers);
            for index in 0..5 {
                let placed = placement.place(&bundle(index), &brokers[1..]).unwrap();
                assert!(
                    brokers[1..].contains(&placed),
                    "{kind} {mode:?} seed {seed}"
                );
            }
        }
    }
    // The average is 55, and no broker is 10 below it.
    let mut placement = LeastResourceUsage::new(1, config(10.0)).unwrap();
    placement.observe(&load);
    placement.best(&brokers);
    assert_eq!(placement.best(&brokers[1..]), brokers[1..]);
}

/// A broker that restarts has no history, and one that has left leaves none.
#[test]
fn restarted_broker_has_no_usage_history() {
    let (hot, brokers) = cluster(&[50.0, 60.0, 90.0]);
    let (mut cold, _) = cluster(&[50.0, 60.0, 5.0]);
    cold.brokers.get_mut(&brokers[2]).unwrap().bundles.clear();
    let mut reference = LeastResourceUsage::new(1, config(10.0)).unwrap();
    let mut safe = LeastLoaded::by_usage(config(10.0)).unwrap();
    for load in [&hot, &cold] {
        reference.observe(load);
        reference.best(&brokers);
        safe.observe(load);
    }
    let at_once = f64::from(5.0f32 / 100.0 * 100.0) / 100.0;
    assert!((reference.usage()[&brokers[2]] - at_once).abs() < 1e-6);
    assert_eq!(safe.place(&bundle(0), &brokers), Some(broker(2)));

    // The broker at 90 leaves, and comes back at 5 with bundles.
    let (without, _) = cluster(&[50.0, 60.0]);
    let (back, _) = cluster(&[50.0, 60.0, 5.0]);
    let mut reference = LeastResourceUsage::new(1, config(10.0)).unwrap();
    let mut safe = LeastLoaded::by_usage(config(10.0)).unwrap();
    for load in [&hot, &without, &back] {
        reference.observe(load);
        reference.best(&brokers);
        safe.observe(load);
    }
    assert!((reference.usage()[&brokers[2]] - 0.05).abs() < 1e-6);
    assert_eq!(safe.place(&bundle(0), &brokers), Some(broker(2)));
}

/// A broker at its limit gets no infinite score.
#[test]
fn broker_at_the_limit_is_ranked_by_its_rate() {
    let (mut load, brokers) = cluster(&[85.0, 10.0]);
    for id in &brokers {
        load.brokers.get_mut(id).unwrap().long_term = Some(messages(100.0));
    }
    let mut safe = LeastLoaded::by_messages(85.0, Weights::default());
    safe.observe(&load);
    assert_eq!(safe.place(&bundle(0), &brokers), Some(broker(0)));
    let mut reference = LeastLongTermMessageRate::new(1);
    reference.observe(&load);
    assert!(brokers.iter().all(|id| reference.expected(id) == 100.0));
}

/// A placed bundle counts once, until a report shows it or its broker leaves.
#[test]
fn placed_bundle_counts_once_and_leaves_with_its_broker() {
    let (mut load, brokers) = cluster(&[10.0]);
    load.brokers.get_mut(&brokers[0]).unwrap().long_term = Some(messages(50.0));
    let mut placement = LeastLongTermMessageRate::new(1);
    placement.observe(&load);
    placement.place(&bundle(0), &brokers);
    // The load of the bundle is unknown: it counts as 100 messages per second.
    assert!((placement.expected(&brokers[0]) - 150.0).abs() < 1e-9);
    let own = load.brokers.get_mut(&brokers[0]).unwrap();
    own.bundles.insert(bundle(0), None);
    own.long_term = Some(messages(150.0));
    placement.observe(&load);
    assert!((placement.expected(&brokers[0]) - 150.0).abs() < 1e-9);
    placement.place(&bundle(1), &brokers);
    placement.observe(&ClusterLoad::default());
    assert!(placement.expected(&brokers[0]).abs() < 1e-9);
}

/// Messages per second of the brokers `b0`, `b1` ..., each at 10 % CPU.
fn by_messages(rates: &[f64]) -> (ClusterLoad, Vec<BrokerId>) {
    let (mut load, brokers) = cluster(&vec![10.0; rates.len()]);
    for (id, rate) in brokers.iter().zip(rates) {
        load.brokers.get_mut(id).unwrap().long_term = Some(messages(*rate));
    }
    (load, brokers)
}

/// Overloaded brokers, missing brokers and those with unusable reports come last, however small
/// their load seems.
#[test]
fn bad_destinations_come_last() {
    let kind = PlacementKind::LeastLongTermMessageRate;
    let placed = |loads: &[&ClusterLoad], brokers: &[BrokerId]| {
        let mut placement = kind.build(Mode::Safe, 1).unwrap();
        loads.iter().for_each(|load| placement.observe(load));
        placement.place(&bundle(0), brokers)
    };
    let (good, brokers) = by_messages(&[1.0, 500.0]);
    assert_eq!(placed(&[&good], &brokers), Some(broker(0)));
    let mut hot = good.clone();
    hot.brokers.get_mut(&brokers[0]).unwrap().cpu = Some(Resource::new(90.0, 100.0));
    assert_eq!(placed(&[&hot], &brokers), Some(broker(1)));
    let mut left = good.clone();
    left.brokers.remove(&brokers[0]);
    assert_eq!(placed(&[&good, &left], &brokers), Some(broker(1)));
    let (senseless, _) = by_messages(&[-1.0, 500.0]);
    assert_eq!(placed(&[&senseless], &brokers), Some(broker(1)));

    let mut reported = good.clone();
    for (id, usage) in brokers.iter().zip([-0.5, 0.5]) {
        let smoothed = Smoothed {
            usage,
            ..Smoothed::default()
        };
        reported.brokers.get_mut(id).unwrap().smoothed = Some(smoothed);
    }
    let mut safe = LeastLoaded::by_reported_usage(config(10.0)).unwrap();
    safe.observe(&reported);
    assert_eq!(safe.place(&bundle(0), &brokers), Some(broker(1)));
}

/// Nine tenths of 90 and one tenth of 5 are 81.5 points: more than 50, although the current load is
/// 5.
#[test]
fn usage_is_smoothed_with_each_report() {
    let mut safe = LeastLoaded::by_usage(config(10.0)).unwrap();
    let (hot, brokers) = cluster(&[90.0, 50.0]);
    let (cooled, _) = cluster(&[5.0, 50.0]);
    safe.observe(&hot);
    safe.observe(&cooled);
    assert_eq!(safe.place(&bundle(0), &brokers), Some(broker(1)));
}

/// The known load of a bundle counts on its new broker, once: a second placement gives the same
/// answer, and a report with the bundle replaces it.
#[test]
fn placed_bundle_counts_with_its_load() {
    let (mut load, brokers) = by_messages(&[100.0, 150.0]);
    let known = BundleLoad {
        long_term: Some(messages(30.0)),
        ..BundleLoad::default()
    };
    let broker_load = load.brokers.get_mut(&brokers[1]).unwrap();
    broker_load.bundles.insert(bundle(0), Some(known));
    let mut placement = LeastLongTermMessageRate::new(1);
    placement.observe(&load);
    // The bundle has no owner at this point.
    load.brokers
        .get_mut(&brokers[1])
        .unwrap()
        .bundles
        .remove(&bundle(0));
    placement.observe(&load);
    for _ in 0..3 {
        assert_eq!(placement.place(&bundle(0), &brokers), Some(broker(0)));
        assert!((placement.expected(&brokers[0]) - 130.0).abs() < 1e-9);
    }
    // Unknown bundles count as 100: there is room for a second one, which is placed twice.
    assert_eq!(placement.place(&bundle(1), &brokers), Some(broker(0)));
    assert_eq!(placement.place(&bundle(1), &brokers), Some(broker(0)));
    let broker_load = load.brokers.get_mut(&brokers[0]).unwrap();
    broker_load.preallocated = [(bundle(0), messages(30.0)), (bundle(1), messages(100.0))].into();
    placement.observe(&load);
    assert!((placement.expected(&brokers[0]) - 230.0).abs() < 1e-9);
}

/// Loads of 80, 10, 10 and no report between: the two brokers with little load get the same number
/// of bundles.
#[test]
fn least_loaded_brokers_alternate_between_reports() {
    let (load, brokers) = cluster(&[80.0, 10.0, 10.0]);
    let mut safe = LeastLoaded::by_usage(config(10.0)).unwrap();
    safe.observe(&load);
    let places: Vec<_> = (0..4)
        .map(|i| safe.place(&bundle(i), &brokers).unwrap())
        .collect();
    let [one, two] = [broker(1), broker(2)];
    assert_eq!(places, [one.clone(), two.clone(), one, two]);
}

#[test]
fn reported_usage_decides_and_brokers_without_it_come_last() {
    let (mut load, brokers) = cluster(&[90.0, 10.0, 1.0]);
    for (id, usage) in brokers.iter().zip([0.1, 0.5]) {
        let smoothed = Smoothed {
            usage,
            ..Smoothed::default()
        };
        load.brokers.get_mut(id).unwrap().smoothed = Some(smoothed);
    }
    let mut safe = LeastLoaded::by_reported_usage(config(10.0)).unwrap();
    let mut reference = LeastReportedUsage::new(1, config(10.0)).unwrap();
    safe.observe(&load);
    reference.observe(&load);
    assert_eq!(safe.place(&bundle(0), &brokers), Some(broker(0)));
    assert_eq!(reference.best(&brokers), [broker(0)]);
    assert_eq!(safe.place(&bundle(0), &brokers[2..]), Some(broker(2)));
}

#[test]
fn round_robin_follows_names_and_includes_new_brokers() {
    let all: Vec<_> = (1..5).map(broker).collect();
    let mut turns = InTurn::new();
    let mut next = |candidates: &[BrokerId]| turns.place(&bundle(0), candidates);
    assert_eq!(next(&all[..2]), Some(broker(1)));
    assert_eq!(next(&all[..2]), Some(broker(2)));
    assert_eq!(next(&all[2..]), Some(broker(3)));
    assert_eq!(next(&[]), None);
    assert_eq!(next(&all), Some(broker(4)));
    assert_eq!(next(&all), Some(broker(1)));
}

#[test]
fn shared_placement_clones_share_state() {
    let (load, brokers) = cluster(&[90.0, 10.0]);
    let usage = LeastLoaded::by_usage(UsageConfig::default()).unwrap();
    let mut feeding = Shared::new(Box::new(usage));
    let mut asked = feeding.clone();
    feeding.observe(&load);
    assert_eq!(asked.place(&bundle(0), &brokers), Some(broker(1)));
}
