//! Deploys and crash loops under every safe strategy.
//!
//! `cargo test --test sim deploys -- --nocapture` prints the figures of docs/planner.md.

use deedbook::planner::{Mode, PlacementKind, Strategy};
use deedbook::sim::FastRun;
use deedbook::sim::load::{Shape, SyntheticBroker, SyntheticCluster, SyntheticNamespace};
use deedbook::sim::measures::History;
use deedbook::sim::scenario::{Error, Scenario};
use serde_json::{from_value, json};

const BUNDLES: u32 = 320;
const SHARE: u32 = BUNDLES / 8;

/// Eight brokers at about 60 %, with equally busy bundles.
fn scenario(rounds: u32) -> Scenario {
    let described = SyntheticCluster {
        brokers: vec![SyntheticBroker {
            name: "app-{n}".to_owned(),
            count: 8,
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
            messages_per_second: 400_000.0,
            bytes_per_message: 1024.0,
            messages_per_core: 10_000.0,
            tail: None,
            load: Shape::default(),
            on: [].into(),
            absent: false,
        }],
    };
    let mut scenario = Scenario::synthetic(&described).unwrap();
    (scenario.rounds.max, scenario.rounds.quiet) = (rounds, rounds);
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

#[test]
fn a_deploy_moves_each_bundle_about_once_and_overloads_no_broker() {
    for strategy in Strategy::all().chain([Strategy::Count]) {
        for surge in [1, 2] {
            let mut scenario = scenario(14);
            let deploy = from_value(json!({ "round": 2, "surge": surge })).unwrap();
            scenario.add_deploy(&deploy).unwrap();
            let history = run(&scenario, strategy);
            let counts = counts(&history);
            // A broker hands over what it had in the round before it left.
            let steps = counts
                .windows(2)
                .flat_map(|pair| pair[0].iter().zip(&pair[1]));
            let handed_over: u32 = steps
                .filter_map(|(had, has)| had.filter(|_| has.is_none()))
                .sum();
            let moves = f64::from(handed_over + history.moves.len() as u32) / f64::from(BUNDLES);
            let peak = counts.iter().flatten().flatten().max().unwrap();
            let peak = f64::from(*peak) / f64::from(SHARE);
            let end: Vec<u32> = counts.last().unwrap().iter().flatten().copied().collect();
            let figures =
                format!("{strategy}, surge {surge}: {moves:.2} moves, {peak:.2}, {end:?}");
            println!("{figures}");
            assert!((1.0..=1.1).contains(&moves) && peak <= 1.3, "{figures}");
            assert!(
                end.iter().all(|count| count.abs_diff(SHARE) <= 2),
                "{figures}"
            );
        }
    }
}

#[test]
fn a_broker_in_a_crash_loop_gets_no_bundles_after_its_second_crash() {
    for strategy in Strategy::all().chain([Strategy::Count]) {
        let mut scenario = scenario(22);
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
fn a_second_deploy_is_refused_because_its_names_are_taken() {
    let (mut scenario, deploy) = (scenario(1), from_value(json!({ "round": 1 })).unwrap());
    scenario.add_deploy(&deploy).unwrap();
    assert!(matches!(
        scenario.add_deploy(&deploy),
        Err(Error::NoSuccessor { .. })
    ));
}
