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

/// The traffic of a scene's heaviest bundle, relative to a broker's share. In
/// [`ROUND_BEFORE_DEPLOY`], a full broker may get such a bundle because it is taken for an average
/// one. A broker that succeeded two others would still exceed that allowance.
const HEAVIEST_BUNDLE: f64 = 0.6;

/// The seed and the strategy of a run, with one of its figures.
type Outcome = ((u64, Strategy), f64);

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
) -> Vec<Outcome> {
    let mut above = Vec::new();
    for seed in 0..4 {
        let scene = Scene::draw(seed, event, machines, options, &Traces::default());
        for strategy in [Strategy::Avg, Strategy::Payback] {
            let figures = run(&scene, strategy);
            println!("{scene} strategy={strategy} {figures:.2?}");
            let value = figures.get(figure).copied().unwrap_or(f64::INFINITY);
            if value.is_nan() || value > bound {
                above.push(((seed, strategy), value));
            }
        }
    }
    above
}

/// Asserts that only [`ROUND_BEFORE_DEPLOY`] is `above` the usual bound, and that it meets its own.
fn assert_only_round_before_deploy(above: &[Outcome], bound: f64) {
    let is_allowed = |(run, value): &Outcome| *run == ROUND_BEFORE_DEPLOY && *value <= bound;
    assert!(above.iter().all(is_allowed), "{above:?}");
}

#[test]
fn deploy_keeps_the_balance_that_it_found() {
    let above = runs_above(EVEN, "after", Event::Surge1, "equal", brokers(4));
    assert_only_round_before_deploy(&above, EVEN + HEAVIEST_BUNDLE);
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
    let above = runs_above(EVEN, "peak", Event::BlueGreen, "equal", options);
    assert_only_round_before_deploy(&above, EVEN + HEAVIEST_BUNDLE);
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

/// A single successor would get four times the mean, or as much as its limit allows. In
/// [`ROUND_BEFORE_DEPLOY`], the round gives an empty old broker up to a whole share. That broker
/// passes it on unreported, so a new one may end with one share more than the usual bound.
#[test]
fn rollback_spreads_the_bundles_that_had_gathered_on_one_broker() {
    let options = Options {
        starts_gathered: true,
        ..brokers(4)
    };
    let above = runs_above(1.5, "after", Event::BlueGreen, "equal", options);
    assert_only_round_before_deploy(&above, 1.5 + 1.0);
}

#[test]
fn deploy_that_grows_the_cluster_leaves_no_broker_empty() {
    for growth_percent in [30, 100] {
        let options = Options {
            growth_percent,
            ..brokers(3)
        };
        let above = runs_above(0.0, "empty", Event::BlueGreen, "equal", options);
        assert_eq!(above, [], "{growth_percent} %");
    }
}

/// The two empty brokers do not outnumber the three loaded ones, so in a deploy one would wait.
#[test]
fn takeover_leaves_no_broker_empty() {
    let options = Options {
        growth_percent: 60,
        ..brokers(3)
    };
    assert_eq!(runs_above(0.0, "empty", Event::Crash, "equal", options), []);
}

/// A third broker joins two, which this seed loads with about twice the threshold of `avg`.
/// Balancing must remove at least half of the busiest broker's excess over the mean.
#[test]
fn new_broker_is_filled_beside_short_lived_bundles() {
    let options = Options {
        has_short_lived_bundles: true,
        minutes: 10,
        ..brokers(2)
    };
    let scene = Scene::draw(3, Event::ScaleOut, "equal", options, &Traces::default());
    for strategy in [Strategy::Avg, Strategy::Payback] {
        let figures = run(&scene, strategy);
        let bound = figures["after"].midpoint(1.0);
        assert!(figures["after10"] < bound, "{strategy}: {figures:.2?}");
    }
}
