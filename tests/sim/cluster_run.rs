//! Scenarios on the whole cluster: it becomes even and stays so, in spite of a compaction in the
//! middle of a transfer and the loss of a broker. The whole log and its snapshot give the same
//! ownership.

use deedbook::ids::{BrokerId, BundleId, Cuts, KeyRange, LogId};
use deedbook::log::MemoryLog;
use deedbook::planner::avg::{AvgShedder, Config};
use deedbook::planner::split;
use deedbook::planner::{BrokerLoad, BundleLoad, ClusterLoad, Mode, Resource, Strategy, Traffic};
use deedbook::sim::run::{Ending, Round};
use deedbook::sim::scenario::{Event, EventKind, Scenario, TrafficChange};
use deedbook::sim::{ClusterRun, FastRun};
use deedbook::state::State;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

fn broker(name: &str) -> BrokerId {
    BrokerId::new(name).unwrap()
}

/// A broker at 90 points with 80 bundles of 1000 messages each, and an empty one at 10.
fn hot_and_idle() -> ClusterLoad {
    let whole = BundleId::new("acme/orders".parse().unwrap(), KeyRange::FULL);
    let cuts = Cuts::even(KeyRange::FULL, 80).unwrap();
    let traffic = Traffic {
        message_rate_in: 1000.0,
        ..Traffic::default()
    };
    let load = BundleLoad {
        short_term: traffic,
        ..BundleLoad::default()
    };
    let hot = BrokerLoad {
        cpu: Some(Resource::new(90.0, 100.0)),
        traffic: Traffic {
            message_rate_in: 80_000.0,
            ..Traffic::default()
        },
        bundles: whole
            .children(&cuts)
            .map(|bundle| (bundle, Some(load)))
            .collect(),
        ..BrokerLoad::default()
    };
    let idle = BrokerLoad {
        cpu: Some(Resource::new(10.0, 100.0)),
        ..BrokerLoad::default()
    };
    let brokers = BTreeMap::from([(broker("hot"), hot), (broker("idle"), idle)]);
    ClusterLoad {
        brokers,
        ..ClusterLoad::default()
    }
}

fn run(scenario: Scenario) -> (Vec<Round>, Ending) {
    let shedder = Box::new(AvgShedder::new(Config::default()).unwrap());
    let make_log = |clock| Arc::new(MemoryLog::new(LogId::new(1), clock)) as _;
    let mut run = ClusterRun::start(scenario, shedder, make_log).unwrap();
    let mut rounds = Vec::new();
    while let Some(round) = run.next_round().unwrap() {
        rounds.push(round);
    }
    (rounds, run.finish().unwrap())
}

fn points(load: &ClusterLoad, name: &str) -> f64 {
    load.brokers[&broker(name)]
        .cpu
        .and_then(Resource::ratio)
        .unwrap()
        * 100.0
}

#[test]
fn idle_broker_is_filled_in_one_round_and_nothing_moves_afterwards() {
    let (rounds, ending) = run(Scenario::new(&hot_and_idle()));
    let shedding: Vec<u32> = rounds
        .iter()
        .filter(|round| !round.moves.is_empty())
        .map(|round| round.number)
        .collect();
    // A difference of 80 points is over the high threshold of 40, and must last for two rounds.
    assert_eq!(shedding, [2]);
    // Half of the difference would be 40 bundles. The planner attributes all usage of a broker to
    // its bundles, 90 / 80 points each. By that the 36th bundle is the last that makes the two more
    // even: 90 - 36 * 1.125 = 49.5 against 10 + 36 * 1.125 = 50.5.
    let moves = rounds.iter().map(|round| round.moves.len()).sum::<usize>();
    assert_eq!(moves, 36);
    // The true cost of a bundle is one point: (90 - 10) / 80.
    assert!((points(&ending.load, "hot") - 54.0).abs() < 1e-6);
    assert!((points(&ending.load, "idle") - 46.0).abs() < 1e-6);
    let compacted = rounds
        .iter()
        .find_map(|round| round.compacted.as_ref())
        .unwrap();
    assert_eq!(
        compacted.row.record.state(),
        State::Releasing,
        "in the middle of a transfer"
    );
    assert!(ending.agrees());
}

#[test]
fn lost_broker_fails_over_and_is_refilled_on_return() {
    let mut scenario = Scenario::new(&hot_and_idle());
    for (round, what) in [
        (4, EventKind::Lose(broker("idle"))),
        (6, EventKind::Return(broker("idle"))),
    ] {
        scenario.events.push(Event { round, what });
    }
    let (rounds, ending) = run(scenario);
    let alone = &rounds[3].load;
    assert_eq!(alone.brokers.len(), 1);
    assert_eq!(
        alone.brokers[&broker("hot")].bundles.len(),
        80,
        "all found a live owner"
    );
    assert!(ending.agrees());
    let gap = points(&ending.load, "hot") - points(&ending.load, "idle");
    assert!(
        gap.abs() < 15.0,
        "even again, within the low threshold: {gap}"
    );
}

/// A namespace of one bundle that is too big for any other broker: nothing can move. It is split
/// until no bundle is too big, and then its parts can move.
#[test]
fn oversized_bundle_is_split_and_its_parts_move() {
    let mut load = hot_and_idle();
    let whole = BundleId::new("acme/orders".parse().unwrap(), KeyRange::FULL);
    let hot = load.brokers.get_mut(&broker("hot")).unwrap();
    let bundle_load = BundleLoad {
        short_term: hot.traffic,
        topics: 400,
        ..BundleLoad::default()
    };
    hot.bundles = BTreeMap::from([(whole.clone(), Some(bundle_load))]);
    let mut scenario = Scenario::new(&load);
    let (rounds, _) = run(scenario.clone());
    assert!(rounds.iter().all(|round| round.moves.is_empty()));

    scenario.splits = Some(split::Config::default());
    let (rounds, ending) = run(scenario);
    let splits: Vec<_> = rounds
        .iter()
        .filter(|round| !round.splits.is_empty())
        .map(|round| (round.number, round.splits.len()))
        .collect();
    // The bundle has 80,000 messages, and the limit is 30,000. After four rounds above it the
    // bundle is split into halves of 40,000, and after four more rounds each half is split.
    assert_eq!(splits, [(4, 1), (8, 2)]);
    assert!(rounds.iter().any(|round| !round.moves.is_empty()));
    let brokers = ending.load.brokers.values();
    let bundles: Vec<_> = brokers
        .flat_map(|broker_load| broker_load.bundles.values().flatten())
        .collect();
    assert_eq!(bundles.len(), 4);
    assert_eq!(
        bundles
            .iter()
            .map(|bundle_load| bundle_load.topics)
            .sum::<u64>(),
        400
    );
    let gap = points(&ending.load, "hot") - points(&ending.load, "idle");
    assert!(gap.abs() < 15.0, "within the low threshold: {gap}");
    assert!(ending.agrees());
}

#[test]
fn overloaded_broker_reports_no_more_than_its_cpu_limit() {
    let mut scenario = Scenario::new(&hot_and_idle());
    let what = EventKind::Traffic(TrafficChange {
        factor: 3.0,
        of: None,
    });
    scenario.events.push(Event { round: 1, what });
    scenario.rounds.max = 1;
    let (rounds, _) = run(scenario.clone());
    assert_eq!(points(&rounds[0].load, "hot"), 100.0);

    // The measures show the demand: 10 points when idle, and three times 80 for the bundles.
    let mut fast = FastRun::start(scenario.clone(), Strategy::Avg.settings(Mode::Safe)).unwrap();
    fast.next_round().unwrap();
    let demand = fast.finish().moments[0].standings[0].unwrap().points;
    assert!((demand - 250.0).abs() < 0.01, "{demand}");

    scenario.reporting.noise_percent = 20.0;
    scenario.rounds.max = 8;
    let (rounds, _) = run(scenario);
    assert!(
        rounds
            .iter()
            .all(|round| points(&round.load, "hot") <= 100.0)
    );
}

/// Only the first report of each broker arrives, and it counts for three minutes.
#[test]
fn leader_ignores_reports_that_have_expired() {
    let mut scenario = Scenario::new(&hot_and_idle());
    scenario.reporting.interval = Duration::from_secs(60);
    scenario.reporting.loss_percent = 100.0;
    scenario.rounds.max = 5;
    let (rounds, _) = run(scenario);
    assert_eq!(rounds[2].plan.brokers.len(), 2);
    assert!(rounds[4].plan.brokers.is_empty());
}

/// Under the default protocol, a move is an offer, a release, an assignment and a claim.
#[test]
fn moves_begin_with_an_offer() {
    let mut scenario = Scenario::new(&hot_and_idle());
    scenario.rounds.max = 1;
    let (_, before) = run(scenario.clone());
    scenario.rounds.max = 2;
    scenario.balance.moves_per_round_max = 1;
    let (_, after) = run(scenario);
    assert!(after.end.get() - before.end.get() >= 4);
}
