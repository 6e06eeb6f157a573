//! The avg strategy on a metric of the application.

use crate::support::load::*;
use deedbook::ids::BrokerId;
use deedbook::planner::avg::{Config, Mode};
use deedbook::planner::{
    Constraints, Context, DryRun, KeepReason, LoadReport, Plan, Resource, Settings, StopReason,
    Strategy, Traffic,
};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::collections::BTreeMap;
use std::time::Duration;

/// A report with these connections in the bundles from `first` on.
fn connections(first: u32, amounts: &[f64]) -> LoadReport {
    let bundles = (first..).map(bundle);
    LoadReport::new().amounts("connections", bundles.zip(amounts.iter().copied()))
}

/// Runs `avg` on these reports, and returns the first plan with moves, or the last plan if none has
/// any.
fn plan_by_metric<const N: usize>(config: Config, reports: [LoadReport; N]) -> Plan {
    let (load, context) = Context::split(["a", "b", "c"].map(broker).into_iter().zip(reports));
    let mut run = DryRun::new(Settings::Avg(config))
        .unwrap()
        .with_context(context);
    while run.round(&load, &Constraints::default()) {}
    run.finish(&load).plan
}

fn moved(plan: &Plan) -> Vec<u32> {
    let bundles = plan.moves.iter().map(|planned| &planned.bundle);
    bundles.map(|bundle| bundle.range().lower()).collect()
}

/// Half of the difference is 20 connections, but the fair share of `b` is 13.3.
#[test]
fn metric_plan_moves_at_most_a_fair_share_and_shows_no_rates() {
    let busy = connections(0, &[9.0, 8.0, 8.0, 7.0, 4.0, 4.0]);
    let plan = plan_by_metric(
        Config::default(),
        [busy, LoadReport::new(), LoadReport::new()],
    );
    assert_eq!(moved(&plan), [0, 4]);
    assert!(
        plan.moves
            .iter()
            .all(|planned| planned.load == Traffic::default())
    );
    let verdict = &plan.brokers[&broker("a")];
    assert_eq!(verdict.score.as_ref().unwrap().to_string(), "150.0 points");
    assert!(
        verdict
            .kept
            .iter()
            .all(|(_, reason)| *reason == KeepReason::NoRoom)
    );
    assert_eq!(plan.pairs[0].amount, None);
}

#[test]
fn metric_moves_a_bundle_that_exceeds_the_share_and_keeps_one_that_would_not_help() {
    let plan = |amounts| {
        let reports = [
            connections(0, amounts),
            LoadReport::new(),
            LoadReport::new(),
        ];
        plan_by_metric(Config::default(), reports)
    };
    assert_eq!(moved(&plan(&[0.1, 0.1])), [0]);
    let stuck = stopped(&plan(&[40.0]), "a");
    assert!(
        matches!(stuck, Some(StopReason::NothingHelps { .. })),
        "{stuck:?}"
    );
    assert!(plan(&[0.0, 0.0]).moves.is_empty());
}

/// Brokers with 8 of 10 and 12 of 40 connections are even at 4 and 16, although the colder one has
/// more connections.
#[test]
fn metric_is_balanced_by_the_limits_of_the_brokers_whatever_the_resource_weights() {
    let small = connections(0, &[2.0; 4]).limit("connections", 10.0);
    let large = connections(4, &[12.0]).limit("connections", 40.0);
    let mut config = Config::default();
    config.weights.cpu = 0.0;
    assert_eq!(moved(&plan_by_metric(config, [small, large])), [0, 1]);
}

#[test]
fn owner_without_the_metric_is_excluded() {
    let mut silent = LoadReport::new();
    silent.load.bundles.insert(bundle(9), None);
    let plan = plan_by_metric(Config::default(), [connections(0, &[5.0; 4]), silent]);
    assert_eq!(
        (moved(&plan), stopped(&plan, "b")),
        (vec![], Some(StopReason::NoData))
    );
}

#[test]
fn metric_is_ignored_in_reference_mode_or_with_usage_and_traffic() {
    let reference = Config {
        mode: Mode::Reference,
        ..Config::default()
    };
    let plan = plan_by_metric(reference, [connections(0, &[5.0; 4]), LoadReport::new()]);
    assert!(plan.moves.is_empty());
    let mut reports = [connections(0, &[5.0; 4]), LoadReport::new()];
    for report in &mut reports {
        (report.load.cpu, report.load.traffic) = (Some(Resource::new(9.0, 100.0)), messages(5.0));
    }
    assert!(plan_by_metric(Config::default(), reports).moves.is_empty());
}

/// Four hours of 96 bundles with uneven connections on six brokers, in rounds of a minute. Returns
/// the mean ratio of the busiest broker to the average, and the share of all connections that
/// moved.
fn simulate_connections(strategy: Strategy, workload: &str, seed: u64) -> [f64; 2] {
    const ROUNDS: u32 = 240;
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let minute = Duration::from_secs(60);
    let mut random = move || f64::from(rng.next_u32()) / f64::from(u32::MAX);
    let brokers: [BrokerId; 6] = ["a", "b", "c", "d", "e", "f"].map(broker);
    let used = match workload {
        "all on one" => 1,
        "added broker" => 5,
        _ => 6,
    };
    let bundles = Vec::from_iter((0..96).map(bundle));
    let mut owners = Vec::from_iter((0..96).map(|index| &brokers[index % used]));
    let mut sizes = Vec::from_iter((0..96).map(|_| 10.0 * (3.0 * random()).exp()));
    let mut burst_ends = [0; 96];
    let mut moved_at = BTreeMap::new();
    let mut shedder = strategy.settings(Mode::Safe).build().unwrap();
    let cool_down = shedder.cool_down().unwrap_or(30 * minute);
    let mut peaks = 0.0;
    let mut moved = 0.0;
    for round in 0..ROUNDS {
        let mut amounts = Vec::new();
        for (size, burst_end) in sizes.iter_mut().zip(&mut burst_ends) {
            match workload {
                "drift" => *size *= (0.2 * (random() - 0.5)).exp(),
                "bursts" if random() < 0.01 => *burst_end = round + 3,
                _ => {}
            }
            amounts.push(size.round() * if round < *burst_end { 6.0 } else { 1.0 });
        }
        let own = |broker| {
            let all = bundles.iter().zip(&amounts).zip(&owners);
            let own = all.filter(move |(_, owner)| **owner == broker);
            own.map(|((bundle, amount), _)| (bundle.clone(), *amount))
        };
        let total: f64 = amounts.iter().sum();
        let loads = brokers
            .iter()
            .map(|broker| own(broker).map(|(_, amount)| amount).sum());
        peaks += loads.fold(0.0, f64::max) * 6.0 / total;
        let report = |broker| {
            (
                BrokerId::clone(broker),
                LoadReport::new().amounts("load", own(broker)),
            )
        };
        let (mut load, mut context) = Context::split(brokers.iter().map(report));
        (context.elapsed, context.observed) = (Some(minute), Some(round * minute));
        moved_at.retain(|_, at| (round - *at) * minute < cool_down);
        load.recently_moved.extend(moved_at.keys().cloned());
        for planned in shedder
            .plan_with(&load, &Constraints::default(), &context)
            .moves
        {
            let index = planned.bundle.range().lower() as usize;
            owners[index] = brokers
                .iter()
                .find(|broker| **broker == planned.to)
                .unwrap();
            moved += amounts[index] / total;
            moved_at.insert(planned.bundle, round);
        }
    }
    [peaks / f64::from(ROUNDS), moved]
}

#[test]
#[ignore = "prints the table of benches/README.md"]
fn strategies_for_balance_by_are_compared() {
    for workload in ["all on one", "added broker", "drift", "bursts"] {
        print!("| {workload} |");
        for strategy in [
            Strategy::Payback,
            Strategy::Avg,
            Strategy::Greedy,
            Strategy::Count,
        ] {
            let runs =
                Vec::from_iter((1..=3).map(|seed| simulate_connections(strategy, workload, seed)));
            let mean = |figure: usize| runs.iter().map(|run| run[figure]).sum::<f64>() / 3.0;
            assert!(mean(0) >= 1.0, "the busiest broker is below the average");
            print!(" {:.2}, {:.0} % |", mean(0), 100.0 * mean(1));
        }
        println!();
    }
}

#[test]
fn every_strategy_describes_the_settings_that_built_it() {
    for strategy in Strategy::all().chain([Strategy::Count]) {
        let settings = strategy.settings(Mode::Reference);
        let json = settings.clone().build().unwrap().settings_json().unwrap();
        assert_eq!(serde_json::from_str::<Settings>(&json).unwrap(), settings);
    }
}
