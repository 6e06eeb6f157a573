//! Goal: the safe modes do not have the faults that operators have reported for the strategies of
//! Apache Pulsar, and a plan without moves says why. Method: the reported clusters, with numbers
//! worked out by hand.

use crate::support::load::{broker, carry_out, messages};
use crate::support::shedding::{cluster, plan, rule, until_quiet, verdict_of, with_traffic};
use deedbook::planner::overload::{self, OverloadShedder};
use deedbook::planner::threshold::{self, ThresholdShedder};
use deedbook::planner::transfer::{self, TransferShedder};
use deedbook::planner::uniform::{self, UniformShedder};
use deedbook::planner::{Measure, Resource, Traffic};
use std::collections::BTreeSet;
use std::time::Duration;

/// History alone moves nothing; the reason changes once the broker is near the average again.
#[test]
fn history_alone_sheds_nothing_and_is_named_as_the_reason() {
    let mut load = cluster(&[&[10.0; 9], &[10.0]]);
    let mut shedder = ThresholdShedder::new(threshold::Config::default()).unwrap();
    // 40 above the average: 35 must leave to get 5 below the threshold of 10, which takes four
    // bundles.
    let first = plan(&mut shedder, &load);
    assert_eq!(first.moves.len(), 4);
    carry_out(&mut load, &first, Measure::Bytes);
    // After that both have a load of 50, and history counts for nine tenths.
    let mut expected = 90.0;
    for round in 2..=22 {
        let plan = plan(&mut shedder, &load);
        expected = expected * 0.9 + 5.0;
        let smoothed = verdict_of(&plan, "a").smoothed.unwrap();
        assert!((smoothed - expected).abs() < 1e-9, "{round}: {smoothed}");
        assert!(plan.moves.is_empty(), "{round}");
        let far = expected >= 60.0;
        let reason = if far { "history_only" } else { "near_average" };
        assert_eq!(rule(&plan, "a"), reason, "{round}: {smoothed}");
    }
}

/// A new leader sheds from a hot broker in its first round.
#[test]
fn new_leader_uses_the_current_load() {
    // As after a rolling upgrade: two brokers are hot, the last one is empty, and the leader is
    // new.
    let load = cluster(&[&[10.0; 9], &[10.0; 9], &[]]);
    let mut shedder = ThresholdShedder::new(threshold::Config::default()).unwrap();
    let plan = plan(&mut shedder, &load);
    assert!(!plan.moves.is_empty());
    assert!(plan.moves.iter().all(|planned| planned.to == broker("c")));
}

/// The most loaded broker sheds if another one is far below the average, but not if that is below
/// zero.
#[test]
fn idle_broker_is_filled_with_the_lower_boundary() {
    // Ten brokers of eighty points and one of none: no broker is 10 above the average of 72.7.
    let busy: &[f64] = &[4.0; 20];
    let load = cluster(&[
        busy,
        busy,
        busy,
        busy,
        busy,
        busy,
        busy,
        busy,
        busy,
        busy,
        &[],
    ]);
    let config = |lower_boundary| threshold::Config {
        lower_boundary,
        throughput_min: 0.0,
        ..threshold::Config::default()
    };
    let mut without = ThresholdShedder::new(config(false)).unwrap();
    assert!(plan(&mut without, &load).moves.is_empty());
    // Half a threshold is 5 points, which takes two bundles; 7.3 are above the average.
    let mut with = ThresholdShedder::new(config(true)).unwrap();
    let first = plan(&mut with, &load);
    assert_eq!(first.moves.len(), 1);
    assert_eq!(rule(&first, "a"), "gives");
    let amount = verdict_of(&first, "a").amount.unwrap();
    assert!((amount.wanted - 80.0e6 / 11.0).abs() < 1.0, "{amount:?}");
    // With smaller bundles, the idle broker is filled up to the lower boundary.
    let busy: &[f64] = &[1.0; 80];
    let mut load = cluster(&[
        busy,
        busy,
        busy,
        busy,
        busy,
        busy,
        busy,
        busy,
        busy,
        busy,
        &[],
    ]);
    let mut shedder = ThresholdShedder::new(config(true)).unwrap();
    let plans = until_quiet(&mut shedder, &mut load);
    let idle = load.brokers[&broker("k")].bundles.len();
    assert!(idle >= 62, "{idle} points after {} rounds", plans.len());
    // Near zero there is no lower boundary: 5 - 10 is below zero.
    let mut shedder = ThresholdShedder::new(config(true)).unwrap();
    let plan = plan(&mut shedder, &cluster(&[&[5.0, 5.0], &[]]));
    assert_eq!(rule(&plan, "a"), "near_average");
}

/// The reason gives the wanted amount and the minimum.
#[test]
fn reason_gives_the_amount_and_the_minimum() {
    // 40 of 90 points are above the average, 35 of them are wanted: of 90 MB/s that is 35 MB/s.
    let load = cluster(&[&[10.0; 9], &[10.0]]);
    let config = threshold::Config {
        throughput_min: 36e6,
        ..threshold::Config::default()
    };
    let plan = plan(&mut ThresholdShedder::new(config).unwrap(), &load);
    let reason = verdict_of(&plan, "a").stopped.as_ref().unwrap().to_string();
    assert_eq!(
        reason,
        "wanted 35000000.0 B/s, below the minimum of 36000000"
    );
}

#[test]
fn brokers_do_not_shed_if_none_has_capacity() {
    // Ninety points and more on all brokers: each move would overload another one.
    let load = cluster(&[&[1.0; 95], &[1.0; 91], &[1.0; 90]]);
    let mut shedder = OverloadShedder::new(overload::Config::default()).unwrap();
    let plan = plan(&mut shedder, &load);
    assert!(plan.moves.is_empty());
    // The average is 92: three points may leave the first broker, and no other would stay below 85.
    assert_eq!(rule(&plan, "a"), "no_room");
    assert_eq!(rule(&plan, "b"), "no_bundle_fits");
}

#[test]
fn shedding_starts_exactly_at_the_limit() {
    for (points, gives) in [(85.0, true), (84.999_999, false)] {
        let load = cluster(&[&[5.0, points - 5.0], &[]]);
        let mut shedder = OverloadShedder::new(overload::Config::default()).unwrap();
        let plan = plan(&mut shedder, &load);
        assert_eq!(rule(&plan, "a") == "gives", gives, "{points}");
    }
}

#[test]
fn single_bundle_moves_only_if_that_is_a_gain() {
    for (limit, gives) in [(100.0, false), (400.0, true)] {
        let mut load = cluster(&[&[90.0], &[]]);
        let idle = load.brokers.get_mut(&broker("b")).unwrap();
        idle.cpu = Some(Resource::new(0.0, limit));
        let config = transfer::Config {
            rounds_exceeded: 0,
            ..transfer::Config::default()
        };
        let mut shedder = TransferShedder::new(config).unwrap();
        assert!(
            plan(&mut shedder, &load).moves.is_empty(),
            "half of it is wanted"
        );
        let config = uniform::Config {
            unload_ratio_max: 1.0,
            ..uniform::Config::default()
        };
        let mut shedder = UniformShedder::new(config).unwrap();
        let plan = plan(&mut shedder, &load);
        assert_eq!(plan.moves.len(), usize::from(gives), "limit {limit}");
    }
}

/// Each measure has its own busiest and idlest broker.
#[test]
fn busiest_broker_is_determined_per_measure() {
    // Messages and MB per second. By messages the third broker is the busiest and the fourth the
    // idlest; by bytes the fourth and the fifth.
    let five = [
        (50.0, 50.0),
        (60.0, 60.0),
        (70.0, 70.0),
        (10.0, 80.0),
        (20.0, 10.0),
    ];
    let load = with_traffic(five.iter().map(|(thousands, megabytes)| {
        let one = Traffic {
            throughput_out: megabytes * 1e5,
            ..messages(thousands * 100.0)
        };
        std::iter::repeat_n(one, 10)
    }));
    for (messages_percent, busiest, measure, wanted) in [
        (50.0, "c", Measure::Messages, 12_000.0),
        (0.0, "d", Measure::Bytes, 14_000_000.0),
    ] {
        let config = uniform::Config {
            messages_percent,
            unload_ratio_max: 0.2,
            ..uniform::Config::default()
        };
        let plan = plan(&mut UniformShedder::new(config).unwrap(), &load);
        let verdict = verdict_of(&plan, busiest);
        assert_eq!(verdict.triggered.as_ref().unwrap().rule(), "busiest");
        let amount = verdict.amount.unwrap();
        assert_eq!(amount.measure, measure);
        assert!((amount.wanted - wanted).abs() < 1e-6, "{amount:?}");
        for other in plan.brokers.values().filter(|other| *other != verdict) {
            assert_eq!(other.stopped.as_ref().unwrap().rule(), "not_the_busiest");
        }
    }
}

/// Only messages decide.
#[test]
fn disabled_measure_is_ignored() {
    let three = [(10.0, 20.0), (30.0, 10.0), (10.0, 40.0)];
    let load = with_traffic(three.iter().map(|(thousands, megabytes)| {
        let one = Traffic {
            throughput_out: megabytes * 1e5,
            ..messages(thousands * 100.0)
        };
        std::iter::repeat_n(one, 10)
    }));
    let config = uniform::Config {
        bytes_factor: 0.0,
        ..uniform::Config::default()
    };
    let plan = plan(&mut UniformShedder::new(config).unwrap(), &load);
    assert!(verdict_of(&plan, "b").triggered.is_some());
    assert!(plan.moves.iter().all(|planned| planned.from == broker("b")));
}

/// A share of the difference moves, never less than the minimum, and never an idle bundle.
#[test]
fn idle_bundles_and_small_amounts_stay() {
    // A fifth of 500 MB/s; a fifth of 1 MB/s is less than the minimum.
    let load = cluster(&[&[5.0; 100], &[]]);
    let config = || uniform::Config {
        unload_ratio_max: 0.2,
        ..uniform::Config::default()
    };
    let first = plan(&mut UniformShedder::new(config()).unwrap(), &load);
    let moved: f64 = first.moves.iter().map(|planned| planned.load.bytes()).sum();
    assert!((95e6..=100e6).contains(&moved), "{moved}");
    let load = cluster(&[&[0.5, 0.5], &[]]);
    let second = plan(&mut UniformShedder::new(config()).unwrap(), &load);
    assert_eq!(rule(&second, "a"), "too_little");
    // The only bundle with traffic would just move the load; the others have none.
    let load = cluster(&[&[15.0, 0.0, 0.0, 0.0, 0.0], &[]]);
    let config = uniform::Config {
        unload_ratio_max: 1.0,
        ..config()
    };
    let third = plan(&mut UniformShedder::new(config).unwrap(), &load);
    assert!(third.moves.is_empty());
    let idle = verdict_of(&third, "a")
        .kept
        .iter()
        .filter(|(_, kept)| kept.rule() == "idle");
    assert_eq!(idle.count(), 4);
}

/// Bundles go to the idlest broker by bytes, each one once, until both are even.
#[test]
fn bundles_shed_by_bytes_are_placed_by_bytes() {
    // Few large messages on one broker, many small ones on the other.
    let three = [(100.0, 100.0), (10_000.0, 10.0), (50.0, 40.0)];
    let mut load = with_traffic(three.iter().map(|(rate, megabytes)| {
        let one = Traffic {
            throughput_out: megabytes * 5e4,
            ..messages(rate / 20.0)
        };
        std::iter::repeat_n(one, 20)
    }));
    let config = uniform::Config {
        messages_percent: 0.0,
        bytes_factor: 1.1,
        throughput_min: 0.0,
        unload_ratio_max: 0.5,
        ..uniform::Config::default()
    };
    let mut shedder = UniformShedder::new(config).unwrap();
    let plans = until_quiet(&mut shedder, &mut load);
    // Up to 40 MB/s it is the idlest by bytes, whatever its messages.
    let first = plans[0].moves.iter().take(6);
    assert!(first.clone().all(|planned| planned.to == broker("b")));
    let mut moved = BTreeSet::new();
    for one in plans.iter().flat_map(|plan| &plan.moves) {
        assert!(moved.insert(one.bundle.clone()), "{one} again");
    }
    let bytes = load
        .brokers
        .values()
        .map(|broker_load| broker_load.traffic.bytes());
    let (least, most) = bytes.fold((f64::MAX, 0.0_f64), |(least, most), bytes| {
        (least.min(bytes), most.max(bytes))
    });
    assert!(most / least <= 1.25, "{most} to {least}");
}

#[test]
fn transfer_strategy_waits_and_ignores_unusable_reports() {
    let mut load = cluster(&[&[10.0; 9], &[10.0], &[10.0], &[10.0; 8]]);
    let mut shedder = TransferShedder::new(transfer::Config::default()).unwrap();
    for round in 1..=3 {
        let plan = plan(&mut shedder, &load);
        assert_eq!(rule(&plan, "a"), "not_uneven_for_long", "{round}");
    }
    assert!(!plan(&mut shedder, &load).moves.is_empty());
    let mut report = |name: &str, age, since| {
        let reported = load.brokers.get_mut(&broker(name)).unwrap();
        reported.age = Duration::from_secs(age);
        reported.since_unload = since;
    };
    report("a", 0, Some(Duration::from_secs(179)));
    report("b", 1801, None);
    let config = transfer::Config {
        rounds_exceeded: 0,
        ..transfer::Config::default()
    };
    let plan = plan(&mut TransferShedder::new(config).unwrap(), &load);
    assert_eq!(
        (rule(&plan, "a"), rule(&plan, "b")),
        ("cool_down", "old_report")
    );
    assert!(
        plan.moves
            .iter()
            .all(|planned| planned.from == broker("d") && planned.to == broker("c"))
    );
    assert!(!plan.moves.is_empty());
}
