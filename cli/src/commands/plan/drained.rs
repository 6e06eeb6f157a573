//! Moves from drained brokers.

use super::profiles::Input;
use super::scoring::weights;
use super::splits::Staying;
use deedbook::ids::{BrokerId, BundleId};
use deedbook::internal::placement_for;
use deedbook::planner::payback::{Config, Forecast};
use deedbook::planner::{
    ClusterLoad, Constrained, Constraints, DenyReason, DryRunResult, KeepReason, Move, Placement,
    Settings, StopReason, Traffic,
};
use serde::Serialize;
use std::slice;

/// The bundles that leave drained brokers, and those that stay there.
#[derive(Debug, Default, Serialize)]
pub(super) struct Drained {
    pub(super) moves: Vec<Move>,
    pub(super) kept: Vec<Staying<KeepReason>>,
}

/// A bundle of a drained broker.
struct Leaving<'a> {
    bundle: &'a BundleId,
    from: &'a BrokerId,
    load: Traffic,
}

impl Drained {
    /// Predicts where the bundles of drained brokers will go under the strategy of `result`,
    /// assuming that its planned moves have been made.
    pub(super) fn new(input: Input<'_>, result: &DryRunResult) -> Self {
        let load = input.load;
        let constraints = input.constraints;
        let mut drained = Self::default();
        if constraints.drained.is_empty() {
            return drained;
        }
        let mut forecast = Forecast::new(scoring(&result.settings), load, &input.context.profiles);
        let mut placement = placement(input, &result.settings);
        for planned in &result.plan.moves {
            forecast.shift(&planned.bundle, (&planned.from, &planned.to));
            placement.place(&planned.bundle, slice::from_ref(&planned.to));
        }

        let others = load.brokers.keys();
        let others = others.filter(|broker| !constraints.drained.contains(*broker));
        let others: Vec<BrokerId> = others.cloned().collect();
        let is_avoided = |broker: &BrokerId| {
            let verdict = result.plan.brokers.get(broker);
            verdict
                .is_some_and(|verdict| matches!(verdict.stopped, Some(StopReason::Avoided { .. })))
        };
        for planned in leaving(load, constraints) {
            if let Some(reason) = constraints.keep(planned.bundle) {
                drained.kept.push((planned.bundle.clone(), reason).into());
                continue;
            }
            let barred = placement.barred(planned.bundle, &others);
            let allowed = others.iter().filter(|broker| !barred.contains_key(*broker));
            let healthy = allowed.filter(|broker| !is_avoided(broker));
            let healthy: Vec<_> = healthy.cloned().collect();
            let to = placement.place(planned.bundle, &healthy);
            if let Some(to) = to.or_else(|| placement.place(planned.bundle, &others)) {
                forecast.shift(planned.bundle, (planned.from, &to));
                let score = |broker| forecast.score(broker).unwrap_or(f64::INFINITY);
                drained.moves.push(Move {
                    bundle: planned.bundle.clone(),
                    from: planned.from.clone(),
                    load: planned.load,
                    from_score_after: score(planned.from),
                    to_score_after: score(&to),
                    to,
                });
            } else {
                let by_places = (barred.len() < others.len()).then_some(DenyReason::LacksLabel);
                let barred = by_places.or(barred.into_values().next());
                let reason = barred.map_or(KeepReason::NoRoom, |barred| {
                    KeepReason::NoLegalDestination { barred }
                });
                let kept = (planned.bundle.clone(), reason);
                drained.kept.push(kept.into());
            }
        }
        drained
    }

    /// Adds the moves of the drains to a result, and the bundles that stay on drained brokers.
    pub(super) fn added_to(input: Input<'_>, mut result: DryRunResult) -> DryRunResult {
        let (Self { moves, kept }, load) = (Self::new(input, &result), input.load);
        for Staying { bundle, reason } in kept {
            let owns = |broker: &BrokerId| {
                let broker_load = load.brokers.get(broker);
                broker_load.is_some_and(|broker_load| broker_load.bundles.contains_key(&bundle))
            };
            let mut verdicts = result.plan.brokers.iter_mut();
            if let Some((_, verdict)) = verdicts.find(|(broker, _)| owns(broker)) {
                verdict.kept.push((bundle, reason));
            }
        }
        if !moves.is_empty() {
            result.plan.moves.extend(moves);
            result.effect = result.plan.effect(load);
        }
        result
    }

    /// Returns the expected score of a broker that sheds or receives a bundle, or `None` if it is
    /// unknown.
    pub(super) fn score_after(&self, broker: &BrokerId) -> Option<f64> {
        last_score(broker, &self.moves).filter(|score| score.is_finite())
    }
}

/// A broker's score after the last move that involves it.
pub(super) fn last_score(broker: &BrokerId, moves: &[Move]) -> Option<f64> {
    moves.iter().rev().find_map(|planned| {
        let source = (planned.from == *broker).then_some(planned.from_score_after);
        source.or_else(|| (planned.to == *broker).then_some(planned.to_score_after))
    })
}

/// Returns the settings for a forecast that scores brokers in the same way as the given strategy.
fn scoring(settings: &Settings) -> Config {
    if let Settings::Payback(config) = settings {
        return config.clone();
    }
    let mut config = Config::default();
    config.weights = weights(settings);
    config
}

/// Builds the placement that brokers use with this strategy, and gives it the load reports.
/// Reference mode places at random, which cannot be predicted, so the plan proposes the coldest
/// brokers instead.
fn placement(input: Input<'_>, settings: &Settings) -> Constrained {
    let of_strategy = |settings: Settings| placement_for(&*settings.build().ok()?, None);
    let inner = of_strategy(settings.clone())
        .or_else(|| of_strategy(Settings::Payback(scoring(settings))))
        .expect("the dry run has checked the settings, and payback has a placement");
    let mut placement = Constrained::new(inner, input.constraints.clone());
    for (broker, report) in &input.load.brokers {
        for bundle in report.bundles.keys() {
            placement.follow(bundle, Some(broker));
        }
    }
    placement.observe_profiles(&input.context.profiles);
    // Reports do not show the age of a broker, and few plans are made within minutes of a start.
    placement.observe_established(&Vec::from_iter(input.load.brokers.keys().cloned()));
    placement.observe(input.load);
    placement
}

/// The bundles of all drained brokers, in the order in which the brokers hand them over.
fn leaving<'a>(load: &'a ClusterLoad, constraints: &Constraints) -> Vec<Leaving<'a>> {
    let mut leaving = Vec::new();
    for (from, broker_load) in &load.brokers {
        if !constraints.drained.contains(from) {
            continue;
        }
        // A Pulsar broker checks its own health in this namespace, which is never handed over.
        let own = format!("pulsar/{from}");
        let bundles = broker_load.bundles.iter();
        for (bundle, known) in bundles.filter(|(id, _)| id.namespace().as_str() != own) {
            let load = known.map(|known| known.short_term).unwrap_or_default();
            leaving.push(Leaving { bundle, from, load });
        }
    }
    leaving
}
