//! Which brokers are healthy, and what the others lack, once faults are permanent.

use super::network::Link;
use crate::clock::Tick;
use crate::ids::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// The permanent faults of brokers. They outlast processes. Hook faults are kept with the others.
#[derive(Debug, Default)]
pub(super) struct PermanentFaults {
    /// The brokers that have no fault of their own. Empty until faults become permanent.
    pub(super) healthy: BTreeSet<BrokerId>,
    /// When they became permanent.
    pub(super) since: Tick,
    /// The brokers that never start again.
    pub(super) down: BTreeSet<BrokerId>,
    pub(super) links: BTreeMap<BrokerId, Link>,
    /// Whether each new process places all free bundles.
    pub(super) places_at_startup: bool,
}

impl PermanentFaults {
    /// The connections of a broker's next process.
    pub(super) fn link(&self, broker: &BrokerId) -> Link {
        self.links.get(broker).cloned().unwrap_or_default()
    }
}
