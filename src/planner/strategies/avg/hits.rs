//! Counts for how many rounds in a row the scores of a pair differ.

use super::config::Config;
use crate::ids::BrokerId;
use crate::planner::{Hits, Mode};
use std::collections::BTreeMap;

/// Two brokers to compare.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pair<'a> {
    pub(super) hot: &'a BrokerId,
    pub(super) cold: &'a BrokerId,
    /// The difference in points, never negative.
    pub(super) difference: f64,
}

/// Consecutive rounds over each of the two thresholds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HitCounts {
    /// Over the low threshold.
    pub low: u32,
    /// Over the high threshold.
    pub high: u32,
}

/// The counts of each broker.
#[derive(Clone, Debug, Default)]
pub(super) struct HitCounter {
    counts: BTreeMap<BrokerId, HitCounts>,
}

impl HitCounts {
    /// Counts a round in which a pair is over the low threshold.
    fn hit(&mut self, pair: &Pair<'_>, config: &Config) {
        let is_low = pair.difference < config.high_threshold_points;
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

    /// Counts one round of safe mode. `leads` pairs each broker that has a hit with the coldest;
    /// the counts of all others start again.
    pub(super) fn count_in_a_row<'a>(
        &mut self,
        leads: impl Iterator<Item = Pair<'a>>,
        config: &Config,
    ) {
        let mut before = std::mem::take(&mut self.counts);
        for pair in leads {
            let mut counts = before.remove(pair.hot).unwrap_or_default();
            counts.hit(&pair, config);
            self.counts.insert(pair.hot.clone(), counts);
        }
    }

    /// A count belongs to both brokers and survives a change of partner. The counts of brokers that
    /// left survive until a round without any pair over the threshold.
    pub(super) fn count_like_reference(&mut self, pairs: &[Pair<'_>], config: &Config) {
        let mut any = false;
        for pair in pairs {
            let below = pair.difference < config.low_threshold_points;
            any |= !below;
            // The broker in the middle is paired with itself and counted twice.
            for broker in [pair.hot, pair.cold] {
                if below {
                    self.counts.remove(broker);
                    continue;
                }
                let counts = self.counts.entry(broker.clone()).or_default();
                counts.hit(pair, config);
            }
        }
        if !any {
            self.counts.clear();
        }
    }

    /// Returns the counts that decide about a pair: over the low and over the high threshold.
    pub(super) fn for_pair(&self, pair: &Pair<'_>, config: &Config) -> (Hits, Hits) {
        let own = |broker: &BrokerId| self.counts.get(broker).copied().unwrap_or_default();
        let hot = own(pair.hot);
        let cold = own(pair.cold);
        let count = |hot: u32, cold: u32, threshold: f64| match config.mode {
            Mode::Reference => hot.max(cold),
            // Hits against the coldest broker do not count for a partner that is closer.
            Mode::Safe if pair.difference < threshold.max(config.low_threshold_points) => 0,
            Mode::Safe => hot,
        };
        let low = Hits {
            count: count(hot.low, cold.low, config.low_threshold_points),
            needed: config.low_hits,
        };
        let high = Hits {
            count: count(hot.high, cold.high, config.high_threshold_points),
            needed: config.high_hits,
        };
        (low, high)
    }

    /// Restarts the counts of both brokers of a pair.
    pub(super) fn reset(&mut self, pair: &Pair<'_>) {
        self.forget(pair.hot);
        self.forget(pair.cold);
    }

    /// Restarts the counts of one broker.
    pub(super) fn forget(&mut self, broker: &BrokerId) {
        self.counts.remove(broker);
    }
}
