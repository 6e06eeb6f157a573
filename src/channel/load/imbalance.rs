//! Notices an imbalance that the leader's strategy does not reduce.

use super::peers::Peers;
use crate::balance::{LeaderBalancer, Reported, Round};
use crate::channel::observe::health::Health;
use crate::ids::{BrokerId, BundleId, Epoch};
use crate::planner::{
    BrokerVerdict, KeepReason, MEASURED_METRIC, Plan, Profile, Profiles, StopReason, Traffic,
};
use std::collections::BTreeMap;

/// The number of consecutive rounds without a move after which an imbalance is listed as a problem.
const ROUNDS_TOLERATED: u32 = 10;

/// The change of the score difference, in points, at which the description of an imbalance is
/// updated. Every new description is an event in the broker's log, so it must not follow the noise.
const CHANGE_POINTS: f64 = 5.0;

/// The average number of busy bundles per broker below which a cluster may be too small to balance.
/// With fewer, a single bundle can exceed the default thresholds.
const BUSY_BUNDLES_MIN: usize = 4;

/// The usage, in percent of capacity, from which a hot broker is reported even in a cluster with
/// few bundles.
const BUSY_POINTS: f64 = 50.0;

/// Detects an imbalance that lasts for many rounds of one leader without causing a move.
#[derive(Debug, Default)]
pub(super) struct ImbalanceCheck {
    epoch: Option<Epoch>,
    /// Consecutive rounds with an imbalance and without a move.
    rounds: u32,
    listed: Option<Imbalance>,
    /// The workload of each broker, from the load reports of the current round.
    workloads: BTreeMap<BrokerId, Workload>,
    pub(super) peers: Peers,
}

/// The facts from a broker's load report that its score does not show.
#[derive(Clone, Debug, Default)]
struct Workload {
    /// The number of the broker's bundles that have any load.
    busy_bundles: usize,
    /// Whether all of the broker's load comes from jobs. Their workers spread those, not the
    /// leader.
    has_only_jobs: bool,
    /// Whether the broker reports a limit for any metric. Without a limit, a metric is scored
    /// relative to the average broker, so in an idle cluster a single connection can score 100
    /// points.
    has_metric_limit: bool,
    /// The broker's busiest bundle, and that bundle's share of the broker's load, from 0 to 1.
    busiest: Option<(BundleId, f64)>,
}

#[derive(Debug)]
struct Imbalance {
    difference: f64,
    reason: StopReason,
    description: String,
}

/// A broker that takes part in balancing, with its smoothed score, or its current one if the
/// strategy does not smooth.
struct Scored<'a> {
    broker: &'a BrokerId,
    verdict: &'a BrokerVerdict,
    points: f64,
}

impl Workload {
    fn of(report: &Reported, profile: Option<&Profile>) -> Self {
        let metrics = || profile.iter().flat_map(|profile| profile.metrics.values());
        let loads = report.load.bundles.values().flatten();
        let with_traffic = loads.filter(|load| load.short_term != Traffic::default());
        let busy_bundles = metrics()
            .map(|metric| {
                metric
                    .bundles
                    .values()
                    .filter(|amount| **amount > 0.0)
                    .count()
            })
            .fold(with_traffic.count(), usize::max);
        Self {
            busy_bundles,
            has_only_jobs: has_only_jobs(report, profile),
            has_metric_limit: metrics().any(|metric| metric.limit.is_some()),
            busiest: busiest_bundle(report, profile),
        }
    }
}

fn has_only_jobs(report: &Reported, profile: Option<&Profile>) -> bool {
    let has_amount = |bundle| {
        let mut metrics = profile.iter().flat_map(|profile| profile.metrics.values());
        metrics.any(|metric| metric.bundles.get(bundle) > Some(&0.0))
    };
    let mut has_job = false;
    for (bundle, load) in &report.load.bundles {
        let has_traffic = load.is_some_and(|load| load.short_term != Traffic::default());
        if bundle.namespace().job().is_some() {
            has_job = true;
        } else if has_traffic || has_amount(bundle) {
            return false;
        }
    }
    has_job
}

/// Returns a broker's busiest bundle and its share of the load, by the metric `load`, or by message
/// rate if that is not reported.
fn busiest_bundle(report: &Reported, profile: Option<&Profile>) -> Option<(BundleId, f64)> {
    let metric = profile.and_then(|profile| profile.metrics.get(MEASURED_METRIC));
    let amounts = report.load.bundles.iter().filter_map(|(bundle, load)| {
        let amount = match metric {
            Some(metric) => *metric.bundles.get(bundle)?,
            None => load.as_ref()?.short_term.messages(),
        };
        (amount > 0.0).then_some((bundle, amount))
    });
    let total: f64 = amounts.clone().map(|(_, amount)| amount).sum();
    let (bundle, amount) = amounts.max_by(|a, b| a.1.total_cmp(&b.1))?;
    Some((bundle.clone(), amount / total))
}

impl ImbalanceCheck {
    /// Records the reports of the round that is about to be planned.
    pub(super) fn observe(&mut self, reports: &[Reported], profiles: &Profiles) {
        let workload = |report: &Reported| {
            let profile = profiles.get(&report.broker).map(|profile| &**profile);
            (report.broker.clone(), Workload::of(report, profile))
        };
        self.workloads = reports.iter().map(workload).collect();
    }

    /// Records the round that has just been planned, and returns the problem to list.
    pub(super) fn problem(&mut self, balancer: &LeaderBalancer) -> Option<String> {
        let Round { epoch, plan, .. } = balancer.last()?;
        let found = self.find(plan, balancer.shedder().spread_tolerated());
        let is_moving = plan.departures().next().is_some();
        if found.is_none() || is_moving || self.epoch != Some(*epoch) {
            *self = Self {
                epoch: Some(*epoch),
                ..Self::default()
            };
            return None;
        }
        self.rounds = self.rounds.saturating_add(1);
        if let Some(found) = found.filter(|found| !found.is_awaited())
            && self.rounds >= ROUNDS_TOLERATED
            && !self
                .listed
                .as_ref()
                .is_some_and(|listed| listed.resembles(&found))
        {
            self.listed = Some(found);
        }
        Some(self.listed.as_ref()?.description.clone())
    }

    /// Returns the first imbalance between a broker and the peers that could take its load,
    /// starting with the hottest broker.
    fn find(&self, plan: &Plan, spread_tolerated: Option<f64>) -> Option<Imbalance> {
        let verdicts = plan.brokers.iter();
        let mut scored =
            Vec::from_iter(verdicts.filter_map(|(broker, it)| Scored::new(broker, it)));
        scored.sort_by(|a, b| a.points.total_cmp(&b.points));
        let mut unchecked = Vec::from_iter(scored.iter().filter(|one| {
            let workload = self.workloads.get(one.broker);
            !workload.is_some_and(|workload| workload.has_only_jobs)
        }));
        while let Some(hot) = unchecked.pop() {
            let is_peer = |broker| self.peers.contains(hot.broker, broker);
            let peers = Vec::from_iter(scored.iter().filter(|one| is_peer(one.broker)));
            let workloads = self.workloads.iter().filter(|(broker, _)| is_peer(broker));
            let found = Imbalance::among(hot, &peers, spread_tolerated, &workloads.collect());
            if found.is_some() {
                return found;
            }
            unchecked.retain(|one| !self.peers.covers(hot.broker, one.broker));
        }
        None
    }
}

impl Imbalance {
    /// Returns the imbalance between `hot` and its least loaded peer, if there is one to report.
    /// `peers` includes `hot`, and is sorted by increasing score. `spread_tolerated` is the largest
    /// acceptable difference between their scores. If it is `None`, the strategy must have found
    /// `hot` overloaded, and the difference must exceed `CHANGE_POINTS`.
    fn among(
        hot: &Scored<'_>,
        peers: &[&Scored<'_>],
        spread_tolerated: Option<f64>,
        workloads: &BTreeMap<&BrokerId, &Workload>,
    ) -> Option<Self> {
        let cold = peers.first()?;
        if is_too_small_to_balance(hot, cold, workloads) {
            return None;
        }
        let difference = hot.points - cold.points;
        let is_uneven = match spread_tolerated {
            Some(tolerated) => difference > tolerated,
            None => hot.verdict.triggered.is_some() && difference > CHANGE_POINTS,
        };
        let reason = match hot.verdict.stopped.as_ref().filter(|_| is_uneven)? {
            // The strategy has left this broker out of the comparison.
            StopReason::BelowThreshold { .. } if hot.verdict.bundles == 1 => StopReason::SoleBundle,
            // The last reports are even, and the estimate will follow them.
            StopReason::BelowThreshold { .. } => return None,
            reason => reason.clone(),
        };
        let mean = peers.iter().map(|one| one.points).sum::<f64>() / peers.len() as f64;
        let busiest = workloads
            .get(hot.broker)
            .and_then(|workload| workload.busiest.as_ref());
        let oversized = match busiest {
            Some((bundle, share)) if share * hot.points > mean => {
                format!("; {bundle} alone exceeds a broker's share of the load")
            }
            _ => String::new(),
        };
        let description = format!(
            "{}: {} is at {:.0} points and {} at {:.0}, but {} sheds nothing: {reason}{}{oversized}",
            Health::IMBALANCE,
            hot.broker,
            hot.points,
            cold.broker,
            cold.points,
            hot.broker,
            describe_immovable(hot.verdict),
        );
        Some(Self {
            difference,
            reason,
            description,
        })
    }

    /// Returns whether the strategy is still waiting to see if the imbalance lasts.
    const fn is_awaited(&self) -> bool {
        matches!(
            self.reason,
            StopReason::TooFewHits { .. }
                | StopReason::NoHistory { .. }
                | StopReason::NotLasting { .. }
        )
    }

    fn resembles(&self, other: &Self) -> bool {
        self.reason.rule() == other.reason.rule()
            && (self.difference - other.difference).abs() < CHANGE_POINTS
    }
}

impl<'a> Scored<'a> {
    /// Takes a broker's score from its verdict. Returns `None` for a broker without a score, or one
    /// that is kept empty on purpose.
    fn new(broker: &'a BrokerId, verdict: &'a BrokerVerdict) -> Option<Self> {
        use StopReason::{Avoided, Drained, OnHold, Restarted};
        if matches!(
            verdict.stopped,
            Some(Avoided { .. } | Drained | OnHold | Restarted)
        ) {
            return None;
        }
        let points = verdict.smoothed.unwrap_or(verdict.score.as_ref()?.points);
        Some(Self {
            broker,
            verdict,
            points,
        })
    }
}

/// Whether a cluster has too few busy bundles to be even, and no broker is known to suffer from
/// that. This is the normal state of a new or idle service, so it must not raise an alert.
fn is_too_small_to_balance(
    hot: &Scored<'_>,
    cold: &Scored<'_>,
    workloads: &BTreeMap<&BrokerId, &Workload>,
) -> bool {
    let workload = |one: &Scored<'_>| {
        workloads
            .get(one.broker)
            .copied()
            .cloned()
            .unwrap_or_default()
    };
    let busy_bundles: usize = workloads.values().map(|one| one.busy_bundles).sum();
    let has_few = busy_bundles < BUSY_BUNDLES_MIN * workloads.len();
    let are_spread = workload(hot).busy_bundles <= workload(cold).busy_bundles + 1;

    let resource = hot.verdict.score.as_ref().and_then(|score| score.resource);
    let has_capacity = resource.is_some() || workload(hot).has_metric_limit;
    let needs_relief = has_capacity && hot.points >= BUSY_POINTS;
    has_few && are_spread && !needs_relief
}

/// Describes how many of a broker's bundles are cooling down, pinned or excluded. The broker's own
/// stop reason does not mention them.
fn describe_immovable(verdict: &BrokerVerdict) -> String {
    let rules = [
        (KeepReason::RecentlyMoved, "in their cool-down"),
        (KeepReason::Pinned, "pinned"),
        (KeepReason::ExcludedNamespace, "in excluded namespaces"),
    ];
    let parts = rules.into_iter().filter_map(|(rule, name)| {
        let count = verdict
            .kept
            .iter()
            // The leader pins the partitions of jobs by itself.
            .filter(|(bundle, kept)| *kept == rule && bundle.namespace().job().is_none())
            .count();
        (count > 0).then(|| format!("; bundles {name}: {count} of {}", verdict.bundles))
    });
    parts.collect()
}
