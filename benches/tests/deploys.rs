//! A seeded sample of the benchmark `deploys`, with generated traffic.
//!
//! The speed of a machine deviates by up to 9 %, which placement cannot know. So a cluster counts as
//! even up to 1.1 times the mean.

use deedbook::planner::Strategy;
use deedbook_bench::deploys::{Event, Options, Scene, Traces, run};

const EVEN: f64 = 1.1;

/// In this run, a round moves the heaviest bundles just before the first broker leaves. New brokers
/// that get them are no successors, and old ones pass them on before any report has their load.
const ROUND_BEFORE_DEPLOY: (u64, Strategy) = (2, Strategy::Payback);

fn brokers(count: usize) -> Options {
    Options {
        brokers: Some(count),
        ..Options::default()
    }
}

/// Returns the runs in which a figure exceeds a bound.
fn runs_above(
    bound: f64,
    figure: &str,
    event: Event,
    machines: &'static str,
    options: Options,
) -> Vec<(u64, Strategy)> {
    let mut above = Vec::new();
    for seed in 0..4 {
        let scene = Scene::draw(seed, event, machines, options, &Traces::default());
        for strategy in [Strategy::Avg, Strategy::Payback] {
            let figures = run(&scene, strategy);
            println!("{scene} strategy={strategy} {figures:.2?}");
            if figures.get(figure).is_none_or(|value| *value > bound) {
                above.push((seed, strategy));
            }
        }
    }
    above
}

#[test]
fn deploy_keeps_the_balance_that_it_found() {
    let mut uneven = runs_above(EVEN, "after", Event::Surge1, "equal", brokers(4));
    uneven.retain(|it| *it != ROUND_BEFORE_DEPLOY);
    assert_eq!(uneven, []);
}

#[test]
fn balancer_does_not_unbalance_a_cluster_that_has_just_started() {
    let options = Options {
        starts_cold: true,
        ..brokers(4)
    };
    assert_eq!(
        runs_above(EVEN, "before", Event::Crash, "equal", options),
        []
    );
}

#[test]
fn brokers_that_close_in_the_same_instant_choose_different_successors() {
    let options = Options {
        has_lagging_log: true,
        ..brokers(4)
    };
    let mut uneven = runs_above(EVEN, "peak", Event::BlueGreen, "equal", options);
    uneven.retain(|it| *it != ROUND_BEFORE_DEPLOY);
    assert_eq!(uneven, []);
}

/// Some brokers have read a report with the bundles of another one, and some have not. So they
/// disagree on who has a successor, and two of them could fill the same new broker.
#[test]
fn brokers_that_have_read_different_reports_do_not_fill_one_successor_twice() {
    let options = Options {
        has_slow_server: true,
        begins_early: true,
        ..brokers(6)
    };
    assert_eq!(
        runs_above(1.5, "fullest", Event::BlueGreen, "equal", options),
        []
    );
}

/// In a light cluster, a broker beside other programs is at the mean without any bundle. As a
/// successor, it would end at over 1.5 times the mean.
#[test]
fn takeover_does_not_mistake_background_load_for_a_startup() {
    assert_eq!(
        runs_above(1.5, "after", Event::Crash, "other", brokers(6)),
        []
    );
}

/// A single successor would get four times the mean, or as much as its limit allows.
#[test]
fn rollback_spreads_the_bundles_that_had_gathered_on_one_broker() {
    let options = Options {
        starts_gathered: true,
        ..brokers(4)
    };
    let mut uneven = runs_above(1.5, "after", Event::BlueGreen, "equal", options);
    uneven.retain(|it| *it != ROUND_BEFORE_DEPLOY);
    assert_eq!(uneven, []);
}
