//! Moves bundles away from brokers that the constraints no longer allow for them.

use super::common::legality::{Legality, ProposedMove};
use super::payback::{self, Forecast};
use super::{ClusterLoad, Constraints, Context, Move, Placement, Plan, Trigger};
use crate::ids::{BrokerId, BundleId};
use std::collections::BTreeSet;

/// Adds a move for each bundle that its broker is not allowed to own, if the bundle can move and
/// another broker is allowed to own it. `placement` is the strategy's own, which may exclude
/// further brokers.
pub(super) fn repair(
    plan: &mut Plan,
    (load, constraints, context): (&ClusterLoad, &Constraints, &Context),
    placement: Option<&dyn Placement>,
) {
    // An avoided primary makes room for a secondary, as it does in placement.
    let mut usable = constraints.clone();
    usable.drained.extend(context.avoided.keys().cloned());
    let mut legality = Legality::new(&usable, load);
    let mut forecast = Forecast::new(payback::Config::default(), load, &context.profiles);
    for planned in &plan.moves {
        forecast.shift(&planned.bundle, (&planned.from, &planned.to));
        if let Some(proposed) = reported_move(load, planned) {
            legality.record_move(proposed);
        }
    }
    let moving: BTreeSet<BundleId> = plan
        .departures()
        .map(|(bundle, ..)| bundle.clone())
        .collect();
    let sources = load
        .brokers
        .iter()
        .filter(|(from, _)| !constraints.drained.contains(*from));
    for (from, reported) in sources {
        for (bundle, bundle_load) in &reported.bundles {
            let topics = bundle_load.map_or(0, |bundle_load| bundle_load.topics);
            let Some(rule) = legality.misplaced(bundle, topics, from) else {
                continue;
            };
            if moving.contains(bundle) || legality.keep_reason(bundle).is_some() {
                continue;
            }
            let candidates = load.brokers.keys().filter(|to| {
                legality
                    .deny_reason(ProposedMove::new(bundle, topics, from, to))
                    .is_none()
                    && !context.is_barred(bundle, to)
                    && placement.is_none_or(|own| own.deny(bundle, to).is_none())
            });
            let candidates: Vec<BrokerId> = candidates.cloned().collect();
            let chosen = forecast.destination(bundle, &candidates);
            let Some((to, _)) = chosen.and_then(|to| load.brokers.get_key_value(&to)) else {
                continue;
            };
            legality.record_move(ProposedMove::new(bundle, topics, from, to));
            forecast.shift(bundle, (from, to));
            plan.moves.push(Move {
                bundle: bundle.clone(),
                from: from.clone(),
                to: to.clone(),
                load: bundle_load.map(|load| load.short_term).unwrap_or_default(),
                from_score_after: forecast.score(from).unwrap_or(0.0),
                to_score_after: forecast.score(to).unwrap_or(0.0),
            });
            let verdict = plan.brokers.entry(from.clone()).or_default();
            verdict.kept.retain(|(kept, _)| kept != bundle);
            if verdict.stopped.take().is_some() || verdict.triggered.is_none() {
                let namespace = bundle.namespace().clone();
                verdict.triggered = Some(Trigger::Misplaced { namespace, rule });
            }
        }
    }
}

/// Converts a planned move into the form that the constraints check. Returns `None` if the reports
/// do not list its bundle or one of its brokers.
fn reported_move<'a>(load: &'a ClusterLoad, planned: &Move) -> Option<ProposedMove<'a>> {
    let (from, reported) = load.brokers.get_key_value(&planned.from)?;
    let (to, _) = load.brokers.get_key_value(&planned.to)?;
    let (bundle, bundle_load) = reported.bundles.get_key_value(&planned.bundle)?;
    let topics = bundle_load.map_or(0, |bundle_load| bundle_load.topics);
    Some(ProposedMove::new(bundle, topics, from, to))
}
