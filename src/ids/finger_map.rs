//! A map for keys that are mostly asked for in the order in which they came.

use super::map::IdHasher;
use indexmap::IndexMap;
use std::hash::{BuildHasherDefault, Hash};

/// A map with a finger on the entry that was used last. That entry and the one inserted after it
/// are found without a search, which in a large map means without waiting for memory.
#[derive(Debug)]
pub(crate) struct FingerMap<K, V> {
    entries: IndexMap<K, V, BuildHasherDefault<IdHasher>>,
    finger: usize,
}

impl<K, V> Default for FingerMap<K, V> {
    fn default() -> Self {
        Self {
            entries: IndexMap::default(),
            finger: 0,
        }
    }
}

impl<K: Eq + Hash, V> FingerMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The keys, in no particular order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.entries.keys()
    }

    /// The value of a key. Moves the finger there.
    #[inline]
    pub(crate) fn find(&mut self, key: &K) -> Option<&mut V> {
        let is_it = |index: &usize| {
            self.entries
                .get_index(*index)
                .is_some_and(|(found, _)| found == key)
        };
        let near = [self.finger, self.finger + 1].into_iter().find(is_it);
        self.finger = near.or_else(|| self.entries.get_index_of(key))?;
        self.entries
            .get_index_mut(self.finger)
            .map(|(_, value)| value)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        (self.finger, _) = self.entries.insert_full(key, value);
    }

    pub(crate) fn remove(&mut self, key: &K) {
        self.entries.swap_remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_found_wherever_the_finger_is() {
        for (last, gone, wanted) in (0..64_u64).map(|case| (case / 16, case / 4 % 4, case % 4)) {
            let mut map = FingerMap::default();
            (0..4).for_each(|key| map.insert(key, 10 * key));
            assert_eq!(map.find(&last).copied(), Some(10 * last));
            map.remove(&gone);
            let expected = (wanted != gone).then_some(10 * wanted);
            assert_eq!(
                map.find(&wanted).copied(),
                expected,
                "after {last}, without {gone}"
            );
        }
    }
}
