//! Which brokers are healthy, and what the others lack, once faults are permanent.

use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::sim::cluster::broker::network::Link;
use std::collections::{BTreeMap, BTreeSet};

/// The permanent faults of brokers. They outlast processes. Hook faults are kept with the others.
#[derive(Debug, Default)]
pub(in crate::sim) struct PermanentFaults {
    /// The brokers that have no fault of their own. Empty until faults become permanent.
    pub(in crate::sim) healthy: BTreeSet<BrokerId>,
    /// When they became permanent.
    pub(in crate::sim) since: Tick,
    /// The brokers that never start again.
    pub(in crate::sim) down: BTreeSet<BrokerId>,
    pub(in crate::sim) links: BTreeMap<BrokerId, Link>,
    /// Whether each new process places all free bundles.
    pub(in crate::sim) places_at_startup: bool,
}

impl PermanentFaults {
    /// The connections of a broker's next process.
    pub(in crate::sim) fn link(&self, broker: &BrokerId) -> Link {
        self.links.get(broker).cloned().unwrap_or_default()
    }
}
