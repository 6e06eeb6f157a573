//! The one planning call, with the rules that hold for every strategy.

use super::common::legality::{Legality, ProposedMove};
use super::common::rules::Rules;
use super::payback::{self, Forecast};
use super::repair::repair;
use super::restrict::restrict_namespace;
use super::{
    BrokerVerdict, ClusterLoad, Constraints, Context, Findings, Move, Placement, Plan, Score,
    Shedder, StopReason, Trigger,
};
use crate::ids::BrokerId;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Successive probes (trial moves to an avoided broker) rotate through this many of the lightest
/// bundles, in case one of them fails on every broker.
const PROBE_CHOICES: usize = 4;

/// Plans one round, and returns the plan with the strategy's findings.
///
/// An [avoided](Context::avoided) broker that is colder than the healthy ones is hidden from the
/// strategy, which would otherwise choose it in every round. A hotter one stays visible, so that it
/// can shed. So does one that might just be slow, so that its share of the load does not go to
/// others. An avoided broker receives at most one bundle, as a test. The plan also moves bundles
/// away from brokers that are not allowed to own them. None of this applies to reference mode.
pub(crate) fn plan_round(
    shedder: &mut dyn Shedder,
    load: &ClusterLoad,
    constraints: &Constraints,
    context: &Context,
) -> (Plan, Option<Findings>) {
    if shedder.is_reference() {
        let plan = shedder.plan_with(load, constraints, context);
        return (plan, shedder.findings().cloned());
    }
    let narrowed = without_barred(load, constraints, context);
    let mut avoided = context.avoided.keys();
    let mut plan = if avoided.any(|broker| load.brokers.contains_key(broker)) {
        plan_around_avoided(shedder, load, &narrowed, context)
    } else {
        shedder.plan_with(load, &narrowed, context)
    };
    if !context.barred.is_empty() {
        // A custom strategy may ignore the lists, and a removed primary is still reserved.
        let rules = Rules::new(constraints, load.brokers.keys());
        plan.moves.retain(|Move { bundle, to, .. }| {
            !context.is_barred(bundle, to) && rules.is_allowed(bundle.namespace(), to)
        });
    }
    if !constraints.allowed.is_empty() || constraints.topics_max.is_some() {
        let placement = own_placement(shedder, context);
        repair(
            &mut plan,
            (load, constraints, context),
            placement.as_deref(),
        );
    }
    (plan, shedder.findings().cloned())
}

/// Returns constraints that also keep each namespace off the brokers that have failed to open it,
/// so that a strategy chooses other bundles for those brokers.
fn without_barred<'a>(
    load: &ClusterLoad,
    constraints: &'a Constraints,
    context: &Context,
) -> Cow<'a, Constraints> {
    let mut narrowed = Cow::Borrowed(constraints);
    if context.barred.is_empty() {
        return narrowed;
    }
    let rules = Rules::new(constraints, load.brokers.keys());
    for (namespace, barred) in &context.barred {
        let usable = load
            .brokers
            .keys()
            .filter(|broker| rules.is_allowed(namespace, broker) && !barred.contains(*broker));
        restrict_namespace(narrowed.to_mut(), namespace, usable.cloned().collect());
    }
    narrowed
}

/// Returns the strategy's own placement, if it has one, so that the caller can ask which brokers it
/// excludes.
fn own_placement(shedder: &dyn Shedder, context: &Context) -> Option<Box<dyn Placement>> {
    let mut placement = shedder.placement(None)?;
    placement.observe_profiles(&context.profiles);
    Some(placement)
}

fn plan_around_avoided(
    shedder: &mut dyn Shedder,
    load: &ClusterLoad,
    constraints: &Constraints,
    context: &Context,
) -> Plan {
    let mut forecast = Forecast::new(payback::Config::default(), load, &context.profiles);
    let hidden = cold_avoided(load, context, &forecast);
    let mut visible = Cow::Borrowed(load);
    for broker in &hidden {
        visible.to_mut().brokers.remove(*broker);
    }
    let mut plan = shedder.plan_with(&visible, constraints, context);
    drop_moves_to_avoided(&mut plan, context);
    for (broker, avoided) in &context.avoided {
        let Some(of) = load.brokers.get(broker) else {
            continue;
        };
        let verdict = plan.brokers.entry(broker.clone());
        let verdict = verdict.or_insert_with(|| BrokerVerdict {
            score: forecast.score(broker).map(Score::from_points),
            bundles: of.bundles.len(),
            ..BrokerVerdict::default()
        });
        let is_hidden = hidden.contains(broker);
        if is_hidden || verdict.stopped.is_some() {
            let fault = avoided.fault;
            verdict.stopped = Some(StopReason::Avoided { fault });
        }
        if is_hidden && avoided.is_probe_due() {
            let input = (load, constraints, context);
            add_probe(&mut plan, shedder, input, &mut forecast, broker);
        }
    }
    plan
}

/// Returns the avoided brokers that are not hotter than the average healthy one.
fn cold_avoided<'a>(
    load: &'a ClusterLoad,
    context: &Context,
    forecast: &Forecast,
) -> BTreeSet<&'a BrokerId> {
    let (mut avoided, healthy): (BTreeSet<_>, _) = load.brokers.keys().partition(|broker| {
        context
            .avoided
            .get(*broker)
            .is_some_and(|avoided| !avoided.is_awaited())
    });
    let scores = healthy.iter().filter_map(|broker| forecast.score(broker));
    let average = super::input::score::average(scores);
    avoided.retain(|broker| forecast.score(broker).is_none_or(|score| score <= average));
    avoided
}

/// Removes the moves to avoided brokers, except one probe where that is due.
fn drop_moves_to_avoided(plan: &mut Plan, context: &Context) {
    let mut probed = BTreeSet::new();
    let mut stopped = BTreeSet::new();
    plan.moves.retain(|planned| {
        let avoided = context.avoided.get(&planned.to);
        let stays = avoided
            .is_none_or(|avoided| avoided.is_probe_due() && probed.insert(planned.to.clone()));
        if !stays {
            stopped.insert(planned.from.clone());
        }
        stays
    });
    for planned in &plan.moves {
        stopped.remove(&planned.from);
    }
    for broker in stopped {
        plan.brokers.entry(broker).or_default().stopped = Some(StopReason::NoLegalDestination);
    }
}

/// Moves a light bundle to an avoided broker, from the hottest broker that has one to spare.
fn add_probe(
    plan: &mut Plan,
    shedder: &dyn Shedder,
    (load, constraints, context): (&ClusterLoad, &Constraints, &Context),
    forecast: &mut Forecast,
    to: &BrokerId,
) -> Option<()> {
    let placement = own_placement(shedder, context);
    let mut legality = Legality::new(constraints, load);
    let moving: BTreeSet<_> = plan.departures().map(|(bundle, ..)| bundle).collect();
    let score = |broker| forecast.score(broker).unwrap_or(0.0);
    let mut sources: Vec<_> = load.brokers.iter().collect();
    sources.retain(|(from, _)| score(from) > score(to) && !constraints.drained.contains(*from));
    sources.sort_by(|a, b| score(b.0).total_cmp(&score(a.0)));
    let turn = context.avoided.get(to)?.failures as usize;
    let (from, bundle, of) = sources.into_iter().find_map(|(from, reported)| {
        let mut movable: Vec<_> = reported.bundles.iter().collect();
        movable.retain(|&(bundle, stats)| {
            let topics = stats.map_or(0, |load| load.topics);
            let proposed = ProposedMove::new(bundle, topics, from, to);
            let denied = placement.as_ref().and_then(|own| own.deny(bundle, to));
            !moving.contains(bundle)
                && legality.keep_reason(bundle).is_none()
                && denied.or_else(|| legality.deny_reason(proposed)).is_none()
        });
        movable.sort_by_cached_key(|(bundle, _)| forecast.points(bundle, from).map(f64::to_bits));
        let (bundle, of) = movable.get(turn % movable.len().clamp(1, PROBE_CHOICES))?;
        Some((from, *bundle, *of))
    })?;
    forecast.shift(bundle, (from, to));
    let probe = Move {
        bundle: bundle.clone(),
        from: from.clone(),
        to: to.clone(),
        load: of.map(|load| load.short_term).unwrap_or_default(),
        from_score_after: forecast.score(from).unwrap_or(0.0),
        to_score_after: forecast.score(to).unwrap_or(0.0),
    };
    // The probe goes first, or a tight move budget could drop it in every round.
    plan.moves.insert(0, probe);
    let verdict = plan.brokers.entry(from.clone()).or_default();
    if verdict.stopped.take().is_some() {
        verdict.triggered = Some(Trigger::Probe { to: to.clone() });
    }
    Some(())
}
