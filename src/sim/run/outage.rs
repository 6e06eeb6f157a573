//! Measures for how long bundles are unavailable to their clients.

use crate::clock::Tick;
use crate::sim::SimulatedCluster;
use std::time::Duration;

/// Adds up for how long bundles are unavailable.
#[derive(Debug)]
pub(super) struct Outage {
    /// How long the clients of a bundle take to reconnect.
    reconnect: Duration,
    updated_at: Tick,
    /// How many bundles have an owner or are being assigned, and are not served.
    missing: usize,
    /// How many of the `missing` bundles were already unserved when measuring began. Their downtime
    /// is not counted.
    missing_before: usize,
    time: Duration,
}

impl Outage {
    /// Starts measuring unavailability at the cluster's current time.
    pub(super) fn new(cluster: &SimulatedCluster, reconnect: Duration) -> Self {
        let mut outage = Self {
            reconnect,
            updated_at: cluster.now(),
            missing: 0,
            missing_before: 0,
            time: Duration::ZERO,
        };
        outage.update(cluster);
        outage.missing_before = outage.missing;
        outage
    }

    /// Adds the downtime of the unserved bundles since the last update, and the reconnect time of
    /// those that are served again. Then updates the count of unserved bundles.
    pub(super) fn update(&mut self, cluster: &SimulatedCluster) {
        let passed = cluster.now().since(self.updated_at);
        self.time += passed * count(self.missing - self.missing_before);
        self.updated_at = cluster.now();
        let missing = cluster
            .assigned_count()
            .saturating_sub(cluster.served_count());
        let back = self.missing.saturating_sub(missing);
        let back_from_before = back.min(self.missing_before);
        self.missing_before -= back_from_before;
        self.time += self.reconnect * count(back - back_from_before);
        self.missing = missing;
    }

    /// Returns the unavailability accumulated since the last call, summed over all bundles.
    pub(super) fn take(&mut self) -> Duration {
        std::mem::take(&mut self.time)
    }
}

fn count(bundles: usize) -> u32 {
    u32::try_from(bundles).unwrap_or(u32::MAX)
}
