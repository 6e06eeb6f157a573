//! Goal: the avg strategy sheds when it should, and gives a reason when it does not. Method: small
//! clusters with decisions worked out by hand.

mod metric;

use crate::support::load::*;
use deedbook::ids::{BundleId, Namespace};
use deedbook::planner::avg::{AvgShedder, Config, Mode};
use deedbook::planner::{
    Allowed, BrokerLoad, Constraints, DenyReason, KeepReason, Measure, Move, Plan, Resource,
    Shedder, StopReason,
};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the pairs of source and destination, with their numbers of bundles.
fn routes(plan: &Plan) -> BTreeMap<(String, String), usize> {
    let mut routes = BTreeMap::new();
    for planned in &plan.moves {
        let route = (planned.from.to_string(), planned.to.to_string());
        *routes.entry(route).or_insert(0) += 1;
    }
    routes
}

/// Returns the rounds with moves, for a series of differences between two brokers.
fn shedding_rounds(mode: Mode, differences: &[f64]) -> Vec<usize> {
    let mut shedder = shedder(mode);
    let mut rounds = Vec::new();
    for (index, difference) in differences.iter().enumerate() {
        let load = cluster_with_bundles(&[("a", 20.0), ("b", 20.0 + difference)]);
        if !plan(&mut shedder, &load).moves.is_empty() {
            rounds.push(index + 1);
        }
    }
    rounds
}

/// A bundle that the partner may not have goes to another broker, after every partner has got its
/// share: first three bundles of 8 points from `b` to `d`, then as many of 9 points from `a` as
/// make both better off.
#[test]
fn bundle_barred_from_the_partner_goes_to_another_broker() {
    let mut load = cluster_with_bundles(&[("a", 90.0), ("b", 80.0), ("c", 10.0), ("d", 20.0)]);
    let own = Namespace::new("t/own").unwrap();
    let broker_load = load.brokers.get_mut(&broker("a")).unwrap();
    let bundles = std::mem::take(&mut broker_load.bundles).into_iter();
    let renamed = bundles.map(|(id, load)| (BundleId::new(own.clone(), id.range()), load));
    broker_load.bundles = renamed.collect();
    let allowed = Allowed {
        primary: [broker("a")].into(),
        secondary: [broker("d")].into(),
        primaries_min: 2,
    };
    let constraints = Constraints {
        allowed: [(own, allowed)].into(),
        ..Constraints::default()
    };
    let mut shedder = shedder(Mode::Safe);
    shedder.plan(&load, &constraints);
    let plan = shedder.plan(&load, &constraints);
    let way = |one: &Move| format!("{} to {}", one.from, one.to);
    let ways: Vec<_> = plan.moves.iter().map(way).collect();
    assert_eq!(ways, [["b to d"; 3], ["a to d"; 3]].concat());
    let last = plan.moves.last().unwrap();
    let points = [last.from_score_after, last.to_score_after].map(f64::round);
    assert_eq!(points, [63.0, 71.0]);
    let kept = &plan.brokers[&broker("a")].kept;
    let barred = DenyReason::NotAllowed;
    assert_eq!(kept.len(), 7);
    assert!(
        kept.iter()
            .any(|(_, rule)| *rule == KeepReason::NoLegalDestination { barred })
    );
    assert!(shedder.hits().is_empty());
}

/// A difference of at least the low threshold must last eight rounds in a row, one of at least the
/// high threshold two.
#[test]
fn hits_must_be_consecutive() {
    let series = |parts: &[(f64, usize)]| -> Vec<f64> {
        parts
            .iter()
            .flat_map(|&(difference, rounds)| vec![difference; rounds])
            .collect()
    };
    for mode in [Mode::Safe, Mode::Reference] {
        let sheds = |parts: &[(f64, usize)]| shedding_rounds(mode, &series(parts));
        assert_eq!(sheds(&[(30.0, 7), (14.0, 1), (30.0, 8)]), [16], "{mode:?}");
        assert_eq!(
            sheds(&[(30.0, 8)]),
            [8],
            "a difference between both thresholds: {mode:?}"
        );
        assert_eq!(
            sheds(&[(15.0, 8)]),
            [8],
            "exactly the low threshold: {mode:?}"
        );
        assert_eq!(sheds(&[(14.9, 20)]), [0usize; 0], "just below it: {mode:?}");
        assert_eq!(sheds(&[(45.0, 2)]), [2], "{mode:?}");
        assert_eq!(
            sheds(&[(41.0, 1), (39.0, 1), (41.0, 1)]),
            [0usize; 0],
            "{mode:?}"
        );
        // The round over the high threshold counts as a low hit, too: this is the eighth.
        let alternating: Vec<_> = [45.0, 30.0].repeat(4);
        assert_eq!(shedding_rounds(mode, &alternating), [8], "{mode:?}");
    }
    // In single precision, 60 of 100 minus 20 of 100 is more than 40: both modes agree.
    assert_eq!(shedding_rounds(Mode::Safe, &[40.0; 2]), [2]);
    assert_eq!(shedding_rounds(Mode::Reference, &[40.0; 2]), [2]);
}

/// The brokers have 90 and 10 points. Half of the difference moves in round 2, and then both stay
/// even.
#[test]
fn uneven_pair_is_balanced_in_two_rounds_and_stays_balanced() {
    for mode in [Mode::Safe, Mode::Reference] {
        let mut load = cluster_with_bundles(&[("a", 90.0), ("b", 10.0)]);
        let mut shedder = shedder(mode);
        assert!(plan(&mut shedder, &load).moves.is_empty());
        let second = plan(&mut shedder, &load);
        // Bundles of 9,000 msg/s each, 40,000 wanted: four fit.
        assert_eq!(second.moves.len(), 4, "{mode:?}");
        assert_eq!(stopped(&second, "a"), None);
        let last = second.moves.last().unwrap();
        assert!((last.from_score_after - 54.0).abs() < 1e-4, "{last}");
        assert!((last.to_score_after - 46.0).abs() < 1e-4, "{last}");
        carry_out(&mut load, &second, Measure::Messages);
        for _ in 0..100 {
            assert!(plan(&mut shedder, &load).moves.is_empty(), "{mode:?}");
        }
    }
}

/// Four brokers have 40 points, and two have 69 and 70. Both hot ones shed in round 8, to different
/// destinations.
#[test]
fn two_hot_brokers_shed_to_two_cool_ones() {
    let usages = [
        ("a", 40.0),
        ("b", 40.0),
        ("c", 40.0),
        ("d", 40.0),
        ("e", 69.0),
        ("f", 70.0),
    ];
    let load = cluster_with_bundles(&usages);
    for mode in [Mode::Safe, Mode::Reference] {
        let mut shedder = shedder(mode);
        for _ in 0..7 {
            assert!(plan(&mut shedder, &load).moves.is_empty());
        }
        let eighth = plan(&mut shedder, &load);
        let routes: Vec<_> = routes(&eighth).into_keys().collect();
        // Names decide ties: the first two of the four.
        let expected = [("e", "b"), ("f", "a")].map(|(a, b)| (a.to_owned(), b.to_owned()));
        assert_eq!(routes, expected, "{mode:?}");
    }
}

/// The brokers have 20, 35 and 50 points. The middle one has no partner, and the other two are 30
/// apart.
#[test]
fn median_broker_is_not_paired() {
    let load = cluster_with_bundles(&[("a", 20.0), ("b", 35.0), ("c", 50.0)]);
    for mode in [Mode::Safe, Mode::Reference] {
        let mut shedder = shedder(mode);
        for _ in 0..7 {
            let plan = plan(&mut shedder, &load);
            assert_eq!(stopped(&plan, "b"), Some(StopReason::Middle));
            assert!(!shedder.hits().contains_key(&broker("b")));
        }
        let eighth = plan(&mut shedder, &load);
        assert_eq!(
            routes(&eighth).into_keys().collect::<Vec<_>>(),
            [("c".into(), "a".into())]
        );
    }
}

/// The brokers have 20, 50 and 30 points for seven rounds, and then the last two swap. Reference
/// mode sheds from `c` in its first hot round, with the hits of its partner.
#[test]
fn hits_of_a_partner_do_not_trigger_shedding() {
    let before = cluster_with_bundles(&[("a", 20.0), ("b", 50.0), ("c", 30.0)]);
    let after = cluster_with_bundles(&[("a", 20.0), ("b", 30.0), ("c", 50.0)]);
    for (mode, rounds_after) in [(Mode::Reference, 1), (Mode::Safe, 8)] {
        let mut shedder = shedder(mode);
        for _ in 0..7 {
            assert!(plan(&mut shedder, &before).moves.is_empty());
        }
        for round in 1..=rounds_after {
            let plan = plan(&mut shedder, &after);
            assert_eq!(
                !plan.moves.is_empty(),
                round == rounds_after,
                "{mode:?} {round}"
            );
        }
    }
}

#[test]
fn hits_are_reset_when_a_broker_leaves() {
    let both = cluster_with_bundles(&[("a", 20.0), ("b", 50.0)]);
    let alone = cluster_with_bundles(&[("a", 20.0)]);
    let mut shedder = shedder(Mode::Safe);
    for _ in 0..7 {
        plan(&mut shedder, &both);
    }
    assert_eq!(
        stopped(&plan(&mut shedder, &alone), "a"),
        Some(StopReason::Middle)
    );
    assert!(shedder.hits().is_empty());
    assert!(plan(&mut shedder, &both).moves.is_empty());
}

/// In the reference, a broker that left keeps its hits, unless a round without large differences
/// came between. In the safe mode it always starts again.
#[test]
fn reference_mode_keeps_hits_of_departed_brokers() {
    let both = cluster_with_bundles(&[("a", 20.0), ("b", 50.0)]);
    let others = cluster_with_bundles(&[("a", 20.0), ("c", 50.0)]);
    let quiet = cluster_with_bundles(&[("a", 20.0), ("c", 20.0)]);
    for mode in [Mode::Reference, Mode::Safe] {
        for (between, kept) in [(&others, true), (&quiet, false)] {
            let mut shedder = shedder(mode);
            for _ in 0..6 {
                assert!(plan(&mut shedder, &both).moves.is_empty());
            }
            plan(&mut shedder, between);
            let sheds = [(); 2].map(|()| !plan(&mut shedder, &both).moves.is_empty());
            let goes_on = kept && mode == Mode::Reference;
            assert_eq!(sheds, [goes_on, false], "{mode:?}");
        }
    }
}

/// One broker at 90 and nine around 30 that change places in every round; then five around 60
/// against five around 30. Partners change all the time, and that must not delay the moves.
#[test]
fn changing_partners_do_not_delay_moves() {
    for (hot, hot_points) in [(1, 60.0), (5, 60.0)] {
        let mut shedder = shedder(Mode::Safe);
        let mut first = None;
        for round in 1u32..=8 {
            // Noise of up to two points without repetition: multiples of an irrational number.
            let noise = |i: u32| (f64::from(i * 31 + round * 7) * 0.618_033_988_75).fract() * 4.0;
            let names: Vec<_> = (0..10).map(|i| format!("b{i}")).collect();
            let points = |i: u32| if i < hot { hot_points } else { 30.0 } - 2.0 + noise(i);
            let usages: Vec<_> = names
                .iter()
                .zip(0..)
                .map(|(name, i)| (name.as_str(), points(i)))
                .collect();
            let plan = plan(&mut shedder, &cluster_with_bundles(&usages));
            if !plan.moves.is_empty() {
                first.get_or_insert(round);
            }
        }
        assert_eq!(first, Some(8), "{hot} hot brokers");
    }
}

/// Nine idle brokers, and one with a single bundle of 10 MB/s: moving it would only move the
/// problem.
#[test]
fn single_large_bundle_stays() {
    for ratio in [0.5, 1.0] {
        let mut load = cluster(&[]);
        for index in 0..10 {
            let busy = index == 0;
            let mut broker_load = BrokerLoad {
                bandwidth_in: Some(Resource::new(if busy { 5.0 } else { 0.0 }, 10.0)),
                traffic: bytes(if busy { 1e7 } else { 0.0 }),
                ..BrokerLoad::default()
            };
            for i in 0..10 {
                let rate = if busy && i == 0 { 1e7 } else { 0.0 };
                broker_load
                    .bundles
                    .insert(bundle(index * 10 + i), bundle_load(bytes(rate)));
            }
            load.brokers
                .insert(broker(&format!("b{index}")), broker_load);
        }
        let config = Config {
            unload_ratio_max: ratio,
            ..Config::default()
        };
        let mut shedder = AvgShedder::new(config).unwrap();
        for _ in 0..20 {
            assert!(plan(&mut shedder, &load).moves.is_empty());
        }
        let last = plan(&mut shedder, &load);
        let reason = stopped(&last, "b0").unwrap();
        let fits = ratio == 1.0;
        assert_eq!(
            matches!(reason, StopReason::WouldNotGain { .. }),
            fits,
            "{reason}"
        );
        assert_eq!(
            matches!(reason, StopReason::NoBundleFits { .. }),
            !fits,
            "{reason}"
        );
        let kept = &last.brokers[&broker("b0")].kept;
        assert_eq!(kept.len(), 10);
        assert_eq!(
            kept.iter()
                .filter(|(_, kept)| *kept == KeepReason::Idle)
                .count(),
            9
        );
    }
}

/// If the whole difference may move, the reference moves a single bundle back and forth; the safe
/// mode does not.
#[test]
fn single_bundle_does_not_oscillate() {
    let mut load = cluster(&[("a", 60.0), ("b", 0.0)]);
    let hot = load.brokers.get_mut(&broker("a")).unwrap();
    hot.bundles
        .insert(bundle(0), bundle_load(messages(60_000.0)));
    for (mode, moves) in [(Mode::Reference, 1), (Mode::Safe, 0)] {
        let config = Config {
            mode,
            unload_ratio_max: 1.0,
            ..Config::default()
        };
        let mut shedder = AvgShedder::new(config).unwrap();
        plan(&mut shedder, &load);
        assert_eq!(plan(&mut shedder, &load).moves.len(), moves, "{mode:?}");
    }
}

/// Two brokers 600 msg/s apart: the minimum blocks each round, and the plan says so.
#[test]
fn plan_names_the_blocking_rule() {
    let mut load = cluster(&[("a", 70.0), ("b", 20.0)]);
    load.brokers.get_mut(&broker("a")).unwrap().traffic = messages(1000.0);
    load.brokers.get_mut(&broker("b")).unwrap().traffic = messages(400.0);
    let mut shedder = shedder(Mode::Safe);
    let first = stopped(&plan(&mut shedder, &load), "a")
        .unwrap()
        .to_string();
    assert!(
        first.contains("1 of 8 over the low threshold, 1 of 2"),
        "{first}"
    );
    for _ in 0..10 {
        let plan = plan(&mut shedder, &load);
        let reason = stopped(&plan, "a").unwrap().to_string();
        assert!(
            reason.contains("wanted 300.0 msg/s, below the minimum of 1000"),
            "{reason}"
        );
        let reason = stopped(&plan, "b").unwrap().to_string();
        assert!(reason.contains("a is the hotter"), "{reason}");
    }
}

#[test]
fn broker_with_an_invalid_report_is_excluded() {
    let mut load = cluster_with_bundles(&[("a", 90.0), ("b", 10.0), ("c", 0.0)]);
    let lost = load.brokers.get_mut(&broker("c")).unwrap();
    lost.cpu = Some(Resource::new(f64::NAN, 100.0));
    let mut shedder = shedder(Mode::Safe);
    plan(&mut shedder, &load);
    let second = plan(&mut shedder, &load);
    assert_eq!(stopped(&second, "c"), Some(StopReason::NoData));
    assert_eq!(
        routes(&second).into_keys().collect::<Vec<_>>(),
        [("a".into(), "b".into())]
    );
}

/// A plan moves no bundle that must stay, and gives the reason for each.
#[test]
fn kept_bundles_have_a_reason() {
    let mut load = cluster_with_bundles(&[("a", 90.0), ("b", 10.0), ("c", 0.0)]);
    load.recently_moved.insert(bundle(0));
    let hot = load.brokers.get_mut(&broker("a")).unwrap();
    hot.bundles.insert(bundle(1), None);
    hot.bundles
        .insert(bundle(2), bundle_load(messages(f64::NAN)));
    let constraints = Constraints {
        drained: BTreeSet::from([broker("c")]),
        pinned: BTreeSet::from([bundle(3)]),
        ..Constraints::default()
    };
    let mut shedder = shedder(Mode::Safe);
    shedder.plan(&load, &constraints);
    let plan = shedder.plan(&load, &constraints);
    let kept: BTreeMap<_, _> = plan.brokers[&broker("a")].kept.iter().cloned().collect();
    assert_eq!(kept[&bundle(0)], KeepReason::RecentlyMoved);
    assert_eq!(kept[&bundle(1)], KeepReason::NoData);
    assert_eq!(kept[&bundle(2)], KeepReason::UnsoundTraffic);
    assert_eq!(kept[&bundle(3)], KeepReason::Pinned);
    assert_eq!(stopped(&plan, "c"), Some(StopReason::Drained));
    assert_eq!(plan.moves.len(), 4);
    assert!(plan.moves.iter().all(|planned| planned.to == broker("b")));
}

/// Two brokers list the same bundle, so its owner is unknown: it moves at most once, and not to a
/// broker that lists it already.
#[test]
fn bundle_listed_by_two_brokers_moves_at_most_once() {
    for mode in [Mode::Safe, Mode::Reference] {
        let mut load = cluster_with_bundles(&[("a", 90.0), ("b", 88.0), ("c", 10.0), ("d", 12.0)]);
        let shared: Vec<_> = load.brokers[&broker("a")]
            .bundles
            .clone()
            .into_iter()
            .collect();
        load.brokers
            .get_mut(&broker("b"))
            .unwrap()
            .bundles
            .extend(shared.clone());
        load.brokers
            .get_mut(&broker("c"))
            .unwrap()
            .bundles
            .extend(shared.into_iter().take(1));
        let mut shedder = shedder(mode);
        plan(&mut shedder, &load);
        let second = plan(&mut shedder, &load);
        let moved: BTreeSet<_> = second.moves.iter().map(|planned| &planned.bundle).collect();
        assert_eq!(moved.len(), second.moves.len(), "{mode:?}");
        assert!(second.moves.len() > 4, "{mode:?}");
        assert!(
            second
                .moves
                .iter()
                .all(|m| m.to != broker("c") || m.bundle != bundle(0))
        );
    }
}

/// A destination gets no more bundles until its report shows the first ones.
#[test]
fn destination_gets_no_more_bundles_before_its_next_report() {
    let config = Config {
        high_hits: 1,
        ..Config::default()
    };
    let mut shedder = AvgShedder::new(config).unwrap();
    let load = cluster_with_bundles(&[("a", 90.0), ("b", 30.0), ("c", 10.0)]);
    let first = plan(&mut shedder, &load);
    assert_eq!(
        routes(&first).into_keys().collect::<Vec<_>>(),
        [("a".into(), "c".into())]
    );
    // `b` is hot as well by this time, and the reports of the other two are old.
    let mut later = load.clone();
    later.brokers.get_mut(&broker("b")).unwrap().cpu = Some(Resource::new(90.0, 100.0));
    for _ in 0..3 {
        let plan = plan(&mut shedder, &later);
        assert!(plan.moves.is_empty());
        assert_eq!(stopped(&plan, "c"), Some(StopReason::Unsettled));
    }
    // The reports never showed the move: it counts as lost.
    assert!(!plan(&mut shedder, &later).moves.is_empty());
}

#[test]
fn huge_values_cause_no_moves() {
    let mut load = cluster_with_bundles(&[("a", 90.0), ("b", 10.0)]);
    for (usage, limit) in [
        (1e300, 1.0),
        (1e300, 1e300),
        (1e-300, 1e-300),
        (1e200, 1e-100),
    ] {
        load.brokers.get_mut(&broker("a")).unwrap().cpu = Some(Resource::new(usage, limit));
        let mut shedder = shedder(Mode::Safe);
        for _ in 0..10 {
            for planned in plan(&mut shedder, &load).moves {
                assert!(planned.from_score_after.is_finite(), "{planned}");
                assert!(planned.to_score_after.is_finite(), "{planned}");
            }
        }
    }
}
