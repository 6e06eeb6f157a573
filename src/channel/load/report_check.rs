//! Finds load reports that the leader's strategy cannot balance by, or a splitter cannot split by.

use crate::balance::{LeaderBalancer, Reported, Round};
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Epoch};
use crate::planner::split::{NoSplitReason, SplitPlan};
use crate::planner::{BrokerLoad, Mode, StopReason, Traffic, Weights, score};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of brokers that a problem description names.
const NAMES_MAX: usize = 3;

/// Compares the reports of each round with the strategy's verdicts.
#[derive(Debug, Default)]
pub(crate) struct ReportCheck {
    /// The brokers whose reports have no valid resource usage.
    without_usage: BTreeSet<BrokerId>,
    /// Whether any report has the traffic of a bundle.
    has_traffic: bool,
    /// The brokers that report the traffic of their bundles, but not its sum.
    without_total: BTreeSet<BrokerId>,
    /// The bundles whose reports count no topics.
    without_topics: Vec<BundleId>,
    /// The hot brokers whose last attempt to shed load found too little traffic to move, or no
    /// suitable bundle, each with the strategy's reason for stopping.
    stuck: BTreeMap<BrokerId, StopReason>,
    /// The leader's epoch, and the time since which its rounds have found no load report at all.
    /// `None` if the last round had a report.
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
        let with_traffic = || reports.iter().filter(|one| has_bundle_traffic(&one.load));
        self.has_traffic = with_traffic().next().is_some();
        self.without_total = with_traffic()
            .filter(|report| report.load.traffic == Traffic::default())
            .map(|report| report.broker.clone())
            .collect();
        let loads = reports.iter().map(|report| &report.load);
        self.without_topics = loads.flat_map(bundles_without_topics).collect();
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
                "no broker reports its load, so nothing is balanced; use \
                 `Builder::balance_by_cpu`, `Builder::balance_by_traffic`, `Builder::balance_by`, \
                 `Channel::report` or `ByCount`"
                    .to_owned()
            });
        }
        self.no_reports_since = None;
        self.update_stuck(round);
        let Some((brokers, defect)) = self.unusable(balancer, round) else {
            return split_problem(&round.splits, &self.without_topics);
        };
        let mut names = Vec::from_iter(brokers.iter().take(NAMES_MAX).map(ToString::to_string));
        let others = brokers.len() - names.len();
        names.extend((others > 0).then(|| format!("{others} more")));
        Some(format!(
            "the balancing strategy cannot use the load reports of {}: {defect}",
            names.join(", ")
        ))
    }

    fn update_stuck(&mut self, round: &Round) {
        use StopReason::{BelowMinimum, BundlesUnknown, NoBundleFits, TooFewHits, TooLittle};

        let mut before = std::mem::take(&mut self.stuck);
        for (broker, verdict) in &round.plan.brokers {
            let reason = match verdict.stopped {
                Some(
                    BelowMinimum { .. } | TooLittle { .. } | NoBundleFits { .. } | BundlesUnknown,
                ) => verdict.stopped.clone(),
                // Reference mode counts its hits again after each attempt. The problem must not
                // disappear in the rounds between two attempts.
                Some(TooFewHits { .. }) => before.remove(broker),
                _ => None,
            };
            if let Some(reason) = reason {
                self.stuck.insert(broker.clone(), reason);
            }
        }
    }

    /// Returns the brokers whose reports the strategy cannot use, and a description of the defect.
    /// If there are several kinds of defect, only the first is returned.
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
        let cannot_choose = |broker: &BrokerId, _: Option<&StopReason>| {
            self.stuck.contains_key(broker) && !self.has_traffic
        };
        let lacks_total = |broker: &BrokerId, _: Option<&StopReason>| {
            is_reference && self.stuck.contains_key(broker) && self.without_total.contains(broker)
        };
        // If the hotter broker has less traffic than its partner, a lower minimum would not help.
        let is_below_minimum =
            |broker: &BrokerId, _: Option<&StopReason>| match self.stuck.get(broker) {
                Some(StopReason::BelowMinimum { messages, bytes }) => {
                    messages.amount > 0.0 || bytes.amount > 0.0
                }
                _ => false,
            };
        let no_total = "they lack the sum of their bundles' traffic; set `BrokerLoad::traffic`";
        let too_little = "they show a hot broker with less traffic than the minimum for a move; \
                          lower `message_rate_min` or `throughput_min`";
        let no_score = "they have no number that it scores; a metric of the application needs \
                        `payback` or safe `avg`, and must come from every broker";
        find(&is_unscored, no_score)
            .or_else(|| find(&is_invalid, "their traffic is negative or not finite"))
            .or_else(|| find(&cannot_choose, "they have no traffic or metric by bundle"))
            .or_else(|| find(&lacks_total, no_total))
            .or_else(|| find(&is_below_minimum, too_little))
    }
}

fn has_bundle_traffic(load: &BrokerLoad) -> bool {
    let mut bundles = load.bundles.values().flatten();
    bundles.any(|bundle| bundle.short_term != Traffic::default())
}

/// The bundles that are reported with a load, but with a topic count of 0.
pub(super) fn bundles_without_topics(load: &BrokerLoad) -> Vec<BundleId> {
    load.bundles
        .iter()
        .filter(|(_, load)| load.is_some_and(|load| load.topics == 0))
        .map(|(bundle, _)| bundle.clone())
        .collect()
}

/// Returns a problem if an oversized bundle is not split because its report counts no topics. The
/// splitter leaves a bundle with fewer than two topics whole. But one that exceeds a limit cannot
/// have none, so its report has left the count out.
pub(super) fn split_problem(plan: &SplitPlan, without_topics: &[BundleId]) -> Option<String> {
    let stays_whole =
        |bundle: &&BundleId| plan.whole.get(*bundle) == Some(&NoSplitReason::OneTopic);
    let bundle = without_topics.iter().find(stays_whole)?;
    Some(format!(
        "{bundle} is too big, but is not split because its load report counts no topics; set \
         `BundleLoad::topics`"
    ))
}
