//! Moves from drained brokers.

use super::expected::{ExpectedLoad, Needs, has_resources, weights};

use super::profiles::Input;
use super::splits::Staying;
use deedbook::ids::{BrokerId, BundleId};
use deedbook::planner::payback::{Config, Forecast};
use deedbook::planner::{
    ClusterLoad, Constrained, Constraints, DenyReason, DryRunResult, InTurn, KeepReason, Move,
    Placement, Profiles, Settings, StopReason, Traffic,
};
use serde::Serialize;
use std::collections::BTreeMap;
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
    needs: Needs,
    /// Its contribution to its broker's score, in points.
    points: f64,
}

/// The expected load of each broker.
enum Expected<'a> {
    ByResources(BTreeMap<&'a BrokerId, ExpectedLoad>),
    /// With metrics and placement rules, for the strategy that knows them.
    ByProfiles(Box<Forecast>),
}

impl Drained {
    /// Assigns the bundles, the heaviest first, each to the broker that then has the lowest score.
    /// The moves of the plan count as done.
    pub(super) fn new(input: Input<'_>, result: &DryRunResult) -> Self {
        let (load, constraints) = (input.load, input.constraints);
        let mut drained = Self::default();
        if constraints.drained.is_empty() {
            return drained;
        }
        let mut expected = Expected::new(load, &input.context.profiles, result);
        let leaving = expected.leaving(load, constraints);

        let others = load.brokers.keys();
        let others = others.filter(|broker| !constraints.drained.contains(*broker));
        let others: Vec<BrokerId> = others.cloned().collect();
        // It only counts what the constraints need: each bundle has a single candidate.
        let mut placement = Constrained::new(Box::new(InTurn::new()), constraints.clone());
        placement.observe(load);
        for one in &result.plan.moves {
            placement.place(&one.bundle, slice::from_ref(&one.to));
        }
        let is_avoided = |broker: &BrokerId| {
            let verdict = result.plan.brokers.get(broker);
            verdict
                .is_some_and(|verdict| matches!(verdict.stopped, Some(StopReason::Avoided { .. })))
        };
        for one in leaving {
            if let Some(reason) = constraints.keep(one.bundle) {
                drained.kept.push((one.bundle.clone(), reason).into());
                continue;
            }
            let barred = placement.barred(one.bundle, &others);
            let allowed = others.iter().filter(|broker| !barred.contains_key(*broker));
            let healthy = allowed.clone().filter(|broker| !is_avoided(broker));
            let to = expected.destination(&one, healthy);
            if let Some(to) = &to.or_else(|| expected.destination(&one, allowed)) {
                placement.place(one.bundle, slice::from_ref(to));
                drained.moves.push(expected.give(&one, to));
            } else {
                let by_places = (barred.len() < others.len()).then_some(DenyReason::LacksLabel);
                let barred = by_places.or(barred.into_values().next());
                let reason = barred.map_or(KeepReason::NoRoom, |barred| {
                    KeepReason::NoLegalDestination { barred }
                });
                let kept = (one.bundle.clone(), reason);
                drained.kept.push(kept.into());
            }
        }
        drained
    }

    /// The result with the moves of the drains, and with the bundles that stay on drained brokers.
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

    /// The expected score of a broker that sheds or receives a bundle; none if it is unknown.
    pub(super) fn score_after(&self, broker: &BrokerId) -> Option<f64> {
        last_score(broker, &self.moves).filter(|score| score.is_finite())
    }
}

/// A broker's score after the last move that involves it.
pub(super) fn last_score(broker: &BrokerId, moves: &[Move]) -> Option<f64> {
    moves.iter().rev().find_map(|one| {
        let source = (one.from == *broker).then_some(one.from_score_after);
        source.or_else(|| (one.to == *broker).then_some(one.to_score_after))
    })
}

impl<'a> Expected<'a> {
    /// The load after the moves of a plan.
    fn new(load: &'a ClusterLoad, profiles: &Profiles, result: &DryRunResult) -> Self {
        let weights = weights(&result.settings);
        let brokers = load.brokers.iter();
        let brokers =
            brokers.map(|(broker, broker_load)| (broker, ExpectedLoad::new(broker_load, weights)));
        let mut expected = match &result.settings {
            Settings::Payback(config) => {
                Self::ByProfiles(Box::new(Forecast::new(config.clone(), load, profiles)))
            }
            _ if !has_resources(load) => {
                Self::ByProfiles(Box::new(Forecast::new(Config::default(), load, profiles)))
            }
            _ => Self::ByResources(brokers.collect()),
        };
        for one in &result.plan.moves {
            if let Some(source) = load.brokers.get(&one.from) {
                let known = source.bundles.get(&one.bundle).and_then(Option::as_ref);
                expected.shift(&one.bundle, Needs::new(known, source), &one.from, &one.to);
            }
        }
        expected
    }

    /// The bundles of all drained brokers, the heaviest first.
    fn leaving(&self, load: &'a ClusterLoad, constraints: &Constraints) -> Vec<Leaving<'a>> {
        let mut leaving = Vec::new();
        for (from, broker_load) in &load.brokers {
            if !constraints.drained.contains(from) {
                continue;
            }
            // The broker checks its own health in this namespace, which ends with it.
            let own = format!("pulsar/{from}");
            let bundles = broker_load.bundles.iter();
            for (bundle, known) in bundles.filter(|(id, _)| id.namespace().as_str() != own) {
                let needs = Needs::new(known.as_ref(), broker_load);
                let points = match self {
                    Self::ByResources(all) => all.get(from).map(|expected| expected.points(needs)),
                    Self::ByProfiles(forecast) => forecast.points(bundle, from),
                };
                leaving.push(Leaving {
                    bundle,
                    from,
                    load: known.map(|known| known.short_term).unwrap_or_default(),
                    needs,
                    points: points.unwrap_or(0.0),
                });
            }
        }
        // The sort is stable: of equally heavy bundles the names decide.
        leaving.sort_by(|a, b| b.points.total_cmp(&a.points));
        leaving
    }

    /// The broker that would have the lowest score with one more bundle.
    fn destination<'b>(
        &mut self,
        one: &Leaving<'_>,
        brokers: impl Iterator<Item = &'b BrokerId>,
    ) -> Option<BrokerId> {
        let all = match self {
            Self::ByResources(all) => all,
            Self::ByProfiles(forecast) => {
                return forecast.destination(one.bundle, &Vec::from_iter(brokers.cloned()));
            }
        };
        let with_it = brokers.filter_map(|broker| Some((broker, all.get(broker)?.with(one.needs))));
        let lowest = with_it.min_by(|(_, a), (_, b)| a.compare(b));
        lowest.map(|(broker, _)| broker.clone())
    }

    /// Moves a bundle, and returns the move with the scores after it.
    fn give(&mut self, one: &Leaving<'_>, to: &BrokerId) -> Move {
        self.shift(one.bundle, one.needs, one.from, to);
        let score = |broker: &BrokerId| match &self {
            Self::ByResources(all) => all.get(broker).map_or(0.0, ExpectedLoad::score),
            Self::ByProfiles(forecast) => forecast.score(broker).unwrap_or(f64::INFINITY),
        };
        Move {
            bundle: one.bundle.clone(),
            from: one.from.clone(),
            to: to.clone(),
            load: one.load,
            from_score_after: score(one.from),
            to_score_after: score(to),
        }
    }

    fn shift(&mut self, bundle: &BundleId, needs: Needs, from: &BrokerId, to: &BrokerId) {
        let all = match self {
            Self::ByResources(all) => all,
            Self::ByProfiles(forecast) => return forecast.shift(bundle, (from, to)),
        };
        if let Some(source) = all.get_mut(from) {
            *source = source.without(needs);
        }
        if let Some(target) = all.get_mut(to) {
            *target = target.with(needs);
        }
    }
}
