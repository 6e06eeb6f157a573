//! A fast run decides like a run on the whole cluster, and both are measured alike: in scenarios
//! without random choices they make the same moves in the same rounds.

use crate::cases::quick_or_full;
use deedbook::ids::LogId;
use deedbook::log::MemoryLog;
use deedbook::planner::payback::{Config, Places};
use deedbook::planner::{Mode, Settings, Strategy};
use deedbook::sim::load::{Shape, SyntheticBroker, SyntheticCluster, SyntheticNamespace};
use deedbook::sim::measures::{History, MEASURES, Measure};
use deedbook::sim::scenario::{Event, EventKind, Scenario, TrafficChange};
use deedbook::sim::{ClusterRun, FastRun, Reporting};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// Four brokers, of which the first has `hot` messages a second more than the others, and one that
/// starts later. A broker can take 80,000.
fn scenario(hot: f64) -> Scenario {
    let broker = |name: &str, absent| SyntheticBroker {
        name: name.to_owned(),
        count: 1,
        cores: 8,
        network_gigabits: None,
        foreign: None,
        absent,
    };
    let namespace = |name: &str, messages, on: &[&str]| SyntheticNamespace {
        name: name.to_owned(),
        count: 1,
        bundles: 40,
        topics: 400,
        messages_per_second: messages,
        bytes_per_message: 1024.0,
        messages_per_core: 10_000.0,
        tail: Some(2.0),
        load: Shape::default(),
        on: on.iter().map(|name| name.parse().unwrap()).collect(),
        absent: false,
    };
    let described = SyntheticCluster {
        brokers: vec![
            broker("a", false),
            broker("b", false),
            broker("c", false),
            broker("d", false),
            broker("late", true),
        ],
        namespaces: vec![
            namespace("t/hot", hot, &["a"]),
            namespace("t/rest", 80_000.0, &[]),
        ],
    };
    let mut scenario = Scenario::synthetic(&described).unwrap();
    scenario.rounds.max = 40;
    scenario.rounds.quiet = 40;
    let event = |round, what| Event { round, what };
    scenario.events = vec![
        event(15, EventKind::Return("late".parse().unwrap())),
        event(
            25,
            EventKind::Traffic(TrafficChange {
                factor: 2.0,
                of: Some("t/hot".parse().unwrap()),
            }),
        ),
    ];
    scenario
}

fn safe(strategy: Strategy) -> Settings {
    strategy.settings(Mode::Safe)
}

/// The history of a run on the whole cluster.
fn cluster_run(scenario: &Scenario, settings: Settings) -> History {
    let shedder = settings.build().unwrap();
    let make_log = |clock| Arc::new(MemoryLog::new(LogId::new(1), clock)) as _;
    let mut run = ClusterRun::start(scenario.clone(), shedder, make_log).unwrap();
    while run.next_round().unwrap().is_some() {}
    run.history().clone()
}

/// The history of a fast run.
fn fast_run(scenario: &Scenario, settings: Settings) -> History {
    let mut run = FastRun::start(scenario.clone(), settings).unwrap();
    while run.next_round().unwrap() {}
    run.finish()
}

/// All moves: round, bundle, source, destination and reason.
fn moves(history: &History) -> BTreeSet<(u32, String, String, String, &str)> {
    let moves = history.moves.iter().map(|moved| {
        let bundle = moved.bundle.to_string();
        let from = moved.from.to_string();
        let because = moved.because.as_str();
        (moved.round, bundle, from, moved.to.to_string(), because)
    });
    moves.collect()
}

fn measured(name: &str, history: &History) -> f64 {
    Measure::named(name).unwrap().of(history).unwrap()
}

/// The strategies include the reference mode of transfer, which uses the smoothed values of
/// brokers.
#[test]
fn fast_run_matches_the_cluster_run_in_moves_and_measures() {
    let mut scenario = scenario(60_000.0);
    scenario.rounds.max = quick_or_full(8, 40);
    // The late broker must also join in the short run.
    scenario.events[0].round = quick_or_full(5, 15);
    let transfer = Strategy::Transfer.settings(Mode::Reference);
    let strategies = Strategy::all().chain([Strategy::Count]);
    for settings in strategies.map(safe).chain([transfer]) {
        let strategy = format!("{}, {}", settings.strategy(), settings.mode());
        let fast = fast_run(&scenario, settings.clone());
        let whole = cluster_run(&scenario, settings);
        assert!(!fast.moves.is_empty(), "{strategy}");
        assert_eq!(moves(&fast), moves(&whole), "{strategy}");
        assert_eq!(fast.events, whole.events);
        for measure in MEASURES {
            // The time of a handover is random, and real brokers write more entries.
            if ["unavailable", "entries", "compactions"].contains(&measure.name) {
                continue;
            }
            let one = measure.of(&fast);
            let other = measure.of(&whole);
            let off = one.unwrap_or(-1.0) - other.unwrap_or(-1.0);
            let name = measure.name;
            assert!(off.abs() < 1e-3, "{strategy}, {name}: {one:?} {other:?}");
        }
    }
}

/// A handover takes 100 to 300 ms, and some more between real brokers, which send messages. Clients
/// that take five seconds to reconnect add these to each move.
#[test]
fn moved_bundles_are_unavailable_until_clients_reconnect() {
    let mut scenario = scenario(60_000.0);
    scenario.rounds.max = quick_or_full(3, 40);
    for run in [fast_run, cluster_run] {
        scenario.reconnect = Duration::ZERO;
        let history = run(&scenario, safe(Strategy::Avg));
        let moves = history.moves.len() as f64;
        let at_first = measured("unavailable", &history);
        assert!(
            (0.1..0.6).contains(&(at_first / moves)),
            "{at_first} {moves}"
        );
        scenario.reconnect = Duration::from_secs(5);
        let later = measured("unavailable", &run(&scenario, safe(Strategy::Avg)));
        let more = (later - at_first) / moves;
        assert!((more - 5.0).abs() < 1e-6, "{more} s for each of {moves}");
    }
}

#[test]
fn history_is_determined_by_the_seed() {
    let mut scenario = scenario(60_000.0);
    let first = fast_run(&scenario, safe(Strategy::Avg));
    assert_eq!(first, fast_run(&scenario, safe(Strategy::Avg)));
    scenario.seed = 2;
    assert_ne!(first, fast_run(&scenario, safe(Strategy::Avg)));
}

/// Reports that come five seconds after each round describe the minute before the next one.
#[test]
fn old_reports_delay_a_decision_by_a_round() {
    let mut scenario = scenario(6_000.0);
    scenario.events = vec![Event {
        round: 3,
        what: EventKind::Traffic(TrafficChange {
            factor: 10.0,
            of: Some("t/hot".parse().unwrap()),
        }),
    }];
    let first = |scenario: &Scenario| fast_run(scenario, safe(Strategy::Overload)).moves[0].round;
    assert_eq!(first(&scenario), 3);
    scenario.reporting = Reporting {
        interval: MINUTE,
        offset: Some(Duration::from_secs(5)),
        ..Reporting::default()
    };
    assert_eq!(first(&scenario), 4);
}

#[test]
fn bundles_of_a_lost_broker_are_unavailable_until_takeover() {
    let mut scenario = scenario(60_000.0);
    scenario.events = vec![Event {
        round: 2,
        what: EventKind::Lose("b".parse().unwrap()),
    }];
    // The strategy still waits, so only the loss makes bundles unavailable.
    scenario.rounds.max = 3;
    let history = fast_run(&scenario, safe(Strategy::Transfer));
    assert!(history.moves.is_empty());
    // Ten bundles of one namespace: a session of 10 s, 0.1 s more until the leader may take over,
    // and at most 300 ms for each to be taken.
    let unavailable = measured("unavailable", &history);
    assert!((101.0..=104.0).contains(&unavailable), "{unavailable}");
    let there = |round: usize| history.moments[round].standings.iter().flatten().count();
    assert_eq!((there(0), there(1)), (4, 3));
    let bundles = |round: usize| -> u32 {
        let standings = history.moments[round].standings.iter().flatten();
        standings.map(|standing| standing.bundles).sum()
    };
    assert_eq!(bundles(0), bundles(1));
}

/// Of a handover of 8 s, opening the bundle takes half. Both a plan and a drain prepare.
#[test]
fn prepared_handovers_halve_the_unavailability() {
    let drain = Event {
        round: 1,
        what: EventKind::Drain("a".parse().unwrap()),
    };
    for (events, rounds) in [(vec![], 2), (vec![drain], 1)] {
        let mut plain = scenario(60_000.0);
        (plain.events, plain.rounds.max) = (events, rounds);
        plain.hand_over = Duration::from_secs(8);
        let mut prepared = plain.clone();
        prepared.prepare_hand_overs();
        for run in [fast_run, cluster_run] {
            let [plain, prepared] =
                [&plain, &prepared].map(|scenario| run(scenario, safe(Strategy::Avg)));
            assert_eq!(moves(&plain), moves(&prepared));
            let ratio = measured("unavailable", &prepared) / measured("unavailable", &plain);
            assert!((0.35..0.65).contains(&ratio), "{rounds} rounds: {ratio}");
        }
    }
}

/// Only `b` may take the 40 hot bundles of `a`. It has 10 others.
#[test]
fn both_runs_follow_the_placement_rules_of_the_strategy() {
    let mut scenario = scenario(60_000.0);
    scenario.load.set_label("b".parse().unwrap(), "disk", "ssd");
    scenario.rounds.max = 1;
    let mut config = Config::default();
    config.places.insert(
        "t/hot".parse().unwrap(),
        Places::default().require("disk", ["ssd"]),
    );
    for what in [EventKind::Lose, EventKind::Drain] {
        scenario.events = vec![Event {
            round: 1,
            what: what("a".parse().unwrap()),
        }];
        for run in [fast_run, cluster_run] {
            let history = run(&scenario, Settings::Payback(config.clone()));
            assert!(history.moments[0].standings[1].unwrap().bundles >= 50);
        }
    }
}
