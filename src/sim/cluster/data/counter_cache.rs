//! The counters that a process keeps in memory, and its writes to storage.

use crate::ids::{BundleId, Fence};
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::checkers::Key;
use std::collections::BTreeMap;

/// The value of a counter, represented as the IDs of its increments, so that the checker can name a
/// lost one.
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
    /// How many of the counter's increments have been written to storage.
    pub(in crate::sim) stored: usize,
    /// How many increments the counter had when `release` was called. The flush writes only those.
    pub(in crate::sim) flushing: usize,
    /// Whether a write-through is in flight. The counter accepts no other increment meanwhile.
    pub(in crate::sim) is_writing: bool,
}

/// A write of a write-through counter's new value, on its way to storage.
#[derive(Debug)]
pub(in crate::sim) struct Put {
    pub(in crate::sim) node: NodeId,
    pub(in crate::sim) bundle: BundleId,
    pub(in crate::sim) fence: Fence,
    pub(in crate::sim) key: Key,
    pub(in crate::sim) count: Count,
}

impl Cache {
    /// The keys of a bundle with acknowledged increments that storage does not have.
    pub(in crate::sim) fn unflushed(&self, bundle: &BundleId) -> impl Iterator<Item = &Key> {
        let open = self.open.get(bundle).into_iter();
        open.flat_map(|open| &open.counters)
            .filter(|(_, counter)| counter.stored < counter.count.len())
            .map(|(key, _)| key)
    }

    pub(in crate::sim) fn is_dirty(&self, bundle: &BundleId) -> bool {
        self.unflushed(bundle).next().is_some()
    }

    /// Returns the keys of the cached counters of all acquired bundles.
    pub(in crate::sim) fn keys(&self) -> Vec<Key> {
        let keys = self.open.values().flat_map(|open| open.counters.keys());
        keys.cloned().collect()
    }

    /// Drops the counters that `prepare` has loaded for `bundle`. Returns whether the bundle was
    /// prepared.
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
