//! Finds load reports that the leader's strategy cannot balance by.

use crate::balance::{LeaderBalancer, Reported, Round};
use crate::clock::Tick;
use crate::ids::{BrokerId, Epoch};
use crate::planner::{Mode, StopReason, Traffic, Weights, score};
use std::collections::BTreeSet;

/// How many brokers a problem names.
const NAMES_MAX: usize = 3;

/// Compares the reports of each round with the strategy's verdicts.
#[derive(Debug, Default)]
pub(crate) struct ReportCheck {
    /// The brokers whose reports have no valid resource usage.
    without_usage: BTreeSet<BrokerId>,
    /// Whether any report has the traffic of a bundle.
    has_traffic: bool,
    /// The epoch and time of the first of consecutive rounds without any report.
    no_reports_since: Option<(Epoch, Tick)>,
}

impl ReportCheck {
    /// Inspects the reports at the start of a round.
    pub(crate) fn observe(&mut self, reports: &[Reported]) {
        let weights = Weights {
            direct_memory: 1.0,
            ..Weights::default()
        };
        let unscored = reports.iter();
        let unscored = unscored.filter(|report| score(&report.load, weights, Mode::Safe).is_none());
        self.without_usage = unscored.map(|report| report.broker.clone()).collect();
        let bundles = reports.iter().map(|report| &report.load.bundles);
        let mut loads = bundles.flat_map(|bundles| bundles.values().flatten());
        self.has_traffic = loads.any(|load| load.short_term != Traffic::default());
    }

    /// Returns the problem of the round that has just been planned, if it has one.
    pub(crate) fn problem(&mut self, balancer: &LeaderBalancer) -> Option<String> {
        let round = balancer.last()?;
        if round.plan.brokers.is_empty() {
            // Brokers need some time for their first reports.
            let earlier = self
                .no_reports_since
                .filter(|(epoch, _)| *epoch == round.epoch);
            let (_, since) = *self
                .no_reports_since
                .insert(earlier.unwrap_or((round.epoch, round.began)));
            return (round.began.since(since) >= balancer.schedule().report_ttl).then(|| {
                "no broker reports its load, so nothing is balanced; use `Builder::balance_by`, \
                 `Channel::report` or `ByCount`"
                    .to_owned()
            });
        }
        self.no_reports_since = None;
        let (brokers, defect) = self.unusable(balancer, round)?;
        let mut names = Vec::from_iter(brokers.iter().take(NAMES_MAX).map(ToString::to_string));
        let others = brokers.len() - names.len();
        names.extend((others > 0).then(|| format!("{others} more")));
        Some(format!(
            "the balancing strategy cannot use the load reports of {}: {defect}",
            names.join(", ")
        ))
    }

    /// The brokers with the first kind of defect that occurs, and its description.
    fn unusable<'a>(
        &self,
        balancer: &LeaderBalancer,
        round: &'a Round,
    ) -> Option<(Vec<&'a BrokerId>, &'static str)> {
        let find = |is_affected: &dyn Fn(&BrokerId, Option<&StopReason>) -> bool, defect| {
            let mut brokers = Vec::from_iter(round.plan.brokers.keys());
            brokers.retain(|broker| {
                let verdict = round.plan.brokers.get(*broker);
                is_affected(broker, verdict.and_then(|verdict| verdict.stopped.as_ref()))
            });
            (!brokers.is_empty()).then_some((brokers, defect))
        };
        let is_reference = balancer.shedder().is_reference();
        let is_unscored = |broker: &BrokerId, stopped: Option<&StopReason>| {
            stopped == Some(&StopReason::NoData)
                || is_reference && self.without_usage.contains(broker)
        };
        let is_invalid = |broker: &BrokerId, stopped: Option<&StopReason>| {
            let Some(StopReason::UnsoundTraffic { broker: source }) = stopped else {
                return false;
            };
            source == broker
        };
        let cannot_choose = |_: &BrokerId, stopped: Option<&StopReason>| {
            use StopReason::{BelowMinimum, BundlesUnknown, NoBundleFits, TooLittle};
            let is_stuck = matches!(
                stopped,
                Some(BelowMinimum { .. } | TooLittle { .. } | NoBundleFits { .. } | BundlesUnknown)
            );
            is_stuck && !self.has_traffic
        };
        let no_score = "they have no number that it scores; a metric of the application needs \
                        `payback` or safe `avg`, and must come from every broker";
        find(&is_unscored, no_score)
            .or_else(|| find(&is_invalid, "their traffic is negative or not finite"))
            .or_else(|| find(&cannot_choose, "they have no traffic or metric by bundle"))
    }
}
