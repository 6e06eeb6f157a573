//! Goal: the examples in the documents and proposals of Apache Pulsar (above all PIP-364) have the
//! documented results. Method: the same clusters in the reference mode, and in the safe mode where
//! it should differ.

use crate::support::load::{broker, messages, settle};
use crate::support::shedding::{
    apply_plan_to, cluster, departure_count, plan, rule, verdict_of, with_traffic,
};
use deedbook::planner::avg::{self, AvgShedder};
use deedbook::planner::overload::{self, OverloadShedder};
use deedbook::planner::threshold::{self, ThresholdShedder};
use deedbook::planner::uniform::{self, UniformShedder};
use deedbook::planner::{BrokerLoad, Measure, Mode, Resource};

const BOTH: [Mode; 2] = [Mode::Reference, Mode::Safe];

fn threshold(mode: Mode) -> threshold::Config {
    threshold::Config {
        mode,
        throughput_min: 0.0,
        ..threshold::Config::default()
    }
}

/// Asserts that two scores are equal within the single precision of reference mode.
fn assert_points(ours: f64, theirs: f64) {
    assert!((ours - theirs).abs() < 1e-4, "{ours}, expected {theirs}");
}

/// Brokers at 90 and 10 points are evened out to 50, but their smoothed scores are 86 and 14. So 36
/// more points leave the first one, which gives loads of 14 and 86, and scores of 78.8 and 21.2.
/// The first broker still sheds.
#[test]
fn history_scoring_overestimates_a_broker_after_its_unloads() {
    let mut shedder = ThresholdShedder::new(threshold(Mode::Reference)).unwrap();
    for (a, b, score_a, score_b) in [
        (90, 10, 90.0, 10.0),
        (50, 50, 86.0, 14.0),
        (14, 86, 78.8, 21.2),
    ] {
        let points = |count| vec![1.0; count];
        let plan = plan(&mut shedder, &cluster(&[&points(a), &points(b)]));
        assert_points(verdict_of(&plan, "a").smoothed.unwrap(), score_a);
        assert_points(verdict_of(&plan, "b").smoothed.unwrap(), score_b);
        assert!(departure_count(&plan, "a") > 0, "{a} and {b}");
        assert_eq!(departure_count(&plan, "b"), 0);
    }
}

/// The brokers start at 90 and 10 points, and unloaded bundles go to the second one. The first ends
/// with less load than the second, and still sheds.
#[test]
fn history_scoring_unloads_too_much() {
    let mut load = cluster(&[&[1.0; 90], &[1.0; 10]]);
    let mut shedder = ThresholdShedder::new(threshold(Mode::Reference)).unwrap();
    let mut shed_while_colder = 0;
    for _ in 0..10 {
        let plan = plan(&mut shedder, &load);
        let colder = load.brokers[&broker("a")].bundles.len() < 50;
        shed_while_colder += usize::from(colder && departure_count(&plan, "a") > 0);
        apply_plan_to(&mut load, &plan, "b");
    }
    assert!(shed_while_colder > 3, "{shed_while_colder} rounds");
    assert!(load.brokers[&broker("a")].bundles.len() < 20);
}

/// The brokers have 90 and 10 points. After two rounds over the high threshold, `avg` moves half of
/// the difference, and nothing afterwards.
#[test]
fn avg_strategy_sheds_once() {
    for mode in BOTH {
        let mut load = cluster(&[&[1.0; 90], &[1.0; 10]]);
        let config = avg::Config {
            mode,
            unload_ratio_max: 0.5,
            ..avg::Config::default()
        };
        let mut shedder = AvgShedder::new(config).unwrap();
        for round in 1..=100 {
            let plan = plan(&mut shedder, &load);
            let expected = if round == 2 { 40 } else { 0 };
            assert_eq!(
                departure_count(&plan, "a"),
                expected,
                "{mode:?}, round {round}"
            );
            assert_eq!(departure_count(&plan, "b"), 0, "{mode:?}, round {round}");
            apply_plan_to(&mut load, &plan, "b");
        }
    }
}

/// The brokers have 10, 50 and 70 points. The last has no bundle, only the load of other processes.
/// The average is 43.3, so no broker with bundles is far enough above it.
#[test]
fn threshold_strategy_moves_nothing_on_unequal_machines() {
    let mut load = cluster(&[&[1.0; 10], &[1.0; 50]]);
    let busy_elsewhere = BrokerLoad {
        cpu: Some(Resource::new(70.0, 100.0)),
        ..BrokerLoad::default()
    };
    load.brokers.insert(broker("c"), busy_elsewhere);
    for mode in BOTH {
        let mut shedder = ThresholdShedder::new(threshold(mode)).unwrap();
        for _ in 0..20 {
            let plan = plan(&mut shedder, &load);
            assert!(plan.moves.is_empty() && plan.unloads.is_empty(), "{mode:?}");
            assert_eq!(rule(&plan, "a"), "near_average", "{mode:?}");
            assert_eq!(rule(&plan, "b"), "near_average", "{mode:?}");
            assert_eq!(rule(&plan, "c"), "no_bundles", "{mode:?}");
        }
        // This is the purpose of the lower boundary: the first broker is 33 below the average.
        let config = threshold::Config {
            lower_boundary: true,
            ..threshold(mode)
        };
        let filled = plan(&mut ThresholdShedder::new(config).unwrap(), &load);
        assert!(departure_count(&filled, "b") > 0, "{mode:?}");
    }
}

/// The message rates differ by (50 - 30) / 30 = 66 %, which exceeds the threshold of 50 %.
#[test]
fn uniform_strategy_sheds_at_50000_against_30000_messages() {
    for mode in BOTH {
        for (thousands, uneven) in [(50, true), (45, false)] {
            let bundles = |count| std::iter::repeat_n(messages(1000.0), count);
            let mut load = with_traffic([bundles(thousands), bundles(30)].into_iter());
            settle(&mut load, Measure::Messages);
            let config = uniform::Config {
                mode,
                unload_ratio_max: 0.2,
                ..uniform::Config::default()
            };
            let plan = plan(&mut UniformShedder::new(config).unwrap(), &load);
            // A fifth of the difference of 20,000.
            let expected = if uneven { 4 } else { 0 };
            assert_eq!(
                departure_count(&plan, "a"),
                expected,
                "{mode:?}, {thousands}"
            );
            let reason = if uneven { "gives" } else { "even_enough" };
            assert_eq!(rule(&plan, "a"), reason, "{mode:?}, {thousands}");
        }
    }
}

/// The throughputs differ by a factor of 4.5, which exceeds the threshold of 4.
#[test]
fn uniform_strategy_sheds_at_450_against_100_megabytes() {
    for mode in BOTH {
        for (megabytes, uneven) in [(450, true), (400, false)] {
            let mut load = cluster(&[&vec![1.0; megabytes], &[1.0; 100]]);
            for broker_load in load.brokers.values_mut() {
                broker_load.cpu = broker_load.cpu.map(|cpu| Resource::new(cpu.usage, 1000.0));
            }
            let config = uniform::Config {
                mode,
                unload_ratio_max: 0.2,
                ..uniform::Config::default()
            };
            let plan = plan(&mut UniformShedder::new(config).unwrap(), &load);
            // A fifth of the difference of 350.
            let expected = if uneven { 70 } else { 0 };
            assert_eq!(
                departure_count(&plan, "a"),
                expected,
                "{mode:?}, {megabytes}"
            );
            let amount = verdict_of(&plan, "a").amount.map(|amount| amount.measure);
            assert_eq!(amount, uneven.then_some(Measure::Bytes), "{mode:?}");
        }
    }
}

/// If all brokers are above the limit, all shed, to each other; if none is, a new broker stays
/// empty. The safe mode moves nothing in the first case. In the second it follows the strategy.
#[test]
fn overload_strategy_considers_only_its_limit() {
    let all = cluster(&[&[1.0; 90], &[1.0; 90], &[1.0; 90]]);
    let none = cluster(&[&[1.0; 80], &[1.0; 80], &[]]);
    for mode in BOTH {
        let config = overload::Config {
            mode,
            ..overload::Config::default()
        };
        let mut shedder = OverloadShedder::new(config).unwrap();
        let shed = plan(&mut shedder, &all);
        let everywhere = ["a", "b", "c"].map(|name| departure_count(&shed, name) > 0);
        assert_eq!(everywhere, [mode == Mode::Reference; 3], "{mode:?}");
        let quiet = plan(&mut shedder, &none);
        assert_eq!(rule(&quiet, "a"), "within_limit", "{mode:?}");
        assert_eq!(rule(&quiet, "b"), "within_limit", "{mode:?}");
    }
}
