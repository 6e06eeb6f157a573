//! Goal: the global planner keeps its own guarantees, in addition to those of every strategy: never
//! worse than the avg strategy, better with a longer search, and better than weighted moves.
//! Method: random clusters whose load follows the moves, judged by the next reports.

use crate::support::cases::case_count;
use crate::support::load::*;
use crate::support::weighted_moves;
use deedbook::planner::avg::{self, AvgShedder};
use deedbook::planner::global::{Config, GlobalPlanner};
use deedbook::planner::{ClusterLoad, Constraints, Measure, Mode, Plan, Shedder};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

/// Settings that act at once, and that move the smallest amounts.
fn eager() -> avg::Config {
    avg::Config {
        low_hits: 1,
        high_hits: 1,
        message_rate_min: 0.0,
        throughput_min: 0.0,
        ..avg::Config::default()
    }
}

fn planned(config: Config, load: &ClusterLoad) -> Plan {
    let mut planner = GlobalPlanner::new(config).unwrap();
    planner.plan(load, &Constraints::default())
}

/// Returns a cluster after a plan.
fn after(load: &ClusterLoad, plan: &Plan, follows: Measure) -> ClusterLoad {
    let mut load = load.clone();
    carry_out(&mut load, plan, follows);
    load
}

fn follows() -> impl Strategy<Value = Measure> {
    prop_oneof![Just(Measure::Messages), Just(Measure::Bytes)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(case_count(64)))]

    /// With any limit of moves: after the plan, the imbalance is no higher than after as many moves
    /// of the avg strategy, and if all brokers are within the tolerance, no more traffic moves.
    #[test]
    fn global_plan_is_never_worse_than_avg(
        mut load in closed_cluster(2..51),
        moves_max in prop_oneof![Just(1_usize), Just(4), Just(1000)],
        follows in follows(),
    ) {
        settle(&mut load, follows);
        let mut avg = AvgShedder::new(eager()).unwrap();
        let mut of_avg = avg.plan(&load, &Constraints::default());
        of_avg.moves.truncate(moves_max);
        let plan = planned(Config { moves_max, avg: eager(), ..Config::default() }, &load);
        let [ours, theirs] = [&plan, &of_avg].map(|plan| potential(&after(&load, plan, follows)));
        prop_assert!(ours <= theirs * (1.0 + 1e-6), "{ours} > {theirs}");
    }

    /// A longer search leaves less load above the tolerance or, if that is equal, moves less
    /// traffic; without any step, the plan is that of the avg strategy.
    #[test]
    fn longer_search_gives_a_better_plan(mut load in closed_cluster(2..21)) {
        settle(&mut load, Measure::Messages);
        let plans = [0, 10, 100, 1000, 10_000, 100_000].map(|steps_max| {
            planned(Config { steps_max, avg: eager(), ..Config::default() }, &load)
        });
        let mut avg = AvgShedder::new(eager()).unwrap();
        let of_avg = avg.plan(&load, &Constraints::default());
        let bundles = |plan: &Plan| -> Vec<_> {
            plan.moves.iter().map(|planned| (planned.bundle.clone(), planned.to.clone())).collect()
        };
        prop_assert_eq!(bundles(&plans[0]), bundles(&of_avg));
        let found = plans.iter().filter_map(|plan| plan.search);
        let figures = found.map(|found| (found.excess_after, found.moved_share));
        let figures: Vec<_> = figures.collect();
        for two in figures.windows(2) {
            let [(excess, moved), (excess_next, moved_next)] = [two[0], two[1]];
            let no_more = |a: f64, b: f64| a <= b * (1.0 + 1e-6) + 1e-6;
            prop_assert!(
                no_more(excess_next, excess)
                    && (excess_next < excess * (1.0 - 1e-6) || no_more(moved_next, moved)),
                "{figures:?}"
            );
        }
    }
}

/// The number of clusters.
const CLUSTERS: u32 = 60;

/// An intermediate state of a plan: the score of the hottest broker, and the share of the load that
/// has moved.
type Reached = (f64, f64);

/// Selects one result from the comparison of a cluster.
type Column = fn(&Comparison) -> Reached;

/// The results for one cluster.
struct Comparison {
    before: f64,
    ours: Reached,
    /// The result of the global planner without any tolerance.
    exact: Reached,
    /// The result of weighted moves once they have moved as much load as the global planner.
    theirs: Reached,
    /// The result of weighted moves once their score is as low as that of the global planner.
    as_low: Reached,
    theirs_in_the_end: Reached,
    of_avg: Reached,
}

/// Both methods get the same clusters, with one resource that follows messages. The global planner
/// must end with no hotter broker than weighted moves that move as much, and must not move more
/// than they do for its result.
#[test]
fn global_plan_beats_weighted_moves() {
    let mut runner = TestRunner::deterministic();
    let clusters = case_count(CLUSTERS);
    let mut all = Vec::new();
    for index in 0..clusters {
        let load = one_resource(
            closed_cluster(2..31)
                .new_tree(&mut runner)
                .unwrap()
                .current(),
        );
        let found = compared(&load);
        let (points, moved) = found.ours;
        let (theirs, _) = found.theirs;
        let (_, as_low) = found.as_low;
        assert!(
            points < theirs && moved <= as_low,
            "cluster {index}: {points} points for {moved} of the load; weighted moves: {theirs} \
             points for as much, {as_low} for as few points"
        );
        all.push(found);
    }
    let before = all.iter().map(|result| result.before).sum::<f64>() / f64::from(clusters);
    println!("on average the hottest of {before:.1} points comes to");
    let lines: [(&str, Column); 6] = [
        ("global", |result| result.ours),
        ("global without tolerance", |result| result.exact),
        ("weighted moves, stopped at as much", |result| result.theirs),
        ("weighted moves, stopped as low", |result| result.as_low),
        ("weighted moves, in the end", |result| {
            result.theirs_in_the_end
        }),
        ("avg, one round", |result| result.of_avg),
    ];
    for (name, column) in lines {
        let sum = all
            .iter()
            .map(column)
            .fold((0.0, 0.0), |a, b| (a.0 + b.0, a.1 + b.1));
        let [points, moved] = [sum.0, sum.1].map(|sum| sum / f64::from(clusters));
        println!("{points:.1} for {moved:.3} of the load: {name}");
    }
}

/// Returns a cluster whose brokers report only CPU usage.
fn one_resource(mut load: ClusterLoad) -> ClusterLoad {
    for broker in load.brokers.values_mut() {
        (broker.bandwidth_in, broker.bandwidth_out) = (None, None);
        for bundle in broker.bundles.values_mut().flatten() {
            let traffic = &mut bundle.short_term;
            traffic.throughput_in = traffic.message_rate_in * 1000.0;
            traffic.throughput_out = traffic.message_rate_out * 1000.0;
        }
    }
    settle(&mut load, Measure::Messages);
    load
}

fn compared(load: &ClusterLoad) -> Comparison {
    let avg = eager();
    let config = Config {
        avg,
        ..Config::default()
    };
    let exact = Config {
        tolerance_points: 0.0,
        ..config.clone()
    };
    let ours = reached(load, &planned(config, load));
    let stages = weighted_moves::rebalance(load);
    let reached_at = |stage: &weighted_moves::Stage| (stage.hottest, stage.churn);
    let with_as_much = stages
        .iter()
        .filter(|stage| stage.churn <= ours.1)
        .map(reached_at);
    let theirs = with_as_much
        .reduce(|a, b| if b.0 < a.0 { b } else { a })
        .unwrap();
    let end = stages.last().map(reached_at).unwrap();
    let as_low = stages
        .iter()
        .map(reached_at)
        .find(|stage| stage.0 <= ours.0);
    let mut avg = AvgShedder::new(eager()).unwrap();
    Comparison {
        before: hottest(load),
        ours,
        exact: reached(load, &planned(exact, load)),
        theirs,
        // If weighted moves never get as low, their final share counts.
        as_low: as_low.unwrap_or((end.0, end.1.max(ours.1))),
        theirs_in_the_end: end,
        of_avg: reached(load, &avg.plan(load, &Constraints::default())),
    }
}

fn reached(load: &ClusterLoad, plan: &Plan) -> Reached {
    let brokers = load.brokers.values();
    let all: f64 = brokers.map(|broker| broker.traffic.messages()).sum();
    let moved: f64 = plan
        .moves
        .iter()
        .map(|planned| planned.load.messages())
        .sum();
    (hottest(&after(load, plan, Measure::Messages)), moved / all)
}

fn hottest(load: &ClusterLoad) -> f64 {
    let plan = plan(&mut shedder(Mode::Safe), load);
    let scores = plan
        .brokers
        .values()
        .filter_map(|verdict| verdict.score.as_ref());
    scores.map(|score| score.points).fold(0.0, f64::max)
}
