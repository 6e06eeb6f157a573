//! The balancer enforces the hourly budgets for every strategy, and measures handovers.

use crate::support::load::{bundle_load, cluster, messages};
use crate::support::{broker, bundle};
use deedbook::planner::{Mode, Strategy};
use deedbook::sim::FastRun;
use deedbook::sim::measures::Moved;
use deedbook::sim::scenario::Scenario;
use std::time::Duration;

/// Returns the moves of 100 minutes in which `a` begins with all 90 bundles, at 90 points.
fn moves(strategy: Strategy, change: impl FnOnce(&mut Scenario)) -> Vec<Moved> {
    let mut load = cluster(&[("a", 90.0), ("b", 0.0), ("c", 0.0)]);
    let a = load.brokers.get_mut(&broker("a")).unwrap();
    a.bundles = (0..90)
        .map(|at| (bundle(at, at + 1), bundle_load(messages(1000.0))))
        .collect();
    a.traffic = messages(90_000.0);
    let mut scenario = Scenario::new(&load);
    (scenario.rounds.max, scenario.rounds.quiet) = (100, 100);
    change(&mut scenario);
    let mut run = FastRun::start(scenario, strategy.settings(Mode::Safe)).unwrap();
    while run.next_round().unwrap() {}
    run.finish().moves
}

#[test]
fn budgets_are_replenished_after_an_hour() {
    for strategy in [Strategy::Avg, Strategy::Payback] {
        let of_all = moves(strategy, |scenario| scenario.balance.moves_per_hour_max = 5);
        let of_broker = moves(strategy, |scenario| {
            scenario.balance.moves_per_broker_hour_max = 5
        });
        for moves in [of_all, of_broker] {
            assert_eq!(moves.len(), 10, "{strategy}");
            assert!(moves[5].round - moves[0].round >= 60, "{strategy}");
        }
    }
}

/// No gain repays a cost of five minutes or more within five minutes.
#[test]
fn slow_handovers_raise_the_cost_of_later_moves() {
    let with = |seconds| {
        moves(Strategy::Payback, |scenario| {
            scenario.balance.moves_per_round_max = 2;
            scenario.hand_over = Duration::from_secs(seconds);
        })
    };
    // Fifty moves bring the brokers within the trigger of 15 points.
    assert!(with(1).len() >= 50);
    assert_eq!(with(600).len(), 2);
}
