//! Goal: a plan explains everything, and does not overstate its effect. Method: every strategy on
//! clusters generated from seeds.
//!
//! `DEEDBOOK_SEEDS=100..200 cargo test --test planner explanations` runs other seeds.

use crate::every_strategy;
use crate::support::load::{carry_out, potential, settle};
use crate::support::random_load::{cluster, constraints, eager, follows, for_each_seed};
use deedbook::planner::{BundleOutcome, Constraints, Measure, Mode, Settings, Strategy, compare};

/// Returns whether a strategy gives a reason for each bundle that stays, and not only for each
/// broker.
fn explains_bundles(strategy: Strategy) -> bool {
    !matches!(strategy, Strategy::Greedy | Strategy::Count)
}

/// Each broker sheds a bundle or has a reason, and each bundle of a shedding broker moves or has
/// the rule that keeps it.
#[test]
fn every_broker_and_every_bundle_is_explained() {
    for_each_seed("every_broker_and_every_bundle_is_explained", |rng| {
        let mut load = cluster(rng, 2..21);
        settle(&mut load, Measure::Messages);
        for strategy in every_strategy() {
            let constraints = constraints(rng, &load);
            let mut shedder = eager(strategy, rng).build().unwrap();
            let plan = shedder.plan(&load, &constraints);
            for (name, of) in &load.brokers {
                let gives = plan.brokers[name].stopped.is_none();
                assert_eq!(plan.cause(name).is_some(), gives, "{strategy}: {name}");
                for bundle in of.bundles.keys().filter(|_| explains_bundles(strategy)) {
                    let outcome = plan.outcome(bundle, &load);
                    let known = match outcome {
                        BundleOutcome::Moves { because, .. } => gives && because.is_some(),
                        BundleOutcome::Kept { owner, .. } => owner == name,
                        BundleOutcome::OwnerGivesNothing { owner, .. } => owner == name && !gives,
                        _ => false,
                    };
                    assert!(known, "{strategy}: {bundle}: {outcome}");
                }
            }
        }
    });
}

/// Returns the same settings, without explanations of single bundles.
fn briefly(settings: &Settings) -> Settings {
    let mut text = serde_json::to_value(settings).unwrap();
    let of_avg = settings.strategy() == Strategy::Global;
    let config = if of_avg { &mut text["avg"] } else { &mut text };
    config["explain_bundles"] = false.into();
    serde_json::from_value(text).unwrap()
}

/// Explaining single bundles changes no decision: the moves, their order, the amounts and the
/// reasons of the brokers are the same.
#[test]
fn explaining_bundles_changes_no_decision() {
    for_each_seed("explaining_bundles_changes_no_decision", |rng| {
        let mut load = cluster(rng, 2..21);
        settle(&mut load, Measure::Messages);
        for strategy in every_strategy().filter(|strategy| explains_bundles(*strategy)) {
            let constraints = constraints(rng, &load);
            for settings in [eager(strategy, rng), strategy.settings(Mode::Reference)] {
                let mut brief = briefly(&settings).build().unwrap();
                let mut full = settings.build().unwrap();
                for _ in 0..9 {
                    let mut expected = full.plan(&load, &constraints);
                    for verdict in expected.brokers.values_mut() {
                        verdict.kept.clear();
                    }
                    assert_eq!(brief.plan(&load, &constraints), expected, "{strategy}");
                }
            }
        }
    });
}

/// The expected effect of a plan is no better than the real one, whatever the load follows.
#[test]
fn expected_effect_is_no_better_than_the_real_one() {
    for_each_seed("expected_effect_is_no_better_than_the_real_one", |rng| {
        let follows = follows(rng);
        let mut load = cluster(rng, 2..21);
        settle(&mut load, follows);
        let all = Vec::from_iter(every_strategy().map(|strategy| eager(strategy, rng)));
        for found in compare(&load, &Constraints::default(), all).unwrap() {
            let strategy = found.settings.strategy();
            let before = potential(&load);
            let mut after = load.clone();
            carry_out(&mut after, &found.plan, follows);
            let after = potential(&after);
            let near = |a: f64, b: f64| (a - b).abs() <= 1e-6 * b;
            assert!(near(found.effect.imbalance_before, before), "{strategy}");
            let promised = found.effect.imbalance_after.unwrap();
            assert!(
                after <= promised * (1.0 + 1e-6),
                "{strategy}: {after} {promised}"
            );
            // The others lower a measure of their own.
            if Strategy::ALL.contains(&strategy) {
                assert!(promised <= before * (1.0 + 1e-6), "{strategy}");
            }
        }
    });
}
