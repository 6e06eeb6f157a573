//! Placement by long-term message rates, including bundles that are placed and not reported yet.

use super::{AtRandom, Placement};
use crate::ids::{BrokerId, BundleId};
use crate::planner::input::score;
use crate::planner::{BrokerLoad, ClusterLoad, Mode, Score, Weights};
use std::collections::BTreeMap;

/// The assumed load of an unreported bundle, in messages per second.
const UNKNOWN_MESSAGES: f64 = 100.0;

/// Returns a random one of the candidates with the fewest messages per second in the long term,
/// including bundles that are placed and not reported yet; any candidate if all are overloaded.
///
/// A bundle counts for the broker it was placed on until a report shows its owner, or that broker
/// leaves. Like Apache Pulsar's `LeastLongTermMessageRate`.
#[derive(Clone, Debug)]
pub struct LeastLongTermMessageRate {
    limit_points: f64,
    weights: Weights,
    random: AtRandom,
    /// Messages per second of each broker; infinite if it is overloaded.
    rates: BTreeMap<BrokerId, f64>,
    /// Messages per second of each reported bundle.
    bundles: BTreeMap<BundleId, f64>,
    placed: BTreeMap<BundleId, (BrokerId, f64)>,
}

impl LeastLongTermMessageRate {
    /// A broker above this many points is overloaded: the default of Apache Pulsar.
    pub const OVERLOADED_POINTS: f64 = 85.0;

    /// Creates the placement without any load. The random seed breaks ties.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::with_limit(seed, Self::OVERLOADED_POINTS, Weights::default())
    }

    /// Creates a placement for which a broker is overloaded if its score, with these `weights`,
    /// exceeds `limit_points`.
    #[must_use]
    pub const fn with_limit(seed: u64, limit_points: f64, weights: Weights) -> Self {
        Self {
            limit_points,
            weights,
            random: AtRandom::new(seed),
            rates: BTreeMap::new(),
            bundles: BTreeMap::new(),
            placed: BTreeMap::new(),
        }
    }

    /// Returns the candidates with the fewest messages per second, one of which is chosen.
    #[must_use]
    pub fn best(&self, candidates: &[BrokerId]) -> Vec<BrokerId> {
        let rate = |broker: &BrokerId| self.expected(broker);
        let least = candidates.iter().map(rate).fold(f64::INFINITY, f64::min);
        let is_best = |broker: &&BrokerId| least == f64::INFINITY || rate(broker) <= least;
        candidates.iter().filter(is_best).cloned().collect()
    }

    /// Returns the expected load of a broker, in messages per second; infinite if it is overloaded.
    #[must_use]
    pub fn expected(&self, broker: &BrokerId) -> f64 {
        let placed = self.placed.values().filter(|(on, _)| on == broker);
        let placed: f64 = placed.map(|(_, messages)| messages).sum();
        placed + self.rates.get(broker).copied().unwrap_or_default()
    }

    fn rate(&self, load: &BrokerLoad) -> f64 {
        let score = score::score(load, self.weights, Mode::Reference);
        if score.as_ref().map_or(0.0, Score::ratio) > self.limit_points / 100.0 {
            return f64::INFINITY;
        }
        long_term_messages(load)
    }
}

/// Returns the messages per second in the long term, including those of bundles not reported yet.
pub(super) fn long_term_messages(load: &BrokerLoad) -> f64 {
    let preallocated: f64 = load
        .preallocated
        .values()
        .map(|traffic| traffic.messages())
        .sum();
    let reported = load.long_term.unwrap_or_else(|| {
        let bundles = load.bundles.values().flatten();
        bundles
            .map(|bundle| bundle.long_term.unwrap_or(bundle.short_term))
            .sum()
    });
    preallocated + reported.messages()
}

impl Placement for LeastLongTermMessageRate {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        self.placed.remove(bundle);
        let chosen = self.random.place(bundle, &self.best(candidates))?;
        let messages = self.bundles.get(bundle).copied();
        let messages = messages.unwrap_or(UNKNOWN_MESSAGES);
        self.placed
            .insert(bundle.clone(), (chosen.clone(), messages));
        Some(chosen)
    }

    fn observe(&mut self, load: &ClusterLoad) {
        let brokers = load.brokers.iter();
        self.rates = brokers
            .map(|(id, report)| (id.clone(), self.rate(report)))
            .collect();
        let knows = |report: &BrokerLoad, bundle: &BundleId| {
            report.bundles.contains_key(bundle) || report.preallocated.contains_key(bundle)
        };
        self.placed.retain(|bundle, (broker, _)| {
            load.brokers.contains_key(broker)
                && !load.brokers.values().any(|report| knows(report, bundle))
        });
        let bundles = load.brokers.values().flat_map(|report| &report.bundles);
        let messages = bundles.filter_map(|(bundle, load)| {
            let load = load.as_ref()?;
            let messages = load.long_term.unwrap_or(load.short_term).messages();
            Some((bundle.clone(), messages))
        });
        // A bundle without an owner keeps its last load for a while.
        self.bundles.extend(messages);
    }
}
