//! A plan under construction, by a strategy that looks at one broker at a time.

use super::candidates::Candidates;
use super::guard::Guard;
use super::kept_bundles::KeptBundles;
use super::legality::ProposedMove;
use crate::ids::{BrokerId, BundleId};
use crate::planner::{
    Amount, BrokerLoad, BrokerVerdict, BundleLoad, ClusterLoad, Constraints, KeepReason, Measure,
    Move, Plan, Score, StopReason, Trigger, Unload,
};
use std::collections::BTreeSet;

/// A plan under construction, with the reports and the checks that each new move needs.
#[derive(Debug)]
pub(crate) struct Draft<'a> {
    pub(crate) load: &'a ClusterLoad,
    constraints: &'a Constraints,
    pub(crate) plan: Plan,
    pub(crate) guard: Guard<'a>,
    /// Whether the plan explains for each bundle why it stays.
    pub(crate) explained: bool,
}

/// The destination of a bundle, and the scores of both brokers after the move, in points.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Destination<'a> {
    pub(crate) broker: &'a BrokerId,
    pub(crate) from_score_after: f64,
    pub(crate) to_score_after: f64,
}

impl<'a> Draft<'a> {
    /// Starts an empty plan. Brokers that are being drained are excluded.
    pub(crate) fn new(
        load: &'a ClusterLoad,
        constraints: &'a Constraints,
        score: impl Fn(&BrokerLoad) -> Option<Score>,
    ) -> Self {
        let verdict = |(broker, report): (&BrokerId, &BrokerLoad)| {
            let drained = constraints.drained.contains(broker);
            let verdict = BrokerVerdict {
                score: score(report),
                bundles: report.bundles.len(),
                stopped: drained.then_some(StopReason::Drained),
                ..BrokerVerdict::default()
            };
            (broker.clone(), verdict)
        };
        let plan = Plan {
            brokers: load.brokers.iter().map(verdict).collect(),
            ..Plan::default()
        };
        Self {
            load,
            constraints,
            plan,
            guard: Guard::new(constraints, load),
            explained: true,
        }
    }

    /// Returns the brokers that are not being drained, sorted by name.
    pub(crate) fn brokers(&self) -> impl Iterator<Item = (&'a BrokerId, &'a BrokerLoad)> + use<'a> {
        let constraints = self.constraints;
        let brokers = self.load.brokers.iter();
        brokers.filter(move |(broker, _)| !constraints.drained.contains(*broker))
    }

    /// Returns the brokers that have a score, with their points. Records a stop reason for the
    /// others and for those in `unsettled`, whose reports do not show an earlier move yet.
    pub(crate) fn scored_brokers(
        &mut self,
        unsettled: &BTreeSet<BrokerId>,
    ) -> Vec<(&'a BrokerId, &'a BrokerLoad, f64)> {
        let mut scored_brokers = Vec::with_capacity(self.load.brokers.len());
        for (broker, of) in self.brokers() {
            let score = self.verdict(broker).and_then(|found| found.score.as_ref());
            match score.map(|score| score.points) {
                _ if unsettled.contains(broker) => self.stop(broker, StopReason::Unsettled),
                Some(points) => scored_brokers.push((broker, of, points)),
                None => self.stop(broker, StopReason::NoData),
            }
        }
        scored_brokers
    }

    /// Returns the plan's verdict about a broker, or `None` if the broker has no report.
    pub(crate) fn verdict(&mut self, broker: &BrokerId) -> Option<&mut BrokerVerdict> {
        self.plan.brokers.get_mut(broker)
    }

    /// Records why no bundle leaves a broker.
    pub(crate) fn stop(&mut self, broker: &BrokerId, stopped: StopReason) {
        if let Some(verdict) = self.verdict(broker) {
            verdict.stopped = Some(stopped);
        }
    }

    /// Plans the move of a bundle: to a destination, or to a broker that placement chooses later.
    pub(crate) fn take(
        &mut self,
        bundle: (&'a BundleId, &BundleLoad),
        from: &'a BrokerId,
        to: Option<&Destination<'a>>,
    ) {
        let to_id = to.map(|to| to.broker);
        self.guard.record(bundle.0, bundle.1.topics, (from, to_id));
        let (bundle, load) = (bundle.0, bundle.1.short_term);
        let bundle = bundle.clone();
        let from = from.clone();
        match to {
            Some(to) => self.plan.moves.push(Move {
                bundle,
                from,
                to: to.broker.clone(),
                load,
                from_score_after: to.from_score_after,
                to_score_after: to.to_score_after,
            }),
            None => self.plan.unloads.push(Unload { bundle, from, load }),
        }
    }

    /// Records why bundles should leave a broker.
    pub(crate) fn trigger(&mut self, broker: &BrokerId, trigger: Trigger) {
        if let Some(verdict) = self.verdict(broker) {
            verdict.triggered = Some(trigger);
            verdict.stopped = None;
        }
    }

    /// Replaces the stop reason `instead_of` with the more precise one that `better` returns, for
    /// every broker that was stopped for that reason.
    pub(crate) fn explain(&mut self, instead_of: &StopReason, better: impl Fn() -> StopReason) {
        for verdict in self.plan.brokers.values_mut() {
            if verdict.stopped.as_ref() == Some(instead_of) {
                verdict.stopped = Some(better());
            }
        }
    }

    /// Whether the plan moves nothing so far.
    pub(crate) fn is_empty(&self) -> bool {
        self.plan.moves.is_empty() && self.plan.unloads.is_empty()
    }

    /// Iterates over a broker's bundles, biggest first, and takes each one for which `keep` returns
    /// no reason. Never takes from a broker with a single bundle.
    pub(crate) fn shed(
        &mut self,
        (broker, of): (&'a BrokerId, &'a BrokerLoad),
        (measure, wanted): (Measure, f64),
        mut keep: impl FnMut(f64) -> Option<KeepReason>,
    ) {
        match of.bundles.len() {
            0 => return self.stop(broker, StopReason::NoBundles),
            1 => return self.stop(broker, StopReason::SoleBundle),
            _ => {}
        }
        let mut kept_bundles = KeptBundles::new(self.explained, of.bundles.len());
        let mut candidates = Candidates::new(of, measure, &mut kept_bundles);
        let mut amount = Amount {
            measure,
            wanted,
            reached: 0.0,
        };
        let before = self.plan.unloads.len();
        while let Some(candidate) = candidates.next(f64::INFINITY) {
            let bundle = candidate.bundle;
            let load = candidate.load;
            let traffic = candidate.traffic;
            let admitted = self.admit((broker, None), bundle, Some(load));
            if let Some(rule) = admitted.err().or_else(|| keep(traffic)) {
                kept_bundles.add(bundle, rule);
                continue;
            }
            amount.reached += traffic;
            self.take((bundle, load), broker, None);
        }
        let none = self.plan.unloads.len() == before;
        if let Some(verdict) = self.verdict(broker) {
            verdict.stopped = none.then_some(StopReason::NoBundleMayMove);
            verdict.amount = Some(amount);
            verdict.kept = kept_bundles.explained();
        }
    }

    /// Checks that a bundle may move, and returns its load or the reason why it stays. `way` is the
    /// source and the destination, which is `None` if placement chooses it.
    pub(crate) fn admit<'b>(
        &mut self,
        way: (&'a BrokerId, Option<&'a BrokerId>),
        bundle: &'a BundleId,
        load: Option<&'b BundleLoad>,
    ) -> Result<&'b BundleLoad, KeepReason> {
        if let Some(kept) = self.guard.legality.keep_reason(bundle) {
            return Err(kept);
        }
        self.offer(way, bundle, load)
    }

    /// Checks that a bundle may move as part of a swap, and returns its load. Unlike
    /// [`admit`](Self::admit), this accepts a bundle that moved recently.
    pub(crate) fn offer<'b>(
        &mut self,
        (from, to): (&'a BrokerId, Option<&'a BrokerId>),
        bundle: &'a BundleId,
        load: Option<&'b BundleLoad>,
    ) -> Result<&'b BundleLoad, KeepReason> {
        if let Some(kept) = self.constraints.keep(bundle) {
            return Err(kept);
        }
        if self.guard.is_moving(bundle) {
            return Err(KeepReason::Disputed);
        }
        let load = load.ok_or(KeepReason::NoData)?;
        let topics = load.topics;
        let proposed = |to| ProposedMove::new(bundle, topics, from, to);
        let legality = &mut self.guard.legality;
        let barred = match to {
            Some(to) => legality.deny_reason(proposed(to)),
            None => legality.deny_reason_everywhere(proposed(from)),
        };
        match barred {
            Some(barred) => Err(KeepReason::NoLegalDestination { barred }),
            None => Ok(load),
        }
    }

    /// Returns the finished plan.
    pub(crate) fn finish(self) -> Plan {
        self.plan
    }
}

/// Returns a filter for [`Draft::shed`] that takes bundles until their total traffic reaches
/// `wanted`. It always takes at least one bundle, and the last one may bring the total above
/// `wanted`.
pub(crate) fn until(wanted: f64) -> impl FnMut(f64) -> Option<KeepReason> {
    let mut collected = 0.0;
    let mut any = false;
    move |traffic| {
        let missing = collected < wanted;
        if any && !missing {
            return Some(KeepReason::NotNeeded);
        }
        collected += traffic;
        any = true;
        None
    }
}
