//! Which bundles move: big ones, single ones, disputed ones, and those that no other broker may
//! have.

use super::BOTH;
use crate::support::load::{broker, bundle, bundle_load, bytes};
use crate::support::shedding::{
    apply_plan_to, cluster, departure_count, plan, rule, sources, verdict_of,
};
use deedbook::ids::{BundleId, Namespace};
use deedbook::planner::avg::{self, AvgShedder};
use deedbook::planner::overload::{Config, OverloadShedder};
use deedbook::planner::{
    Allowed, ClusterLoad, Constraints, Mode, Plan, Settings, Shedder as _, Smoothed, Strategy,
};
use std::collections::{BTreeMap, BTreeSet};

fn overload(mode: Mode) -> OverloadShedder {
    OverloadShedder::new(Config {
        mode,
        ..Config::default()
    })
    .unwrap()
}

/// The strategies of Apache Pulsar, with settings that act on one broker of 90 points in their
/// first round.
fn all(mode: Mode) -> Vec<Settings> {
    let mut all = Vec::new();
    for strategy in Strategy::ALL {
        let mut settings = strategy.settings(mode);
        match &mut settings {
            Settings::Avg(config) => (config.high_hits, config.low_hits) = (1, 1),
            Settings::Transfer(config) => config.rounds_exceeded = 0,
            Settings::Global(_) => continue,
            _ => {}
        }
        all.push(settings);
    }
    all
}

/// Adds the reports that the transfer strategy needs.
fn reported(mut load: ClusterLoad) -> ClusterLoad {
    for broker_load in load.brokers.values_mut() {
        broker_load.smoothed = Some(Smoothed {
            usage: broker_load.cpu.unwrap().usage / 100.0,
            throughput: broker_load.traffic.bytes(),
            top_bundles: Some(broker_load.bundles.keys().cloned().collect()),
        });
    }
    load
}

fn kept(plan: &Plan, name: &str, bundle: &BundleId) -> Option<&'static str> {
    let kept = verdict_of(plan, name).kept.iter();
    let mut kept = kept.filter(|(one, _)| one == bundle);
    kept.next().map(|(_, why)| why.rule())
}

/// A bundle that only its owner may have is not unloaded, because it would come back: no strategy
/// does that in either mode, and each says why.
#[test]
fn bundle_without_an_allowed_destination_is_not_unloaded() {
    let load = reported(cluster(&[&[10.0; 9], &[10.0], &[]]));
    let namespace = Namespace::new("t/n").unwrap();
    let only = |name: &str| Allowed {
        primary: BTreeSet::from([broker(name)]),
        ..Allowed::default()
    };
    let constraints = Constraints {
        allowed: BTreeMap::from([(namespace, only("a"))]),
        ..Constraints::default()
    };
    for mode in BOTH {
        for settings in all(mode) {
            let strategy = settings.strategy();
            let again = settings.clone();
            let free = settings
                .build()
                .unwrap()
                .plan(&load, &Constraints::default());
            assert_eq!(sources(&free), ["a"], "{strategy}, {mode:?}");
            let bound = again.build().unwrap().plan(&load, &constraints);
            assert!(sources(&bound).is_empty(), "{strategy}, {mode:?}");
            assert_ne!(rule(&bound, "a"), "gives", "{strategy}, {mode:?}");
        }
    }
}

/// While there are too few primaries, the secondary may have the bundle, and no other broker.
#[test]
fn isolation_restricts_the_destination() {
    let load = reported(cluster(&[&[10.0; 9], &[10.0; 5], &[]]));
    let allowed = Allowed {
        primary: BTreeSet::from([broker("a")]),
        secondary: BTreeSet::from([broker("b")]),
        primaries_min: 2,
    };
    let constraints = Constraints {
        allowed: BTreeMap::from([(Namespace::new("t/n").unwrap(), allowed)]),
        ..Constraints::default()
    };
    for settings in all(Mode::Safe) {
        let strategy = settings.strategy();
        let plan = settings.build().unwrap().plan(&load, &constraints);
        let to_others = plan
            .moves
            .iter()
            .filter(|planned| planned.to != broker("b"));
        assert_eq!(to_others.count(), 0, "{strategy}");
    }
    let mut shedder = overload(Mode::Safe);
    let plan = shedder.plan(&load, &constraints);
    assert!(plan.moves.iter().any(|planned| planned.to == broker("b")));
}

/// 100 MB/s at 100 %: 20 MB/s should leave. The reference takes the bundle of 60, the biggest one,
/// whatever the load of the destination; the safe mode takes those of 20 or less.
#[test]
fn reference_mode_sheds_the_largest_bundle() {
    let load = cluster(&[&[60.0, 20.0, 10.0, 10.0], &[5.0]]);
    let reference = plan(&mut overload(Mode::Reference), &load);
    let moved: Vec<_> = reference
        .unloads
        .iter()
        .map(|planned| planned.load.bytes())
        .collect();
    assert_eq!(moved, [60e6]);
    let safe = plan(&mut overload(Mode::Safe), &load);
    assert!(departure_count(&safe, "a") > 0);
    let biggest = safe.moves.iter().map(|planned| planned.load.bytes());
    assert!(biggest.fold(0.0, f64::max) <= 20e6, "{:?}", safe.moves);
}

/// In the reference, one huge bundle moves back and forth as long as it is hot. In the safe mode it
/// stays, because its destination would be as hot.
#[test]
fn reference_mode_oscillates_a_huge_bundle() {
    for mode in BOTH {
        let mut load = cluster(&[&[90.0, 1.0], &[1.0, 1.0]]);
        let mut shedder = overload(mode);
        let mut moves = 0;
        for _ in 0..10 {
            let plan = plan(&mut shedder, &load);
            let from = sources(&plan);
            let loads = plan.moves.iter().map(|planned| planned.load);
            let loads = loads.chain(plan.unloads.iter().map(|planned| planned.load));
            moves += loads.filter(|load| load.bytes() == 90e6).count();
            let to = if from.contains(&"a".to_owned()) {
                "b"
            } else {
                "a"
            };
            apply_plan_to(&mut load, &plan, to);
        }
        let expected = if mode == Mode::Reference { 10 } else { 0 };
        assert_eq!(moves, expected, "{mode:?}");
    }
}

/// If all brokers are overloaded, all shed, for no gain.
#[test]
fn reference_mode_sheds_when_all_brokers_are_overloaded() {
    let load = cluster(&[&[1.0; 95], &[1.0; 91]]);
    let reference = plan(&mut overload(Mode::Reference), &load);
    assert_eq!(sources(&reference), ["a", "b"]);
    assert!(sources(&plan(&mut overload(Mode::Safe), &load)).is_empty());
}

/// A load exactly at the limit is too much; single precision keeps this limit exactly.
#[test]
fn load_at_the_limit_is_an_overload() {
    let load = cluster(&[&[1.0; 75], &[]]);
    for mode in BOTH {
        for (limit_points, gives) in [(75.0, true), (75.001, false)] {
            let config = Config {
                mode,
                limit_points,
                ..Config::default()
            };
            let plan = plan(&mut OverloadShedder::new(config).unwrap(), &load);
            assert_eq!(
                departure_count(&plan, "a") > 0,
                gives,
                "{mode:?}, {limit_points}"
            );
        }
    }
}

/// At exactly 85 % a twentieth moves, but never a single bundle or one that moved recently.
#[test]
fn single_and_recently_moved_bundles_stay_at_the_limit() {
    for mode in BOTH {
        let load = cluster(&[&[1.0; 85], &[]]);
        let at = plan(&mut overload(mode), &load);
        assert_eq!(departure_count(&at, "a"), 5, "{mode:?}");
        let sole = plan(&mut overload(mode), &cluster(&[&[85.0], &[]]));
        assert!(sources(&sole).is_empty(), "{mode:?}");
        let mut recent = load.clone();
        recent.recently_moved = load.brokers[&broker("a")].bundles.keys().cloned().collect();
        let recent = plan(&mut overload(mode), &recent);
        assert!(sources(&recent).is_empty(), "{mode:?}");
        assert_eq!(kept(&recent, "a", &bundle(0)), Some("recently_moved"));
    }
}

/// A heartbeat bundle cannot move, so it is not chosen, and the plan names the missing amount.
#[test]
fn heartbeat_bundles_are_not_candidates() {
    let mut load = cluster(&[&[80.0, 5.0, 5.0], &[]]);
    let heartbeat: BundleId = "pulsar/a:8080/0x00000000_0xffffffff".parse().unwrap();
    let hot = load.brokers.get_mut(&broker("a")).unwrap();
    hot.bundles.remove(&bundle(0));
    hot.bundles
        .insert(heartbeat.clone(), bundle_load(bytes(80e6)));
    for mode in BOTH {
        let plan = plan(&mut overload(mode), &load);
        assert_eq!(kept(&plan, "a", &heartbeat), Some("excluded_namespace"));
        assert!(departure_count(&plan, "a") <= 2, "{mode:?}");
        let amount = verdict_of(&plan, "a").amount.unwrap();
        assert!(amount.reached <= 10e6, "{mode:?}: {amount:?}");
    }
}

/// If two brokers report the same bundle, its owner is unknown: it moves at most once.
#[test]
fn bundle_reported_by_two_brokers_moves_at_most_once() {
    let mut load = cluster(&[&[30.0; 3], &[30.0; 3], &[]]);
    let twice = bundle_load(bytes(30e6));
    let other = load.brokers.get_mut(&broker("b")).unwrap();
    other.bundles.remove(&bundle(3));
    other.bundles.insert(bundle(0), twice);
    for mode in BOTH {
        let plan = plan(&mut overload(mode), &load);
        let moves = plan.moves.iter().map(|planned| &planned.bundle);
        let all = moves.chain(plan.unloads.iter().map(|planned| &planned.bundle));
        let times = all.filter(|id| **id == bundle(0)).count();
        assert!(times <= 1, "{mode:?}: {times}");
    }
}

/// The reference says that a single bundle stays, and moves it if all bundles may move.
#[test]
fn reference_mode_moves_a_sole_bundle_that_it_reports_as_kept() {
    let load = cluster(&[&[60.0], &[]]);
    for (mode, moves) in [(Mode::Reference, 1), (Mode::Safe, 0)] {
        let config = avg::Config {
            mode,
            unload_ratio_max: 1.0,
            high_hits: 1,
            ..avg::Config::default()
        };
        let plan = plan(&mut AvgShedder::new(config).unwrap(), &load);
        assert_eq!(departure_count(&plan, "a"), moves, "{mode:?}");
    }
    // None of the other strategies moves it.
    for mode in BOTH {
        for settings in all(mode) {
            let strategy = settings.strategy();
            let load = reported(cluster(&[&[90.0], &[]]));
            let plan = settings
                .build()
                .unwrap()
                .plan(&load, &Constraints::default());
            assert!(sources(&plan).is_empty(), "{strategy}, {mode:?}");
        }
    }
}
