//! The counters that a process keeps in memory, and its writes to storage.

use crate::ids::{BundleId, Fence};
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::checkers::Key;
use std::collections::BTreeMap;

/// The value of a counter, as the numbers of its increments, so that the checker can name a lost
/// one.
pub(in crate::sim) type Count = Vec<u64>;

/// The counters in the memory of one process.
#[derive(Debug, Default)]
pub(in crate::sim) struct Cache {
    pub(in crate::sim) prepared: BTreeMap<BundleId, BTreeMap<Key, Count>>,
    pub(in crate::sim) open: BTreeMap<BundleId, Open>,
}

/// The counters of an acquired bundle.
#[derive(Debug)]
pub(in crate::sim) struct Open {
    pub(in crate::sim) fence: Fence,
    pub(in crate::sim) counters: BTreeMap<Key, Counter>,
}

#[derive(Debug)]
pub(in crate::sim) struct Counter {
    pub(in crate::sim) count: Count,
    /// How many of the increments are stored.
    pub(in crate::sim) stored: usize,
    /// How many `release` writes: the count when it was called.
    pub(in crate::sim) flushing: usize,
    /// Whether a write-through is in flight. The counter accepts no other increment meanwhile.
    pub(in crate::sim) is_writing: bool,
}

/// A write-through in flight to storage.
#[derive(Debug)]
pub(in crate::sim) struct Put {
    pub(in crate::sim) node: NodeId,
    pub(in crate::sim) bundle: BundleId,
    pub(in crate::sim) fence: Fence,
    pub(in crate::sim) key: Key,
    pub(in crate::sim) count: Count,
}

impl Cache {
    /// Drops what was prepared for a bundle. Returns whether it was prepared.
    pub(in crate::sim) fn cancel(&mut self, bundle: &BundleId) -> bool {
        self.prepared.remove(bundle).is_some()
    }

    pub(in crate::sim) fn counter(
        &mut self,
        bundle: &BundleId,
        fence: Fence,
        key: &Key,
    ) -> Option<&mut Counter> {
        let open = self.open.get_mut(bundle).filter(|open| open.fence == fence);
        open?.counters.get_mut(key)
    }
}
