//! Decides which bundles are too big, and where to cut them.

mod algorithm;
mod config;
mod reason;
mod usage;

pub use algorithm::{
    PartLimits, SplitAlgorithm, TopicLoad, cut_at_positions, cut_by_topic_count, cut_by_traffic,
    cut_in_the_middle,
};
pub use config::Config;
pub use reason::{NoSplitReason, SplitReason};

#[deprecated(note = "renamed to `SplitContext`")]
#[doc(hidden)]
pub use self::SplitContext as Surroundings;
#[deprecated(note = "renamed to `NoSplitReason`")]
#[doc(hidden)]
pub use reason::NoSplitReason as Whole;

use super::{BundleLoad, ClusterLoad, Error, Profile, Profiles};
use crate::ids::{BrokerId, BundleId, Cuts, Namespace};
use crate::planner::common::model::Estimator;
use crate::state::PARTS_MAX;
use std::collections::{BTreeMap, BTreeSet};

/// A bundle is too big if it has more than this share of its broker's limit of a metric.
pub(crate) const METRIC_SHARE_MAX: f64 = 0.5;

/// The known topics of each bundle. Only some algorithms need them.
pub type Topics = BTreeMap<BundleId, Vec<TopicLoad>>;

/// What a round of split planning needs to know besides the load.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SplitContext {
    /// The known topics of each bundle.
    pub topics: Topics,
    /// The bundles that are being split.
    pub splitting: BTreeSet<BundleId>,
    /// The number of bundles of each namespace. For an unlisted namespace, the reported bundles
    /// count.
    pub bundles: BTreeMap<Namespace, usize>,
}

/// A bundle that should be split.
#[derive(Clone, Debug, PartialEq)]
pub struct Split {
    /// The bundle to split.
    pub bundle: BundleId,
    /// The broker that owns the bundle.
    pub broker: BrokerId,
    /// The keys at which to cut the bundle.
    pub cuts: Cuts,
    /// The limit that the bundle exceeds.
    pub reason: SplitReason,
}

/// The splits to make, and the reasons why other bundles that are too big stay whole.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SplitPlan {
    /// The splits, most urgent first.
    pub splits: Vec<Split>,
    /// The bundles that are, or may be, too big but are not split in this round, each with the
    /// reason.
    pub whole: BTreeMap<BundleId, NoSplitReason>,
}

/// Finds bundles that stay too big, like the default strategy of Apache Pulsar.
///
/// The bundle that exceeds its limit by the largest factor comes first, then the one with the wider
/// range; ties are broken by name. [Partitions](crate::Partitions) are never split.
#[derive(Clone, Debug)]
pub struct SplitStrategy {
    config: Config,
    /// The number of rounds in a row in which each bundle was too big.
    hits: BTreeMap<BundleId, u32>,
    /// Whether a bundle can also be too big by its resource usage. Apache Pulsar has no such rule.
    pub(crate) considers_usage: bool,
    estimator: Estimator,
}

/// A bundle that is too big and may be split.
struct Candidate<'a> {
    bundle: &'a BundleId,
    broker: &'a BrokerId,
    reason: SplitReason,
}

impl SplitStrategy {
    /// Creates the strategy, without memory of earlier rounds.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if a setting is out of range.
    pub fn new(config: Config) -> Result<Self, Error> {
        config.check()?;
        Ok(Self {
            config,
            hits: BTreeMap::new(),
            considers_usage: false,
            estimator: Estimator::default(),
        })
    }

    /// Plans one round of splits. `load` may hold the reports of all brokers, or of only one.
    pub fn plan(&mut self, load: &ClusterLoad, context: &SplitContext) -> SplitPlan {
        self.plan_with(load, &Profiles::new(), context)
    }

    /// Plans one round that also considers the metrics of the application.
    #[doc(hidden)]
    pub fn plan_with(
        &mut self,
        load: &ClusterLoad,
        profiles: &Profiles,
        context: &SplitContext,
    ) -> SplitPlan {
        let mut plan = SplitPlan::default();
        let mut candidates = self.candidates(load, profiles, context, &mut plan.whole);
        candidates.sort_by(|a, b| {
            let by_excess = b.reason.excess().total_cmp(&a.reason.excess());
            let width = |one: &Candidate<'_>| one.bundle.range().width();
            let by_width = width(b).cmp(&width(a));
            by_excess.then(by_width).then(a.bundle.cmp(b.bundle))
        });
        let mut counts = count_by_namespace(load);
        counts.extend(context.bundles.iter().map(|(space, count)| (space, *count)));
        for candidate in candidates {
            let count = counts.entry(candidate.bundle.namespace()).or_insert(0);
            let overlaps = |split: &Split| split.bundle.overlaps(candidate.bundle);
            let decided = if plan.splits.iter().any(overlaps) {
                Err(NoSplitReason::Splitting)
            } else if plan.splits.len() >= self.config.splits_per_round_max {
                Err(NoSplitReason::RoundFull)
            } else {
                let known = context.topics.get(candidate.bundle);
                let known = known.map_or(&[][..], Vec::as_slice);
                self.cut(candidate.bundle, known, *count)
            };
            match decided {
                Ok(cuts) => {
                    *count += cuts.as_slice().len();
                    self.hits.remove(candidate.bundle);
                    plan.splits.push(Split {
                        bundle: candidate.bundle.clone(),
                        broker: candidate.broker.clone(),
                        cuts,
                        reason: candidate.reason,
                    });
                }
                Err(whole) => {
                    plan.whole.insert(candidate.bundle.clone(), whole);
                }
            }
        }
        plan
    }

    /// Counts for how many consecutive rounds each bundle has been too big, and returns those that
    /// are ready to split. Records in `whole` why the others are not.
    fn candidates<'a>(
        &mut self,
        load: &'a ClusterLoad,
        profiles: &Profiles,
        context: &SplitContext,
        whole: &mut BTreeMap<BundleId, NoSplitReason>,
    ) -> Vec<Candidate<'a>> {
        let mut hits_before = std::mem::take(&mut self.hits);
        let mut candidates = Vec::new();
        let by_usage = if self.considers_usage {
            usage::oversized(self.estimator.lasting(load).load(), profiles)
        } else {
            BTreeMap::new()
        };
        for (broker, of) in &load.brokers {
            let profile = profiles.get(broker);
            for (bundle, reported) in &of.bundles {
                // The number of partitions never changes.
                if bundle.namespace().is_fixed() {
                    continue;
                }
                let excess = reported.and_then(|reported| self.excess(&reported));
                let excess = excess.or_else(|| metric_excess(profile?, bundle));
                let Some(reason) = excess.or_else(|| by_usage.get(bundle).copied()) else {
                    if reported.is_some_and(|load| !load.short_term.is_sound()) {
                        whole.insert(bundle.clone(), NoSplitReason::UnsoundTraffic);
                    }
                    continue;
                };
                if context.splitting.iter().any(|other| other.overlaps(bundle)) {
                    whole.insert(bundle.clone(), NoSplitReason::Splitting);
                } else if reported.is_some_and(|load| load.topics < 2)
                    || have_one_key(context.topics.get(bundle))
                {
                    whole.insert(bundle.clone(), NoSplitReason::OneTopic);
                } else {
                    let hits = hits_before.remove(bundle).unwrap_or(0).saturating_add(1);
                    self.hits.insert(bundle.clone(), hits);
                    let needed = self.config.hits;
                    if hits > needed {
                        candidates.push(Candidate {
                            bundle,
                            broker,
                            reason,
                        });
                    } else {
                        whole.insert(bundle.clone(), NoSplitReason::Hits { hits, needed });
                    }
                }
            }
        }
        candidates
    }

    /// Returns the first limit that a bundle exceeds.
    fn excess(&self, load: &BundleLoad) -> Option<SplitReason> {
        let config = &self.config;
        let sessions = load.producers.saturating_add(load.consumers);
        if load.topics > config.topics_max {
            return Some(SplitReason::Topics {
                topics: load.topics,
                max: config.topics_max,
            });
        }
        if sessions > config.sessions_max {
            return Some(SplitReason::Sessions {
                sessions,
                max: config.sessions_max,
            });
        }
        if !load.short_term.is_sound() {
            return None;
        }
        let rate = load.short_term.messages();
        let bytes = load.short_term.bytes();
        if rate > config.message_rate_max {
            return Some(SplitReason::MessageRate {
                rate,
                max: config.message_rate_max,
            });
        }
        (bytes > config.bandwidth_max).then_some(SplitReason::Bandwidth {
            bytes,
            max: config.bandwidth_max,
        })
    }

    /// Returns where to cut a bundle, too big or not. `count` is the number of bundles of its
    /// namespace; if there is no room for all parts, only the first cuts are made.
    ///
    /// # Errors
    ///
    /// [`NoSplitReason`] if the namespace has too many bundles, or there is no key to cut at.
    pub fn cut(
        &self,
        bundle: &BundleId,
        known: &[TopicLoad],
        count: usize,
    ) -> Result<Cuts, NoSplitReason> {
        let max = self.config.namespace_bundles_max;
        let room = max.saturating_sub(count);
        if room == 0 {
            return Err(NoSplitReason::NamespaceFull { max });
        }
        let cuts = self.config.cuts(bundle.range(), known);
        let cuts = cuts.ok_or(NoSplitReason::NoCut)?;
        let most = room.min(PARTS_MAX - 1);
        let first: Vec<_> = cuts.as_slice().iter().take(most).copied().collect();
        Cuts::new(first).map_err(|_| NoSplitReason::NoCut)
    }
}

/// Returns the metric in which a bundle is too big by the largest factor. Only metrics with a limit
/// count: without one, no amount is too much for a broker.
fn metric_excess(profile: &Profile, bundle: &BundleId) -> Option<SplitReason> {
    let excesses = profile.metrics.values().filter_map(|metric| {
        let max = metric.limit? * METRIC_SHARE_MAX;
        let amount = *metric.bundles.get(bundle)?;
        (max > 0.0 && amount > max && amount.is_finite())
            .then_some(SplitReason::Metric { amount, max })
    });
    excesses.max_by(|a, b| a.excess().total_cmp(&b.excess()))
}

/// Whether all topics are known to have one key, so that no cut separates them.
fn have_one_key(topics: Option<&Vec<TopicLoad>>) -> bool {
    topics.is_some_and(|topics| {
        let mut keys = topics.iter().map(|topic| topic.key);
        let first = keys.next();
        keys.all(|key| Some(key) == first)
    })
}

/// Counts the reported bundles of each namespace.
fn count_by_namespace(load: &ClusterLoad) -> BTreeMap<&Namespace, usize> {
    let mut counts = BTreeMap::new();
    let bundles = load
        .brokers
        .values()
        .flat_map(|report| report.bundles.keys());
    for bundle in bundles.collect::<BTreeSet<_>>() {
        *counts.entry(bundle.namespace()).or_insert(0) += 1;
    }
    counts
}
