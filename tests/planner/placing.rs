//! Goal: if a strategy leaves destinations open, they are chosen under the constraints before any
//! bundle is unloaded, and the source is never one. Method: each of these strategies with each kind
//! of placement, one constraint at a time; and a closed loop that sheds by bytes and places by
//! messages.

use crate::support::load::{broker, cluster_with_bundles};
use deedbook::ids::{BundleId, LogId};
use deedbook::log::MemoryLog;
use deedbook::planner::{
    Allowed, Constrained, Constraints, KeepReason, Mode, Placement, PlacementKind, Plan, Resource,
    Settings, StopReason, Strategy, Traffic, uniform,
};
use deedbook::planner::{BrokerLoad, BundleLoad, ClusterLoad};
use deedbook::sim::ClusterRun;
use deedbook::sim::run::Round;
use deedbook::sim::scenario::Scenario;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const MB: f64 = 1e6;

/// Brokers with their bytes and messages per second, shared evenly by ten bundles; 120 MB are 100 %
/// CPU.
fn cluster(brokers: &[(&str, f64, f64)]) -> ClusterLoad {
    let mut load = ClusterLoad::default();
    for (space, &(name, bytes, messages)) in brokers.iter().enumerate() {
        let share = |part: f64| Traffic {
            message_rate_in: messages * part,
            throughput_in: bytes * part,
            ..Traffic::default()
        };
        let known = BundleLoad {
            short_term: share(0.1),
            topics: 10,
            ..BundleLoad::default()
        };
        let bundles = (0..10_u32).map(|index| {
            let lower = index * 16;
            let upper = index * 16 + 16;
            let upper = if index == 9 { u32::MAX } else { upper };
            let name = format!("t/n{space}/{lower:#010x}_{upper:#010x}");
            (name.parse().unwrap(), Some(known))
        });
        let broker_load = BrokerLoad {
            cpu: Some(Resource::new(bytes / MB, 120.0)),
            traffic: share(1.0),
            bundles: bundles.collect(),
            ..BrokerLoad::default()
        };
        load.brokers.insert(broker(name), broker_load);
    }
    load
}

/// Sheds from a broker with more than 1.1 times the bytes of the idlest.
fn by_bytes(mode: Mode) -> Settings {
    Settings::Uniform(uniform::Config {
        mode,
        messages_percent: 0.0,
        bytes_factor: 1.1,
        ..uniform::Config::default()
    })
}

/// The strategies that leave destinations open, with settings that act at once on 100 of 120 MB.
fn open() -> Vec<Settings> {
    let reference = |strategy: Strategy| strategy.settings(Mode::Reference);
    let mut overload = deedbook::planner::overload::Config::default();
    (overload.mode, overload.limit_points) = (Mode::Reference, 50.0);
    vec![
        by_bytes(Mode::Reference),
        reference(Strategy::Threshold),
        Settings::Overload(overload),
    ]
}

/// Passes each placed plan to `check`, with the plan before placement.
fn placed(constraints: &Constraints, mut check: impl FnMut(&str, &Plan, &Plan)) {
    let load = cluster(&[
        ("a", 100.0 * MB, 5000.0),
        ("b", 10.0 * MB, 500.0),
        ("c", 20.0 * MB, 90.0),
    ]);
    for settings in open() {
        for kind in PlacementKind::ALL {
            for mode in [Mode::Safe, Mode::Reference] {
                let mut shedder = settings.clone().build().unwrap();
                let before = shedder.plan(&load, constraints);
                let inner = kind.build(mode, 3).unwrap();
                let mut placement = Constrained::new(inner, constraints.clone());
                placement.observe(&load);
                let mut plan = before.clone();
                plan.place(&load, &mut placement);
                assert!(plan.unloads.is_empty());
                let what = format!("{} with {kind} {mode:?}", settings.strategy());
                check(&what, &before, &plan);
            }
        }
    }
}

#[test]
fn every_unloaded_bundle_goes_to_another_broker() {
    placed(&Constraints::default(), |what, before, plan| {
        assert!(!before.unloads.is_empty(), "{what}");
        let wanted: Vec<_> = before
            .unloads
            .iter()
            .map(|planned| &planned.bundle)
            .collect();
        let moved: Vec<_> = plan.moves.iter().map(|planned| &planned.bundle).collect();
        assert_eq!(moved, wanted, "{what}");
        for moving in &plan.moves {
            assert_eq!(moving.from, broker("a"), "{what}");
            assert_ne!(moving.to, moving.from, "{what}");
            let before = before.brokers[&moving.to].score.as_ref().unwrap().points;
            assert!(moving.to_score_after > before, "{what}");
        }
        // Each bundle has a tenth of the 100 MB: 100 / 120 of a CPU.
        let last = plan.moves.last().unwrap().from_score_after;
        let left = 10.0 - plan.moves.len() as f64;
        assert!((last - left * 10.0 / 1.2).abs() < 1e-6, "{what}: {last}");
    });
}

#[test]
fn constraints_hold_for_every_placement() {
    let allowed = Allowed {
        primary: [broker("b")].into(),
        ..Allowed::default()
    };
    let mut constraints = Constraints::default();
    constraints.allowed.insert("t/n0".parse().unwrap(), allowed);
    placed(&constraints, |what, _, plan| {
        assert!(!plan.moves.is_empty(), "{what}");
        assert!(
            plan.moves.iter().all(|planned| planned.to == broker("b")),
            "{what}"
        );
    });
}

/// `b` and `c` have 100 topics each, and room for one bundle with ten more. A bundle without room
/// stays, does not count as reached, and the plan says why.
#[test]
fn bundle_barred_from_every_broker_stays_with_a_reason() {
    for (topics_max, room) in [(110, 2), (109, 0)] {
        let constraints = Constraints {
            topics_max: Some(topics_max),
            ..Constraints::default()
        };
        placed(&constraints, |what, before, plan| {
            let wanted = before.unloads.len();
            let moves = plan.moves.len();
            assert_eq!(moves, wanted.min(room), "{what}");
            let verdict = &plan.brokers[&broker("a")];
            let no_room = |(_, kept): &&(BundleId, KeepReason)| {
                matches!(kept, KeepReason::NoLegalDestination { .. })
            };
            let explained = verdict.kept.iter().filter(no_room).count();
            assert!(explained >= wanted - moves, "{what}");
            assert_eq!(verdict.stopped.is_some(), moves == 0, "{what}: {verdict:?}");
            let amount = verdict.amount.unwrap();
            let carried: f64 = plan
                .moves
                .iter()
                .map(|planned| amount.measure.of(&planned.load))
                .sum();
            assert!((amount.reached - carried).abs() < 1.0, "{what}: {amount:?}");
        });
    }
}

/// If placement may use no broker that the strategy counted on, nothing leaves, and the plan says
/// so.
#[test]
fn broker_without_allowed_destinations_gets_a_reason() {
    let load = cluster(&[("a", 100.0 * MB, 100.0), ("b", 10.0 * MB, 100.0)]);
    let mut shedder = by_bytes(Mode::Reference).build().unwrap();
    let mut plan = shedder.plan(&load, &Constraints::default());
    assert!(!plan.unloads.is_empty());
    let constraints = Constraints {
        drained: [broker("b")].into(),
        ..Constraints::default()
    };
    let inner = PlacementKind::default().build(Mode::Safe, 1).unwrap();
    plan.place(&load, &mut Constrained::new(inner, constraints));
    assert!(plan.moves.is_empty() && plan.unloads.is_empty());
    let verdict = &plan.brokers[&broker("a")];
    assert_eq!(verdict.stopped, Some(StopReason::NoBundleMayMove));
    assert!(verdict.amount.unwrap().reached.abs() < 1.0);
}

/// Half an hour, the grace period, in rounds of a minute.
const GRACE: u32 = 30;

fn play(settings: Settings, placement: Option<(PlacementKind, Mode)>) -> (Vec<Round>, f64) {
    // `b` has hardly any bytes and the most messages.
    let load = cluster(&[
        ("a", 100.0 * MB, 100.0),
        ("b", 10.0 * MB, 10_000.0),
        ("c", 40.0 * MB, 50.0),
    ]);
    let mut scenario = Scenario::new(&load);
    scenario.placement = placement;
    scenario.rounds.max = 50;
    scenario.rounds.quiet = 50;
    scenario.balance.cool_down = Duration::from_secs(60 * u64::from(GRACE));
    let make_log = |clock| Arc::new(MemoryLog::new(LogId::new(1), clock)) as _;
    let mut play = ClusterRun::start(scenario, settings.build().unwrap(), make_log).unwrap();
    let mut rounds = Vec::new();
    while let Some(round) = play.next_round().unwrap() {
        rounds.push(round);
    }
    let load = play.finish().unwrap().load;
    let bytes = load
        .brokers
        .values()
        .map(|broker_load| broker_load.traffic.bytes());
    let (least, most) = bytes.fold((f64::INFINITY, 0.0_f64), |(least, most), bytes| {
        (least.min(bytes), most.max(bytes))
    });
    (rounds, most / least)
}

/// Checks that no bundle moves twice within its grace period.
fn moves_once(rounds: &[Round]) {
    let mut moved: BTreeMap<&BundleId, u32> = BTreeMap::new();
    for round in rounds {
        for report in &round.moves {
            let last = moved.insert(&report.transfer.bundle, round.number);
            assert!(
                last.is_none_or(|last| round.number >= last + GRACE),
                "{report:?}"
            );
        }
    }
}

/// Returns the last round with a move.
fn last_move(rounds: &[Round]) -> u32 {
    let moved = rounds.iter().filter(|round| !round.moves.is_empty());
    moved.map(|round| round.number).max().unwrap_or(0)
}

/// Shed by bytes, placed by messages: the reference still moves in its last rounds, and leaves more
/// than 1.1 times the bytes; the safe mode places by the measure that it sheds by, and stops.
#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn shedding_by_bytes_and_placing_by_messages_converges_only_in_safe_mode() {
    let by_messages = PlacementKind::LeastLongTermMessageRate;
    let (rounds, ratio) = play(
        by_bytes(Mode::Reference),
        Some((by_messages, Mode::Reference)),
    );
    moves_once(&rounds);
    println!("reference: {ratio} {}", last_move(&rounds));
    // `b`, with the fewest bytes and the most messages, gets nothing.
    let to_b = rounds.iter().flat_map(|round| &round.moves);
    assert_eq!(
        to_b.filter(|made| made.transfer.to == Some(broker("b")))
            .count(),
        0
    );
    assert!(ratio > 2.0, "{ratio}");

    for placement in [None, Some((by_messages, Mode::Safe))] {
        let (rounds, ratio) = play(by_bytes(Mode::Safe), placement);
        moves_once(&rounds);
        println!("safe: {ratio} {}", last_move(&rounds));
        let last = &rounds.last().unwrap().plan;
        let even = ratio <= 1.1;
        let helpless = last.moves.is_empty()
            && last
                .brokers
                .values()
                .all(|verdict| verdict.stopped.is_some());
        assert!(even || helpless, "{ratio}");
        assert!(ratio < 2.0, "{ratio}");
        assert!(last_move(&rounds) < 40, "it is quiet at the end");
    }
}

/// In a deploy, several brokers leave between two reports. `a` has given its bundles to `new-a`
/// when `b` leaves, and the reports still show both new brokers empty.
#[test]
fn payback_places_by_the_table_when_reports_are_older() {
    let mut load = cluster_with_bundles(&[("a", 60.0), ("b", 60.0)]);
    let mut empty = load.brokers[&broker("a")].clone();
    (empty.traffic, empty.bundles) = Default::default();
    empty.cpu.as_mut().unwrap().usage = 0.0;
    let new = [broker("new-a"), broker("new-b")];
    load.brokers
        .extend(new.clone().map(|name| (name, empty.clone())));
    let bundles = |name| load.brokers[&broker(name)].bundles.keys();
    for reports_again in [false, true] {
        let shedder = Strategy::Payback.settings(Mode::Safe);
        let mut placement = shedder.build().unwrap().placement(None).unwrap();
        for name in ["a", "b"] {
            bundles(name).for_each(|bundle| placement.follow(bundle, Some(&broker(name))));
        }
        placement.observe(&load);
        bundles("a").for_each(|bundle| placement.follow(bundle, Some(&new[0])));
        if reports_again {
            placement.observe(&load);
        }
        for bundle in bundles("b") {
            assert_eq!(placement.place(bundle, &new).as_ref(), new.last());
        }
    }
}
