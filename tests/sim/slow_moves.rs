//! Balancing while handovers are slow: a bundle in flight counts for its destination (I12).

use crate::cases::{case_count, quick_or_full};
use deedbook::planner::{Mode, Strategy};
use deedbook::sim::FastRun;
use deedbook::sim::load::{
    Shape, SyntheticBroker, SyntheticCluster, SyntheticHooks, SyntheticNamespace,
};
use deedbook::sim::measures::History;
use deedbook::sim::scenario::{Event, EventKind, Scenario};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::time::Duration;

/// The interval between rounds, which is short to keep the runs cheap. Commands time out after six
/// rounds.
const ROUND: Duration = Duration::from_secs(10);

/// `old` brokers at 90 points with these bundles each, and `new` ones that join before round 2.
pub(crate) fn scale_out(old: u32, new: u32, bundles: u32) -> Scenario {
    let brokers = |name: &str, count, absent| SyntheticBroker {
        name: format!("{name}-{{n}}"),
        count,
        cores: 8,
        network_gigabits: None,
        foreign: None,
        absent,
    };
    let namespace = SyntheticNamespace {
        name: "shop/carts".to_owned(),
        count: 1,
        bundles: old * bundles,
        topics: 1000,
        messages_per_second: 72_000.0 * f64::from(old),
        bytes_per_message: 1024.0,
        messages_per_core: 10_000.0,
        tail: None,
        load: Shape::default(),
        on: Default::default(),
        absent: false,
    };
    let cluster = SyntheticCluster {
        brokers: vec![brokers("old", old, false), brokers("new", new, true)],
        namespaces: vec![namespace],
    };
    let mut scenario = Scenario::synthetic(&cluster).unwrap();
    scenario.rounds.interval = ROUND;
    scenario.balance.cool_down = ROUND * 30;
    scenario.events.extend((1..=new).map(|n| Event {
        round: 2,
        what: EventKind::Return(format!("new-{n}").parse().unwrap()),
    }));
    scenario
}

pub(crate) fn run(scenario: &Scenario, strategy: Strategy) -> History {
    let mut settings = strategy.settings(Mode::Safe);
    if let deedbook::planner::Settings::Transfer(config) = &mut settings {
        config.delay = ROUND * 3;
    }
    let mut run = FastRun::start(scenario.clone(), settings).unwrap();
    while run.next_round().unwrap() {}
    run.finish()
}

fn preparing_for(mut scenario: Scenario, rounds: u32) -> Scenario {
    let mut hooks = SyntheticHooks::default();
    hooks.prepare_time = ROUND * rounds;
    scenario.add_hooks(hooks);
    scenario
}

/// A case for each seed: the size of the cluster, the prepare time, the age of reports, and when
/// the leader changes. `SLOW_MOVES_SEEDS=100` tries more.
fn converges_with_few_extra_moves(strategy: Strategy) {
    let seeds = std::env::var("SLOW_MOVES_SEEDS")
        .map_or(case_count(3).into(), |text| text.parse().unwrap());
    // With 6, a prepare of 30 rounds lasts 30 minutes, and its broker is presumed hung.
    let stretch = std::env::var("SLOW_MOVES_STRETCH").map_or(1, |text| text.parse().unwrap());
    for seed in 0..seeds {
        let mut rng = ChaCha8Rng::seed_from_u64(seed * 100 + strategy as u64);
        let mut below = |bound: u32| rng.next_u32() % bound;
        let mut scenario = scale_out(2 + below(2), 1 + below(2), 12 + below(19));
        (scenario.seed, scenario.rounds.max, scenario.rounds.quiet) = (seed, 1000 * stretch, 40);
        scenario.reporting.interval = ROUND * below(2);
        let prepare = if seed == 0 {
            quick_or_full(8, 30)
        } else {
            below(31)
        };
        for _ in 0..below(3) {
            scenario.change_leader(3 + below(2 * prepare + 5));
        }
        let instant = run(&scenario, strategy).moves.len();
        let slow = run(&preparing_for(scenario, prepare * stretch), strategy);
        let moves = slow.moves.len();
        let rounds = slow.moments.len();
        let case = format!("seed {seed}, prepare of {prepare} rounds");
        assert!(
            rounds < 1000 * stretch as usize,
            "{case}: no rest after {moves} moves"
        );
        assert!(instant > 0 && moves > 0, "{case}: nothing moves");
        assert!(
            moves * 5 <= instant * 6,
            "{case}: {moves} moves for {instant}"
        );
    }
}

macro_rules! for_each_strategy {
    ($($name:ident: $strategy:ident),+) => {
        $(#[test]
        fn $name() {
            converges_with_few_extra_moves(Strategy::$strategy);
        })+
    };
}

for_each_strategy!(
    avg_comes_to_rest: Avg,
    threshold_comes_to_rest: Threshold,
    overload_comes_to_rest: Overload,
    uniform_comes_to_rest: Uniform,
    transfer_comes_to_rest: Transfer,
    global_comes_to_rest: Global,
    payback_comes_to_rest: Payback,
    greedy_comes_to_rest: Greedy,
    count_comes_to_rest: Count
);

/// Two brokers with 15 bundles each give ten to a third. Five may be in flight, so they arrive in
/// two batches, however often the commands time out and the leader changes.
#[test]
fn concurrent_move_limit_survives_timeouts_and_leader_changes() {
    let mut scenario = preparing_for(scale_out(2, 1, 15), 20);
    scenario.balance.moves_at_once_max = 5;
    scenario.change_leader(12);
    let history = run(&scenario, Strategy::Count);
    let arrived_by = |round| {
        history
            .moves
            .iter()
            .filter(|moved| moved.round <= round)
            .count()
    };
    assert_eq!([21, 41, 120].map(arrived_by), [0, 5, 10]);
}
