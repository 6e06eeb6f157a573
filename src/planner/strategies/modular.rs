//! What the leader of Apache Pulsar's modular load manager does with the choices of its strategy.

use super::settings::Settings;
use crate::ids::{BrokerId, BundleId, Namespace, key_of};
use crate::planner::common::guard::{AfterMove, BrokerState};
use crate::planner::common::legality::{Legality, ProposedMove};
use crate::planner::{
    ClusterLoad, Constraints, DenyReason, DryRun, DryRunResult, Error, KeepReason,
    LeastLongTermMessageRate, LeastResourceUsage, Mode, Move, Placement, PlacementKind, Plan,
    Shared, Shedder, StopReason, Unload, UsageConfig, Weights, score,
};
use std::collections::{BTreeMap, BTreeSet};

/// The leader of Apache Pulsar's modular load manager.
///
/// Its strategy knows neither exclusions nor placement rules. The leader skips a chosen bundle
/// afterwards if its namespace is excluded, or if it finds no destination but the owner. A skipped
/// bundle has still counted towards the amount to shed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ModularLeader {
    /// Whether only the brokers with the fewest bundles of a namespace are destinations.
    pub distributes_evenly: bool,
    /// The score, in points, above which the leader rejects its first choice of destination, and
    /// chooses again among all allowed brokers.
    pub overloaded_points: f64,
}

/// A strategy whose plans are filtered and redirected by a [`ModularLeader`].
#[derive(Debug)]
struct ModularShedder {
    leader: ModularLeader,
    shedder: Box<dyn Shedder>,
    weights: Weights,
    /// The placement that overrides the strategy's destinations, if there is one.
    placement: Option<Shared>,
}

/// The leader's review of one plan.
struct Review<'a> {
    leader: ModularLeader,
    load: &'a ClusterLoad,
    weights: Weights,
    placement: Option<Shared>,
    legality: Legality<'a>,
    /// The number of bundles of each namespace on each broker. The leader counts them from the
    /// reports, so the moves of the same round change nothing.
    counts: BTreeMap<(&'a Namespace, &'a BrokerId), usize>,
}

impl Default for ModularLeader {
    /// Returns the defaults of Apache Pulsar 5.0.
    fn default() -> Self {
        Self {
            distributes_evenly: false,
            overloaded_points: LeastLongTermMessageRate::OVERLOADED_POINTS,
        }
    }
}

impl ModularLeader {
    /// Whether `settings` select a strategy of Pulsar's modular load manager (`avg`, `threshold`,
    /// `overload` or `uniform`) in reference mode.
    #[must_use]
    pub fn leads(settings: &Settings) -> bool {
        let is_modular = matches!(
            settings,
            Settings::Avg(_)
                | Settings::Threshold(_)
                | Settings::Overload(_)
                | Settings::Uniform(_)
        );
        is_modular && settings.mode() == Mode::Reference
    }

    /// Returns what the leader would do if the load stayed as it is. Destinations that the strategy
    /// leaves open stay open.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if a setting is out of range.
    pub fn dry_run(
        self,
        settings: Settings,
        load: &ClusterLoad,
        constraints: &Constraints,
    ) -> Result<DryRunResult, Error> {
        let (leader, usage) = self.with(&settings);
        let mut run = DryRun::new(settings)?;
        let visible = visible_to_strategy(constraints);
        while run.round(load, &visible) {}
        let mut result = run.finish(load);
        Review::new(leader, load, constraints, usage.weights, None).apply(&mut result.plan);
        result.effect = result.plan.effect(load);
        Ok(result)
    }

    /// Builds a strategy whose plans this leader filters and redirects. With a placement other than
    /// that of `avg`, the leader chooses all destinations by it.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if a setting is out of range.
    pub fn shedder(
        self,
        settings: Settings,
        placement: Option<PlacementKind>,
        seed: u64,
    ) -> Result<Box<dyn Shedder>, Error> {
        let (leader, usage) = self.with(&settings);
        let placement: Option<Box<dyn Placement>> = match placement {
            None | Some(PlacementKind::Avg) => None,
            Some(PlacementKind::LeastLongTermMessageRate) => Some(Box::new(
                LeastLongTermMessageRate::with_limit(seed, leader.overloaded_points, usage.weights),
            )),
            Some(PlacementKind::LeastResourceUsage) => {
                Some(Box::new(LeastResourceUsage::new(seed, usage)?))
            }
            Some(other) => Some(other.build(Mode::Reference, seed)?),
        };
        Ok(Box::new(ModularShedder {
            leader,
            shedder: settings.build()?,
            weights: usage.weights,
            placement: placement.map(Shared::new),
        }))
    }

    /// Returns this leader and the settings of its placement, both with the values from `settings`
    /// that Pulsar's strategies share with them: the weights, the history ratio and the overload
    /// limit.
    fn with(mut self, settings: &Settings) -> (Self, UsageConfig) {
        let mut usage = UsageConfig::default();
        match settings {
            Settings::Avg(config) => usage.weights = config.weights,
            Settings::Threshold(config) => {
                (usage.weights, usage.history_ratio) = (config.weights, config.history_ratio);
            }
            Settings::Overload(config) => {
                (usage.weights, self.overloaded_points) = (config.weights, config.limit_points);
            }
            _ => {}
        }
        (self, usage)
    }
}

/// Returns the constraints that the strategy itself obeys: pinned bundles and drained brokers,
/// which Pulsar does not have. The leader applies the others afterwards.
fn visible_to_strategy(constraints: &Constraints) -> Constraints {
    Constraints {
        drained: constraints.drained.clone(),
        pinned: constraints.pinned.clone(),
        excluded_namespaces: BTreeSet::new(),
        ..Constraints::default()
    }
}

impl Clone for ModularShedder {
    fn clone(&self) -> Self {
        Self {
            shedder: self.shedder.boxed_clone(),
            placement: self.placement.clone(),
            ..*self
        }
    }
}

impl Shedder for ModularShedder {
    fn plan(&mut self, load: &ClusterLoad, constraints: &Constraints) -> Plan {
        let mut plan = self.shedder.plan(load, &visible_to_strategy(constraints));
        if let Some(placement) = &mut self.placement {
            placement.observe(load);
        }
        let placement = self.placement.clone();
        Review::new(self.leader, load, constraints, self.weights, placement).apply(&mut plan);
        plan
    }

    fn is_reference(&self) -> bool {
        true
    }
}

impl<'a> Review<'a> {
    fn new(
        leader: ModularLeader,
        load: &'a ClusterLoad,
        constraints: &'a Constraints,
        weights: Weights,
        placement: Option<Shared>,
    ) -> Self {
        let mut counts = BTreeMap::new();
        for (broker, report) in load.brokers.iter().filter(|_| leader.distributes_evenly) {
            for bundle in report.bundles.keys() {
                *counts.entry((bundle.namespace(), broker)).or_default() += 1;
            }
        }
        Self {
            leader,
            load,
            weights,
            placement,
            legality: Legality::new(constraints, load),
            counts,
        }
    }

    /// Removes the bundles that the leader would skip from `plan`, and changes the destinations
    /// that it would change.
    fn apply(mut self, plan: &mut Plan) {
        let planned = std::mem::take(&mut plan.moves);
        let moves = planned.iter().map(|planned| {
            let bundle = planned.bundle.clone();
            let from = planned.from.clone();
            let load = planned.load;
            (Unload { bundle, from, load }, Some(&planned.to))
        });
        let unloads = std::mem::take(&mut plan.unloads).into_iter();
        let mut decided = Vec::new();
        let mut skipped = Vec::new();
        for (unload, to) in moves.chain(unloads.map(|unload| (unload, None))) {
            match self.destination(&unload, to) {
                Ok(_) if to.is_none() && self.placement.is_none() => plan.unloads.push(unload),
                Ok(to) => decided.push((unload, to)),
                Err(reason) => skipped.push((unload, reason)),
            }
        }
        let destinations = decided.iter().map(|(_, to)| *to);
        let is_unchanged = destinations.eq(planned.iter().map(|planned| &planned.to));
        plan.moves = if is_unchanged {
            planned
        } else {
            self.moves(decided)
        };
        record_skipped(plan, skipped);
    }

    /// Returns where a chosen bundle goes, or why the leader skips it.
    fn destination(
        &mut self,
        unload: &Unload,
        planned: Option<&BrokerId>,
    ) -> Result<&'a BrokerId, KeepReason> {
        let source = self.load.brokers.get_key_value(&unload.from);
        let (from, report) = source.ok_or(KeepReason::NoData)?;
        let owned = report.bundles.get_key_value(&unload.bundle);
        let (bundle, stats) = owned.ok_or(KeepReason::NoData)?;
        if let Some(reason) = self.legality.keep_reason(bundle) {
            return Err(reason);
        }
        let topics = stats.map_or(0, |stats| stats.topics);
        let proposed = |to| ProposedMove::new(bundle, topics, from, to);
        let mut allowed = Vec::new();
        let mut first_rule = None;
        for broker in self.load.brokers.keys() {
            match self.legality.deny_reason(proposed(broker)) {
                None => allowed.push(broker),
                Some(DenyReason::Owner) if self.may_stay(bundle, from) => allowed.push(broker),
                Some(DenyReason::Owner) => {}
                Some(rule) => first_rule = first_rule.or(Some(rule)),
            }
        }
        let candidates = self.with_fewest(bundle.namespace(), &allowed);
        let mut chosen = self.choose(unload, planned, &candidates);
        if chosen.is_some_and(|chosen| self.is_overloaded(chosen)) {
            chosen = self.choose(unload, planned, &allowed);
        }
        if let Some(to) = chosen.filter(|chosen| *chosen != from) {
            self.legality.record_move(proposed(to));
            return Ok(to);
        }
        let barred = match first_rule {
            Some(rule) if allowed.iter().all(|broker| *broker == from) => rule,
            _ if candidates.len() < allowed.len() => DenyReason::Skew,
            _ => DenyReason::Owner,
        };
        Err(KeepReason::NoLegalDestination { barred })
    }

    /// Whether the owner is a candidate for its own bundle. The namespace's list of allowed brokers
    /// may have changed since the bundle was assigned.
    fn may_stay(&self, bundle: &BundleId, owner: &BrokerId) -> bool {
        let listed = self.legality.listed(bundle.namespace());
        listed.is_none_or(|mut listed| listed.any(|broker| broker == owner))
    }

    /// Returns those of `brokers` that have the fewest bundles of `namespace`, or all of them if
    /// the leader does not count bundles.
    fn with_fewest(&self, namespace: &Namespace, brokers: &[&'a BrokerId]) -> Vec<&'a BrokerId> {
        let count = |broker: &BrokerId| self.counts.get(&(namespace, broker)).copied();
        let fewest = brokers.iter().map(|broker| count(broker)).min().flatten();
        let brokers = brokers.iter().copied();
        brokers.filter(|broker| count(broker) == fewest).collect()
    }

    fn choose(
        &mut self,
        unload: &Unload,
        planned: Option<&BrokerId>,
        candidates: &[&'a BrokerId],
    ) -> Option<&'a BrokerId> {
        let find = |name: &BrokerId| candidates.iter().copied().find(|broker| *broker == name);
        if let Some(placement) = &mut self.placement {
            let names = Vec::from_iter(candidates.iter().copied().cloned());
            return find(&placement.place(&unload.bundle, &names)?);
        }
        planned.and_then(find).or_else(|| {
            // Pulsar draws one of the others. The bundle's name replaces its random number.
            let others = candidates.iter().filter(|broker| ***broker != unload.from);
            let others = Vec::from_iter(others.copied());
            let drawn = key_of(&unload.bundle.to_string()) as usize % others.len().max(1);
            others.get(drawn).or(candidates.first()).copied()
        })
    }

    fn is_overloaded(&self, broker: &BrokerId) -> bool {
        let report = self.load.brokers.get(broker);
        let found = report.and_then(|report| score(report, self.weights, Mode::Reference));
        found.is_some_and(|found| found.points > self.leader.overloaded_points)
    }

    /// Returns the moves to these destinations, with the expected scores after each.
    fn moves(&self, decided: Vec<(Unload, &'a BrokerId)>) -> Vec<Move> {
        let mut projections = BTreeMap::new();
        for (broker, report) in &self.load.brokers {
            let state = BrokerState::new(broker, report, self.weights);
            projections.insert(broker.clone(), (state.projection, state.projection));
        }
        let moves = decided.into_iter().filter_map(|(unload, to)| {
            let (reported, source) = projections.get(&unload.from)?;
            let share = reported.load_share_of(&unload.load);
            let after = AfterMove::new(source, &projections.get(to)?.1, &share);
            projections.get_mut(&unload.from)?.1 = after.source;
            projections.get_mut(to)?.1 = after.destination;
            Some(Move {
                bundle: unload.bundle,
                from: unload.from,
                to: to.clone(),
                load: unload.load,
                from_score_after: after.source.scores().worst(),
                to_score_after: after.destination.scores().worst(),
            })
        });
        moves.collect()
    }
}

/// Records in `plan` why the bundles that the leader has skipped stay, and subtracts their traffic
/// from the amounts shed.
fn record_skipped(plan: &mut Plan, skipped: Vec<(Unload, KeepReason)>) {
    let mut shedding = BTreeSet::new();
    shedding.extend(plan.departures().map(|(_, from, _)| from.clone()));
    for (unload, reason) in skipped {
        let Some(verdict) = plan.brokers.get_mut(&unload.from) else {
            continue;
        };
        let pairs = plan.pairs.iter_mut().filter(|pair| pair.hot == unload.from);
        let amounts = pairs.filter_map(|pair| pair.amount.as_mut());
        for amount in amounts.chain(&mut verdict.amount) {
            amount.reached = (amount.reached - amount.measure.of(&unload.load)).max(0.0);
        }
        if !shedding.contains(&unload.from) {
            verdict.stopped = Some(match reason {
                KeepReason::NoLegalDestination { .. } => StopReason::NoLegalDestination,
                _ => StopReason::NoBundleMayMove,
            });
        }
        verdict.kept.push((unload.bundle, reason));
    }
}
