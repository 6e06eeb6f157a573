//! The storage of the simulated counters. It rejects fencing tokens below the highest of a key.

use crate::ids::Fence;
use crate::sim::cluster::checkers::Key;
use std::collections::BTreeMap;

/// The value of a counter, as the numbers of its increments, so that the checker can name a lost
/// one.
pub(in crate::sim) type Count = Vec<u64>;

/// The stored counters, each with the highest fencing token that it has seen.
#[derive(Debug, Default)]
pub(in crate::sim) struct CounterStorage(BTreeMap<Key, (Fence, Count)>);

impl CounterStorage {
    pub(in crate::sim) fn get(&self, key: &Key) -> &[u64] {
        self.0.get(key).map_or(&[], |(_, count)| count)
    }

    /// Raises the fencing token of all these keys, or of none if one has seen a higher token.
    pub(in crate::sim) fn fence(
        &mut self,
        keys: impl Iterator<Item = Key> + Clone,
        fence: Fence,
    ) -> bool {
        let mut known = keys.clone().filter_map(|key| self.0.get(&key));
        if known.any(|(highest, _)| *highest > fence) {
            return false;
        }
        for key in keys {
            self.0.entry(key).or_default().0 = fence;
        }
        true
    }

    /// Overwrites a counter, unless it has seen a higher fencing token.
    pub(in crate::sim) fn put(&mut self, key: &Key, fence: Fence, count: &[u64]) -> bool {
        let stored = self.0.entry(key.clone()).or_default();
        let is_accepted = fence >= stored.0;
        if is_accepted {
            *stored = (fence, count.to_vec());
        }
        is_accepted
    }
}
