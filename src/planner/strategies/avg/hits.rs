//! Counts the *hits* of brokers: the consecutive rounds in which a difference reaches a threshold.

use super::config::Config;
use super::pair::{Pair, RankedBroker};
use crate::ids::BrokerId;
use crate::planner::{Hits, Mode, PairVerdict};
use std::collections::BTreeMap;

/// For how many consecutive rounds a broker's score has differed from another's by each of the two
/// thresholds. Such a round is called a *hit*.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HitCounts {
    /// The number of consecutive rounds in which the difference reached the low threshold.
    pub low: u32,
    /// The number of consecutive rounds in which the difference reached the high threshold.
    pub high: u32,
}

/// Tracks the [`HitCounts`] of each broker from round to round.
#[derive(Clone, Debug, Default)]
pub(super) struct HitCounter {
    counts: BTreeMap<BrokerId, HitCounts>,
}

impl HitCounts {
    /// Counts a round in which a pair's difference has reached the low threshold. The high count
    /// also rises if the difference has reached the high threshold, and is reset otherwise.
    fn hit(&mut self, pair: &Pair<'_>, config: &Config) {
        let is_low = pair.difference() < pair.high_threshold(config);
        self.low = self.low.saturating_add(1);
        self.high = if is_low {
            0
        } else {
            self.high.saturating_add(1)
        };
    }
}

impl HitCounter {
    pub(super) const fn counts(&self) -> &BTreeMap<BrokerId, HitCounts> {
        &self.counts
    }

    /// Counts one round of safe mode. Each broker whose score exceeds the lowest one by the low
    /// threshold gets a hit, and the counts of all others are reset.
    ///
    /// If only the coldest broker's partner got a hit, no broker would collect enough, because
    /// noise keeps reordering brokers of similar load. For the same reason a destination needs no
    /// hits. So a broker whose load dips briefly can receive bundles, if that lowers the imbalance.
    pub(super) fn count_safely(&mut self, ranking: &[RankedBroker<'_>], config: &Config) {
        let mut before = std::mem::take(&mut self.counts);
        let Some(&cold) = ranking.first() else {
            return;
        };
        for (index, &hot) in ranking.iter().enumerate() {
            let pair = Pair { hot, cold };
            // As in Pulsar, exactly the threshold is a hit for the hot half of a pair. The other
            // brokers must exceed it, or a threshold of 0 would count even for the coldest.
            let is_hot_half = 2 * index >= ranking.len();
            let is_hit = if is_hot_half {
                pair.difference() >= pair.low_threshold(config)
            } else {
                pair.difference() > pair.low_threshold(config)
            };
            if is_hit {
                let mut counts = before.remove(hot.state.id).unwrap_or_default();
                counts.hit(&pair, config);
                self.counts.insert(hot.state.id.clone(), counts);
            }
        }
    }

    /// Counts the hits of one round as Apache Pulsar does.
    ///
    /// A count belongs to both brokers and survives a change of partner. The counts of brokers that
    /// left survive until a round without any pair over the threshold.
    pub(super) fn count_like_reference(&mut self, pairs: &[Pair<'_>], config: &Config) {
        let mut has_hits = false;
        for pair in pairs {
            let is_below = pair.difference() < pair.low_threshold(config);
            has_hits |= !is_below;
            // The broker in the middle is paired with itself and counted twice.
            for broker in [pair.hot.state.id, pair.cold.state.id] {
                if is_below {
                    self.counts.remove(broker);
                    continue;
                }
                let counts = self.counts.entry(broker.clone()).or_default();
                counts.hit(pair, config);
            }
        }
        if !has_hits {
            self.counts.clear();
        }
    }

    /// Returns a pair's difference in score and its hit counts, which decide whether it may move
    /// bundles.
    pub(super) fn verdict(&self, pair: &Pair<'_>, config: &Config) -> PairVerdict {
        let own = |broker: &BrokerId| self.counts.get(broker).copied().unwrap_or_default();
        let hot = own(pair.hot.state.id);
        let cold = own(pair.cold.state.id);
        let count = |hot: u32, cold: u32, threshold: f64| match config.mode {
            // Pulsar lets a broker shed with the hits of its partner.
            Mode::Reference => hot.max(cold),
            // Hits against the coldest broker do not count for a partner that is closer.
            Mode::Safe if pair.difference() < threshold.max(pair.low_threshold(config)) => 0,
            Mode::Safe => hot,
        };
        let low = Hits {
            count: count(hot.low, cold.low, pair.low_threshold(config)),
            needed: config.low_hits,
        };
        let high = Hits {
            count: count(hot.high, cold.high, pair.high_threshold(config)),
            needed: config.high_hits,
        };
        PairVerdict {
            hot: pair.hot.state.id.clone(),
            cold: pair.cold.state.id.clone(),
            difference: pair.difference(),
            low,
            high,
            amount: None,
        }
    }

    /// Resets a broker's hit counts to zero.
    pub(super) fn forget(&mut self, broker: &BrokerId) {
        self.counts.remove(broker);
    }
}
