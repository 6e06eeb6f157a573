//! The transfer strategy: when it acts, what it sees of a cluster, and what it forgets.

use super::BOTH;
use crate::support::shedding::{cluster, departure_count, plan, rule, sources};
use deedbook::planner::transfer::{Config, Skip, TransferShedder};
use deedbook::planner::{ClusterLoad, Mode, Resource, Smoothed, Traffic};
use std::time::Duration;

fn shedder(mode: Mode) -> TransferShedder {
    TransferShedder::new(Config {
        mode,
        rounds_exceeded: 0,
        ..Config::default()
    })
    .unwrap()
}

/// Brokers with a load in points and their bytes per second, in ten bundles each, of which they
/// report the first `top`.
fn reporting(brokers: &[(f64, f64)], top: usize) -> ClusterLoad {
    let bundles: Vec<_> = brokers
        .iter()
        .map(|(_, bytes)| vec![bytes / 1e7; 10])
        .collect();
    let bundles: Vec<_> = bundles.iter().map(Vec::as_slice).collect();
    let mut load = cluster(&bundles);
    for (broker_load, (points, bytes)) in load.brokers.values_mut().zip(brokers) {
        broker_load.cpu = Some(Resource::new(*points, 100.0));
        broker_load.smoothed = Some(Smoothed {
            usage: points / 100.0,
            throughput: *bytes,
            top_bundles: Some(broker_load.bundles.keys().take(top).cloned().collect()),
        });
    }
    load
}

fn trigger(brokers: &[(f64, f64)], mode: Mode) -> (String, f64) {
    let mut shedder = shedder(mode);
    let plan = plan(&mut shedder, &reporting(brokers, 10));
    let triggered = plan
        .brokers
        .values()
        .filter_map(|verdict| verdict.triggered.as_ref());
    let mut rules = triggered.map(|why| why.rule());
    let why = rules.find(|rule| *rule != "in_return").unwrap_or("none");
    let why = why.to_owned();
    (why, shedder.statistics().unwrap().deviation)
}

/// Five brokers of 50 and one of none deviate by only 18.6 points, but the last one is underloaded;
/// one hot broker among 99 hardly changes the deviation, but it is overloaded.
#[test]
fn idle_or_hot_broker_is_detected_despite_a_small_deviation() {
    let mut idle = vec![(50.0, 50e6); 5];
    idle.push((0.0, 0.0));
    // More than 85, and more than 25 above the average of 10.85; the others are equal.
    let mut hot = vec![(10.0, 10e6); 99];
    hot.push((95.0, 70e6));
    for mode in BOTH {
        let (why, deviation) = trigger(&idle, mode);
        assert_eq!(why, "underloaded", "{mode:?}");
        assert!((deviation - 0.186_339).abs() < 1e-5, "{deviation}");
        let (why, deviation) = trigger(&hot, mode);
        assert_eq!(why, "overloaded", "{mode:?}");
        assert!((deviation - 0.084_574).abs() < 1e-5, "{deviation}");
    }
}

/// An idle broker still has a few bytes from health checks. It is idle by bytes as well as by load.
#[test]
fn broker_with_nearly_no_bytes_is_underloaded() {
    let cases: [&[(f64, f64)]; 2] = [
        &[(12.0, 12e6), (2.0, 2e6), (1.0, 1e6), (1.0, 1e6)],
        &[(20.0, 10e6), (20.0, 10e6), (19.0, 40.0)],
    ];
    for mode in BOTH {
        for brokers in cases {
            let (why, _) = trigger(brokers, mode);
            assert_eq!(why, "underloaded", "{mode:?}: {brokers:?}");
        }
        // An eighth of the bytes and a little more: not underloaded.
        let (why, _) = trigger(&[(20.0, 10e6), (19.0, 1.26e6)], mode);
        assert_eq!(why, "none", "{mode:?}");
    }
}

/// A broker has cooled down once its report is the delay newer than the last move away from it, not
/// a second earlier. Until then the reference does nothing; in the safe mode the other brokers
/// continue.
#[test]
fn cool_down_lasts_until_a_report_after_the_delay() {
    for mode in BOTH {
        for (seconds, cools) in [(179, true), (180, false)] {
            let mut load = reporting(&[(80.0, 80e6), (70.0, 70e6), (1.0, 1e6)], 10);
            let hot = load.brokers.values_mut().next().unwrap();
            hot.since_unload = Some(Duration::from_secs(seconds));
            let plan = plan(&mut shedder(mode), &load);
            assert_eq!(rule(&plan, "a") == "cool_down", cools, "{mode:?}");
            let waits = cools && mode == Mode::Reference;
            assert_eq!(sources(&plan).is_empty(), waits, "{mode:?}, {seconds}");
        }
    }
}

/// Unreported bundles cannot move. With one reported bundle, the reference says that the broker has
/// a single one; with ten it moves some. The safe mode considers all bundles.
#[test]
fn truncated_bundle_reports_hide_load_in_reference_mode() {
    let brokers = [(80.0, 80e6), (10.0, 10e6)];
    for (top, reason) in [(1, "sole_reported_bundle"), (10, "gives")] {
        let load = reporting(&brokers, top);
        let reference = plan(&mut shedder(Mode::Reference), &load);
        assert_eq!(rule(&reference, "a"), reason, "{top}");
        let safe = plan(&mut shedder(Mode::Safe), &load);
        assert!(departure_count(&safe, "a") > 0, "{top}");
    }
}

/// Of several reasons why a round moved nothing, the plan gives the missing report of bundles, not
/// the reason of the last broker.
#[test]
fn missing_bundle_report_is_the_skip_reason() {
    let mut load = reporting(&[(1.0, 1e6), (90.0, 90e6), (95.0, 95e6)], 1);
    let hottest = load.brokers.values_mut().next_back().unwrap();
    hottest.smoothed.as_mut().unwrap().top_bundles = None;
    let mut shedder = shedder(Mode::Reference);
    let plan = plan(&mut shedder, &load);
    assert_eq!(rule(&plan, "c"), "bundles_unknown");
    assert_eq!(rule(&plan, "b"), "sole_reported_bundle");
    assert_eq!(shedder.skipped(), Some(Skip::BundlesUnknown));
}

/// Bundles that come in return count in the debug mode only. Without it more load moves than
/// intended, because the strategy ignores what came back.
#[test]
fn swapped_bundles_count_in_debug_mode_only() {
    let mut load = cluster(&[&[50.0, 50.0], &[24.0, 24.0]]);
    for broker_load in load.brokers.values_mut() {
        broker_load.smoothed = Some(Smoothed {
            usage: broker_load.cpu.unwrap().usage / 100.0,
            throughput: broker_load.traffic.bytes(),
            top_bundles: Some(broker_load.bundles.keys().cloned().collect()),
        });
    }
    let after = |count_swaps| {
        let config = Config {
            mode: Mode::Reference,
            rounds_exceeded: 0,
            count_swaps,
            ..Config::default()
        };
        let plan = plan(&mut TransferShedder::new(config).unwrap(), &load);
        assert_eq!(sources(&plan), ["a", "b"]);
        plan.moves.last().unwrap().from_score_after
    };
    assert!((after(true) - 74.0).abs() < 1e-4);
    assert!((after(false) - 50.0).abs() < 1e-4);
    // The safe mode swaps nothing: half of a swap alone would do harm.
    let safe = plan(&mut shedder(Mode::Safe), &load);
    assert_eq!(departure_count(&safe, "b"), 0);
}

/// A bundle that was too big to return once is not considered again, although it would fit later:
/// the 30 stay.
#[test]
fn swap_candidates_are_considered_once() {
    let mut load = cluster(&[&[62.0, 15.0], &[60.0, 30.0, 10.0]]);
    for (broker_load, usage) in load.brokers.values_mut().zip([0.0, 1.0]) {
        broker_load.smoothed = Some(Smoothed {
            usage,
            top_bundles: Some(broker_load.bundles.keys().cloned().collect()),
            ..Smoothed::default()
        });
    }
    // The report of traffic is older than that of bundles: the idle broker has room for all.
    load.brokers.values_mut().next().unwrap().traffic = Traffic::default();
    let plan = plan(&mut shedder(Mode::Reference), &load);
    let bytes: Vec<_> = plan
        .moves
        .iter()
        .map(|planned| planned.load.bytes())
        .collect();
    assert_eq!(bytes, [15e6, 60e6]);
}

/// With traffic but a load of zero, half of the difference is not a number, and no amount is more
/// than that: the reference gives all bundles but the last. The safe mode gives nothing.
#[test]
fn zero_load_with_traffic_sheds_nothing_in_safe_mode() {
    let load = reporting(&[(0.0, 0.0), (0.0, 80e6)], 10);
    let reference = plan(&mut shedder(Mode::Reference), &load);
    assert_eq!(departure_count(&reference, "b"), 9);
    let safe = plan(&mut shedder(Mode::Safe), &load);
    assert!(sources(&safe).is_empty());
}
