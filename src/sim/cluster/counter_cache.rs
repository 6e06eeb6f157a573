//! The counters that a process keeps in memory, and its writes to storage.

use super::checkers::Key;
use super::counter_storage::Count;
use super::node_id::NodeId;
use crate::ids::{BundleId, Fence};
use std::collections::BTreeMap;

/// The counters in the memory of one process.
#[derive(Debug, Default)]
pub(super) struct Cache {
    pub(super) prepared: BTreeMap<BundleId, BTreeMap<Key, Count>>,
    pub(super) open: BTreeMap<BundleId, Open>,
}

/// The counters of an acquired bundle.
#[derive(Debug)]
pub(super) struct Open {
    pub(super) fence: Fence,
    pub(super) counters: BTreeMap<Key, Counter>,
}

#[derive(Debug)]
pub(super) struct Counter {
    pub(super) count: Count,
    /// How many of the increments storage has.
    pub(super) stored: usize,
    /// How many of them `release` writes: those that there were when it began.
    pub(super) flushing: usize,
    /// Whether a write-through is in flight. The counter takes no other increment meanwhile.
    pub(super) is_writing: bool,
}

/// A write-through on its way to storage.
#[derive(Debug)]
pub(super) struct Put {
    pub(super) node: NodeId,
    pub(super) bundle: BundleId,
    pub(super) fence: Fence,
    pub(super) key: Key,
    pub(super) count: Count,
}

impl Cache {
    /// Drops what was prepared for a bundle. Returns whether it was prepared.
    pub(super) fn cancel(&mut self, bundle: &BundleId) -> bool {
        self.prepared.remove(bundle).is_some()
    }

    pub(super) fn counter(
        &mut self,
        bundle: &BundleId,
        fence: Fence,
        key: &Key,
    ) -> Option<&mut Counter> {
        let open = self.open.get_mut(bundle).filter(|open| open.fence == fence);
        open?.counters.get_mut(key)
    }
}
