//! Deploys and crash loops under every safe strategy.
//!
//! `DEEDBOOK_ALL_CASES=1 cargo test --test sim deploys -- --nocapture` prints the figures
//! of src/protocol/destinations/README.md.

use crate::cases::selected_locally;
use deedbook::ids::BrokerId;
use deedbook::planner::{BrokerLoad, ClusterLoad, Mode, PlacementKind, Resource, Strategy};
use deedbook::sim::FastRun;
use deedbook::sim::load::{Shape, SyntheticBroker, SyntheticCluster, SyntheticNamespace};
use deedbook::sim::measures::History;
use deedbook::sim::scenario::{Error, Event, EventKind, Scenario};
use serde_json::{Value, from_value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const BUNDLES: u32 = 240;

/// Brokers at about 60 %, with equally busy bundles unless there is a `tail`. They report once a
/// minute.
fn scenario(brokers: u32, tail: Option<f64>, rounds: u32) -> Scenario {
    let described = SyntheticCluster {
        brokers: vec![SyntheticBroker {
            name: "app-{n}".to_owned(),
            count: brokers,
            cores: 8,
            network_gigabits: None,
            foreign: None,
            absent: false,
        }],
        namespaces: vec![SyntheticNamespace {
            name: "shop/carts".to_owned(),
            count: 1,
            bundles: BUNDLES,
            topics: 0,
            messages_per_second: 50_000.0 * f64::from(brokers),
            bytes_per_message: 1024.0,
            messages_per_core: 10_000.0,
            tail,
            load: Shape::default(),
            on: [].into(),
            absent: false,
        }],
    };
    let mut scenario = Scenario::synthetic(&described).unwrap();
    (scenario.rounds.max, scenario.rounds.quiet) = (rounds, rounds);
    scenario.reporting.interval = Duration::from_secs(60);
    scenario
}

fn run(scenario: &Scenario, strategy: Strategy) -> History {
    let mut run = FastRun::start(scenario.clone(), strategy.settings(Mode::Safe)).unwrap();
    while run.next_round().unwrap() {}
    run.finish()
}

/// For each round, the number of bundles of each broker; `None` while it is away.
fn counts(history: &History) -> Vec<Vec<Option<u32>>> {
    let rounds = history.moments.iter().map(|moment| moment.standings.iter());
    rounds
        .map(|scores| scores.map(|score| Some((*score)?.bundles)).collect())
        .collect()
}

/// Replaces all brokers. Returns the moves, the most bundles on one broker, and the last counts.
fn deploy(mut scenario: Scenario, strategy: Strategy, steps: &Value) -> (u32, u32, Vec<u32>) {
    scenario
        .add_deploy(&from_value(steps.clone()).unwrap())
        .unwrap();
    let history = run(&scenario, strategy);
    let counts = counts(&history);
    // Counts are taken before the moves of a round. A broker hands over what these leave it.
    let mut moves = history.moves.len() as u32;
    for (round, pair) in (1..).zip(counts.windows(2)) {
        for (index, had) in pair[0].iter().enumerate() {
            let Some(had) = had.filter(|_| pair[1][index].is_none()) else {
                continue;
            };
            let broker = &history.brokers[index];
            let last = || history.moves.iter().filter(|moved| moved.round == round);
            moves += had + last().filter(|moved| moved.to == *broker).count() as u32;
            moves -= last().filter(|moved| moved.from == *broker).count() as u32;
        }
    }
    let peak = *counts.iter().flatten().flatten().max().unwrap();
    let end = counts.last().unwrap().iter().flatten().copied().collect();
    (moves, peak, end)
}

/// In the quick deploy, reports are several steps old. In the others, rounds see the new brokers
/// empty, and in the slow ones the pause ends between the steps.
#[test]
fn deploy_moves_each_bundle_about_once_and_overloads_no_broker() {
    // Brokers, seconds between rounds, and the steps.
    let deploys = [
        (8, 10, json!({ "round": 8 })),
        (
            8,
            60,
            json!({ "round": 6, "surge": 2, "overlap": 1, "every": 3 }),
        ),
        (3, 60, json!({ "round": 6, "overlap": 1, "every": 3 })),
    ];
    for strategy in Strategy::all().chain([Strategy::Count]) {
        print!("| `{strategy}` |");
        for (brokers, interval, steps) in selected_locally(&deploys) {
            let mut scenario = scenario(*brokers, None, 24);
            scenario.rounds.interval = Duration::from_secs(*interval);
            let (moves, peak, end) = deploy(scenario, strategy, steps);
            let share = BUNDLES / brokers;
            let [moved, held] = [(moves, BUNDLES), (peak, share)]
                .map(|(count, whole)| f64::from(count) / f64::from(whole));
            print!(" {moved:.2}, {held:.2} |");
            let case = format!("{strategy}, {steps}: {moves} moves, up to {peak}, {end:?}");
            assert!((BUNDLES..=BUNDLES * 11 / 10).contains(&moves), "{case}");
            assert!(peak * 10 <= share * 13, "{case}");
            assert!(end.iter().all(|count| count.abs_diff(share) <= 2), "{case}");
        }
        println!();
    }
}

/// `app-1` restarts before round 2, which overloads the others.
#[test]
fn planning_pauses_after_a_departure() {
    let first_move = |pause: Option<u64>| {
        let mut scenario = scenario(3, None, 8);
        scenario.reporting.interval = Duration::ZERO;
        let events = json!([{ "round": 2, "restart": "app-1" }]);
        scenario.events = from_value(events).unwrap();
        if let Some(seconds) = pause {
            scenario.set_roll_out_pause(Duration::from_secs(seconds));
        }
        run(&scenario, Strategy::Uniform).moves[0].round
    };
    assert_eq!(
        [Some(0), Some(30), None, Some(180)].map(first_move),
        [2, 2, 3, 5]
    );
}

/// The recording has `c` from the second minute on, without bundles.
#[test]
fn broker_that_joins_in_a_recording_is_new_to_the_balancer() {
    let described = scenario(2, None, 1);
    let report = |(broker, bundles): (&BrokerId, &BTreeSet<_>)| {
        let report = described
            .load
            .report(broker, bundles.iter(), Duration::ZERO);
        (broker.clone(), report.unwrap())
    };
    let before: ClusterLoad = described.owners.iter().map(report).collect();
    let mut after = before.clone();
    let idle = BrokerLoad {
        cpu: Some(Resource::new(0.0, 800.0)),
        ..BrokerLoad::default()
    };
    after.brokers.insert("c".parse().unwrap(), idle);
    let history = [(Duration::ZERO, &before), (Duration::from_secs(60), &after)];
    let counts = counts(&run(&Scenario::recorded(history), Strategy::Count));
    assert_eq!([counts[2][2], counts[3][2]], [Some(24), Some(80)]);
}

#[test]
fn broker_in_a_crash_loop_gets_no_bundles_after_its_second_crash() {
    for strategy in Strategy::all().chain([Strategy::Count]) {
        let mut scenario = scenario(8, None, 22);
        scenario.placement = Some((PlacementKind::LeastResourceUsage, Mode::Safe));
        let broker = scenario.owners.keys().next().unwrap().clone();
        let crashes = json!({ "broker": broker, "round": 2, "crashes": 5, "up": 4 });
        scenario.add_crash_loop(&from_value(crashes).unwrap());
        let counts = counts(&run(&scenario, strategy));
        let after_second_crash = counts[6..].iter().filter_map(|counts| counts[0]);
        assert_eq!(after_second_crash.max(), Some(0), "{strategy}");
    }
}

#[test]
fn second_deploy_is_refused_because_its_names_are_taken() {
    let mut scenario = scenario(8, None, 1);
    let deploy = from_value(json!({ "round": 1 })).unwrap();
    scenario.add_deploy(&deploy).unwrap();
    assert!(matches!(
        scenario.add_deploy(&deploy),
        Err(Error::NoSuccessor { .. })
    ));
}

/// Two brokers become 4, 8 and then 12, three minutes apart.
fn autoscaled() -> Scenario {
    let mut scenario = scenario(12, None, 27);
    let later = Vec::from_iter(scenario.owners.keys().skip(2).cloned());
    let rounds = [10, 10, 13, 13, 13, 13, 16, 16, 16, 16];
    for (index, (broker, round)) in later.into_iter().zip(rounds).enumerate() {
        let bundles = scenario.owners.remove(&broker).unwrap();
        let first_owner = scenario.owners.values_mut().nth(index % 2).unwrap();
        first_owner.extend(bundles);
        let what = EventKind::Return(broker);
        scenario.events.push(Event { round, what });
    }
    scenario
}

#[test]
fn cluster_is_even_ten_minutes_after_the_last_step_of_an_autoscaler() {
    for strategy in [Strategy::Avg, Strategy::Payback] {
        let last = counts(&run(&autoscaled(), strategy)).pop().unwrap();
        // A broker's share is 20 bundles.
        assert!(
            last.iter().all(|count| count.unwrap() <= 26),
            "{strategy}: {last:?}"
        );
    }
}

#[test]
fn only_the_default_cool_down_yields_and_only_to_a_broker_that_joined_later() {
    for strategy in [Strategy::Avg, Strategy::Payback] {
        for minutes in [30, 40] {
            let mut scenario = autoscaled();
            scenario.balance.cool_down = Duration::from_secs(60 * minutes);
            let mut last_moves = BTreeMap::new();
            let mut has_yielded = false;
            for moved in run(&scenario, strategy).moves {
                if let Some(previous) = last_moves.insert(moved.bundle, moved.round) {
                    let join = EventKind::Return(moved.to);
                    let joined = scenario.events.iter().find(|event| event.what == join);
                    assert!(joined.unwrap().round > previous, "{strategy}");
                    has_yielded = true;
                }
            }
            assert_eq!(has_yielded, minutes == 30, "{strategy}");
        }
    }
}

/// Counts the moves from a round on, while those for the autoscaler are still cooling down.
fn late_moves(mut scenario: Scenario, strategy: Strategy, from_round: u32) -> usize {
    scenario.rounds.max = 45;
    let moves = run(&scenario, strategy).moves;
    moves
        .iter()
        .filter(|moved| moved.round >= from_round)
        .count()
}

#[test]
fn restarts_do_not_make_bundles_in_their_cool_down_churn() {
    for strategy in [Strategy::Avg, Strategy::Payback] {
        let mut crashing = autoscaled();
        let broker = crashing.owners.keys().next().unwrap().clone();
        let crashes = json!({ "broker": broker, "round": 26, "crashes": 5, "up": 3 });
        crashing.add_crash_loop(&from_value(crashes).unwrap());
        // Only its first return is filled, with about a share of 20 bundles.
        let moves = late_moves(crashing, strategy, 26);
        assert!(moves <= 26, "{strategy}, crash loop: {moves}");

        let mut restarting = autoscaled();
        let brokers = Vec::from_iter(restarting.load.brokers().cloned());
        for (round, broker) in (26..).zip(brokers) {
            let what = EventKind::Restart(broker);
            restarting.events.push(Event { round, what });
        }
        // Each broker inherits the bundles of the next one, so only the last one is left to fill.
        let moves = late_moves(restarting, strategy, 26);
        assert!(moves <= 26, "{strategy}, rolling restart: {moves}");
    }
}
