//! Smooths the load of each broker over the rounds.

use crate::ids::BrokerId;
use std::collections::BTreeMap;

/// The smoothed load of each broker that took part in the last round.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    usage: BTreeMap<BrokerId, f64>,
}

impl History {
    /// Returns the smoothed loads as ratios.
    pub(super) const fn usage(&self) -> &BTreeMap<BrokerId, f64> {
        &self.usage
    }

    /// Adds the current load of each broker, as a ratio, and returns the average of all smoothed
    /// loads.
    ///
    /// `history` is the weight of the earlier load. A new broker starts with its current load; a
    /// broker that is not listed is forgotten.
    pub(super) fn smooth<'a>(
        &mut self,
        brokers: impl Iterator<Item = (&'a BrokerId, f64)>,
        history: f64,
    ) -> f64 {
        let before = std::mem::take(&mut self.usage);
        let mut sum = 0.0;
        let mut count = 0.0;
        for (broker, now) in brokers {
            let usage = before
                .get(broker)
                .map_or(now, |before| before * history + (1.0 - history) * now);
            sum += usage;
            count += 1.0;
            self.usage.insert(broker.clone(), usage);
        }
        if count > 0.0 { sum / count } else { 0.0 }
    }
}
