//! Threshold shedding: the effects of history, averages and the lower boundary.

use super::BOTH;
use crate::support::load::broker;
use crate::support::shedding::{
    apply_plan_to, cluster, departure_count, plan, rule, sources, verdict_of,
};
use deedbook::planner::threshold::{Config, ThresholdShedder};
use deedbook::planner::{ClusterLoad, Mode, Resource};

/// The rounding error of single precision, in points.
const POINTS: f64 = 1e-5;

fn config(mode: Mode) -> Config {
    Config {
        mode,
        throughput_min: 0.0,
        ..Config::default()
    }
}

fn shedder(config: Config) -> ThresholdShedder {
    ThresholdShedder::new(config).unwrap()
}

/// The brokers have 90 and 10 points, and 50 each from the second round on. The score remembers the
/// 90, so reference mode sheds for ten more rounds. Safe mode sheds nothing, and says that only the
/// history is too high.
#[test]
fn history_causes_shedding_after_balance_in_reference_mode() {
    let uneven = cluster(&[&[10.0; 9], &[10.0]]);
    let even = cluster(&[&[10.0; 5], &[10.0; 5]]);
    for mode in BOTH {
        let mut shedder = shedder(config(mode));
        assert_eq!(sources(&plan(&mut shedder, &uneven)), ["a"], "{mode:?}");
        let mut expected = 90.0;
        for round in 2..=11 {
            let plan = plan(&mut shedder, &even);
            expected = expected * 0.9 + 5.0;
            let smoothed = verdict_of(&plan, "a").smoothed.unwrap();
            assert!(
                (smoothed - expected).abs() < POINTS,
                "{mode:?}, round {round}"
            );
            let reason = match mode {
                Mode::Reference => "gives",
                Mode::Safe if round <= 4 => "unsettled",
                Mode::Safe => "history_only",
            };
            assert_eq!(rule(&plan, "a"), reason, "{mode:?}, round {round}");
        }
        // The smoothed score of `a` was 63.95 and keeps falling; the reason names the history.
        let last = plan(&mut shedder, &even);
        let words = match mode {
            Mode::Reference => verdict_of(&last, "a")
                .triggered
                .as_ref()
                .unwrap()
                .to_string(),
            Mode::Safe => verdict_of(&last, "a").stopped.as_ref().unwrap().to_string(),
        };
        assert!(words.contains("its history"), "{words}");
        assert!(
            words.contains("62.6 points") && words.contains("50.0"),
            "{words}"
        );
    }
}

/// A leader without history uses the current load, and acts in its first round.
#[test]
fn new_leader_starts_with_the_current_load() {
    let load = cluster(&[&[10.0; 9], &[10.0; 9], &[]]);
    for mode in BOTH {
        let plan = plan(&mut shedder(config(mode)), &load);
        assert!((verdict_of(&plan, "a").smoothed.unwrap() - 90.0).abs() < POINTS);
        assert_eq!(sources(&plan), ["a", "b"], "{mode:?}");
    }
}

/// Ten brokers of 80 points and a new one; each has `tens` bundles of 10 MB/s.
fn ten_and_an_idle_one(tens: usize) -> ClusterLoad {
    let bundles = vec![10.0; tens];
    let mut brokers = vec![bundles.as_slice(); 10];
    brokers.push(&[]);
    let mut load = cluster(&brokers);
    for broker_load in load.brokers.values_mut() {
        let cpu = broker_load.cpu.as_mut().unwrap();
        *cpu = Resource::new(if cpu.usage > 0.0 { 80.0 } else { 0.0 }, 100.0);
    }
    load
}

/// Ten brokers of 80 points and one of none: 80 is less than 10 above the average of 72.7. With the
/// lower boundary one of the busy brokers gives, unless that is too little.
#[test]
fn idle_broker_is_filled_only_with_the_lower_boundary() {
    for mode in BOTH {
        let lower_boundary = |lower_boundary, throughput_min| Config {
            lower_boundary,
            throughput_min,
            ..config(mode)
        };
        let minimum = Config::default().throughput_min;
        let load = ten_and_an_idle_one(30);
        let without = plan(&mut shedder(lower_boundary(false, minimum)), &load);
        assert!(sources(&without).is_empty(), "{mode:?}");
        let with = plan(&mut shedder(lower_boundary(true, minimum)), &load);
        assert_eq!(sources(&with), ["a"], "{mode:?}");
        // A twentieth of 300 MB/s is 15: two bundles. The safe mode converts the same 5 points to a
        // sixteenth, 18.75: two bundles as well.
        assert_eq!(departure_count(&with, "a"), 2, "{mode:?}");
        // A twentieth of 100 MB/s is below the minimum of 10 MiB/s, and the plan says so.
        let load = ten_and_an_idle_one(10);
        let little = plan(&mut shedder(lower_boundary(true, minimum)), &load);
        assert!(sources(&little).is_empty(), "{mode:?}");
        assert_eq!(rule(&little, "a"), "too_little", "{mode:?}");
    }
}

/// Brokers with a single bundle are skipped.
#[test]
fn brokers_with_one_bundle_are_skipped() {
    let mut brokers: Vec<&[f64]> = vec![&[80.0]; 10];
    brokers[3] = &[4.0; 20];
    brokers.push(&[]);
    for mode in BOTH {
        let lower_boundary = Config {
            lower_boundary: true,
            ..config(mode)
        };
        let plan = plan(&mut shedder(lower_boundary), &cluster(&brokers));
        assert_eq!(sources(&plan), ["d"], "{mode:?}");
    }
}

/// 10 and 0 points: the average minus the threshold is below zero, so no broker is below it. Both
/// modes agree: near zero a move gains nothing.
#[test]
fn negative_lower_boundary_moves_nothing() {
    for mode in BOTH {
        let lower_boundary = Config {
            lower_boundary: true,
            ..config(mode)
        };
        let plan = plan(&mut shedder(lower_boundary), &cluster(&[&[5.0, 5.0], &[]]));
        assert!(sources(&plan).is_empty(), "{mode:?}");
        assert_eq!(rule(&plan, "a"), "near_average", "{mode:?}");
    }
}

/// The brokers have 60, 20 and 10 points, so the first is 30 above the average. To get 5 below the
/// threshold, reference mode sheds 25 % of the bytes: three of ten bundles, which leaves 42 points.
/// Safe mode sheds 25 of 60 points: five of ten bundles, which leaves 30.
#[test]
fn excess_points_convert_to_a_share_of_bytes() {
    let load = cluster(&[&[6.0; 10], &[20.0], &[10.0]]);
    for (mode, bundles, wanted) in [(Mode::Reference, 3, 15e6), (Mode::Safe, 5, 30e6)] {
        let plan = plan(&mut shedder(config(mode)), &load);
        assert_eq!(departure_count(&plan, "a"), bundles, "{mode:?}");
        let amount = verdict_of(&plan, "a").amount.unwrap();
        assert!(
            (amount.wanted - wanted).abs() < 10.0,
            "{mode:?}: {amount:?}"
        );
    }
}

/// A load exactly at the threshold counts as above it.
#[test]
fn load_at_the_threshold_triggers_shedding() {
    // Numbers that single precision keeps exactly: 75, 50 and 25.
    let at = cluster(&[&[25.0; 3], &[25.0; 2], &[25.0]]);
    for mode in BOTH {
        for (threshold_points, gives) in [(25.0, true), (25.001, false)] {
            let config = Config {
                threshold_points,
                ..config(mode)
            };
            let plan = plan(&mut shedder(config), &at);
            let triggered = verdict_of(&plan, "a").triggered.is_some();
            assert_eq!(triggered, gives, "{mode:?}, {threshold_points}");
        }
    }
}

/// A broker that leaves and comes back has no history.
#[test]
fn history_is_dropped_when_a_broker_leaves() {
    let all = cluster(&[&[1.0; 50], &[1.0; 50], &[1.0; 90]]);
    let without = cluster(&[&[1.0; 50], &[1.0; 50]]);
    let back = cluster(&[&[1.0; 50], &[1.0; 50], &[1.0; 5]]);
    for mode in BOTH {
        let mut shedder = shedder(config(mode));
        plan(&mut shedder, &all);
        plan(&mut shedder, &without);
        assert_eq!(shedder.usage().len(), 2, "{mode:?}");
        let plan = plan(&mut shedder, &back);
        let smoothed = verdict_of(&plan, "c").smoothed.unwrap();
        assert!((smoothed - 5.0).abs() < POINTS, "{mode:?}: {smoothed}");
    }
}

/// The second pass, for the lower boundary, records the same report again.
#[test]
fn lower_boundary_pass_counts_a_report_twice() {
    for (mode, expected) in [(Mode::Reference, 80.0 * 0.81), (Mode::Safe, 80.0 * 0.9)] {
        let lower_boundary = Config {
            lower_boundary: true,
            ..config(mode)
        };
        let mut shedder = shedder(lower_boundary);
        plan(&mut shedder, &cluster(&[&[1.0; 80], &[1.0; 80]]));
        let plan = plan(&mut shedder, &cluster(&[&[], &[]]));
        let smoothed = verdict_of(&plan, "a").smoothed.unwrap();
        assert!((smoothed - expected).abs() < POINTS, "{mode:?}: {smoothed}");
    }
}

/// The idle broker and the one that gives to it change places at most once.
#[test]
fn idle_broker_does_not_become_the_hot_one() {
    let mut load = cluster(&[&[1.0; 80], &[1.0; 80], &[1.0; 80], &[]]);
    let lower_boundary = Config {
        lower_boundary: true,
        ..config(Mode::Safe)
    };
    let mut shedder = shedder(lower_boundary);
    for _ in 0..50 {
        let plan = plan(&mut shedder, &load);
        assert_eq!(departure_count(&plan, "d"), 0);
        apply_plan_to(&mut load, &plan, "d");
    }
    let filled = load.brokers[&broker("d")].bundles.len();
    assert!((45..=60).contains(&filled), "{filled}");
}
