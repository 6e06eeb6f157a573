//! Collections that return their memory as they empty.

use std::borrow::Borrow;
use std::collections::{HashMap, VecDeque, hash_map};
use std::fmt;
use std::hash::{BuildHasher, Hash};
use std::ops::{Deref, DerefMut};

/// The capacity, in items, below which a collection never shrinks, so that ordinary batches reuse
/// it.
const ITEMS_KEPT: usize = 2048;

/// A collection that frees most of its memory when it is less than an eighth full. Otherwise one
/// bulk event, such as a drain, would cost memory for the life of the process.
///
/// It dereferences to the collection, and replaces the methods that remove items. Any other removal
/// goes through [`shrink_after`](Self::shrink_after). The cost is constant per item, amortised.
#[derive(Clone, Default)]
pub(crate) struct Shrinking<C> {
    items: C,
    /// The highest number of items since the collection last shrank. A hash map's `capacity` would
    /// not do, because it leaves out the buckets of removed items.
    peak: usize,
}

/// A collection whose capacity can be reduced.
pub(crate) trait Shrink {
    fn item_count(&self) -> usize;
    fn shrink(&mut self, capacity: usize);
}

impl<C> From<C> for Shrinking<C> {
    fn from(items: C) -> Self {
        Self { items, peak: 0 }
    }
}

impl<C: Shrink> Shrinking<C> {
    pub(crate) fn into_inner(self) -> C {
        self.items
    }

    /// Calls `remove`, and shrinks the collection if that leaves it nearly empty.
    #[inline]
    pub(crate) fn shrink_after<R>(&mut self, remove: impl FnOnce(&mut C) -> R) -> R {
        self.peak = self.peak.max(self.items.item_count());
        let removed = remove(&mut self.items);
        if self.peak > ITEMS_KEPT && self.items.item_count() < self.peak / 8 {
            self.shrink();
        }
        removed
    }

    #[cold]
    fn shrink(&mut self) {
        self.peak = self.items.item_count();
        self.items.shrink(self.peak.max(ITEMS_KEPT));
    }
}

impl<K: Eq + Hash, V, S: BuildHasher> Shrinking<HashMap<K, V, S>> {
    #[inline]
    pub(crate) fn remove<Q: Eq + Hash + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        // Most maps are usually empty, and the standard one would still hash the key.
        if self.items.is_empty() {
            return None;
        }
        self.shrink_after(|map| map.remove(key))
    }

    pub(crate) fn retain(&mut self, keep: impl FnMut(&K, &mut V) -> bool) {
        self.shrink_after(|map| map.retain(keep));
    }

    pub(crate) fn clear(&mut self) {
        self.shrink_after(HashMap::clear);
    }
}

impl<T> Shrinking<VecDeque<T>> {
    #[inline]
    pub(crate) fn pop_front(&mut self) -> Option<T> {
        self.shrink_after(VecDeque::pop_front)
    }
}

impl<T> Shrinking<Vec<T>> {
    #[inline]
    pub(crate) fn pop(&mut self) -> Option<T> {
        self.shrink_after(Vec::pop)
    }

    #[inline]
    pub(crate) fn swap_remove(&mut self, index: usize) -> T {
        self.shrink_after(|list| list.swap_remove(index))
    }
}

impl<C> Deref for Shrinking<C> {
    type Target = C;

    fn deref(&self) -> &C {
        &self.items
    }
}

impl<C> DerefMut for Shrinking<C> {
    fn deref_mut(&mut self) -> &mut C {
        &mut self.items
    }
}

impl<C: fmt::Debug> fmt::Debug for Shrinking<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.items.fmt(f)
    }
}

impl<C: PartialEq> PartialEq for Shrinking<C> {
    fn eq(&self, other: &Self) -> bool {
        self.items == other.items
    }
}

impl<C: Eq> Eq for Shrinking<C> {}

impl<T, C: FromIterator<T>> FromIterator<T> for Shrinking<C> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        C::from_iter(items).into()
    }
}

impl<C: IntoIterator> IntoIterator for Shrinking<C> {
    type Item = C::Item;
    type IntoIter = C::IntoIter;

    fn into_iter(self) -> C::IntoIter {
        self.items.into_iter()
    }
}

impl<'a, K, V, S> IntoIterator for &'a Shrinking<HashMap<K, V, S>> {
    type Item = (&'a K, &'a V);
    type IntoIter = hash_map::Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.items.iter()
    }
}

impl<'a, K, V, S> IntoIterator for &'a mut Shrinking<HashMap<K, V, S>> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = hash_map::IterMut<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.items.iter_mut()
    }
}

impl<K: Eq + Hash, V, S: BuildHasher> Shrink for HashMap<K, V, S> {
    fn item_count(&self) -> usize {
        self.len()
    }

    fn shrink(&mut self, capacity: usize) {
        self.shrink_to(capacity);
    }
}

impl<T> Shrink for VecDeque<T> {
    fn item_count(&self) -> usize {
        self.len()
    }

    fn shrink(&mut self, capacity: usize) {
        self.shrink_to(capacity);
    }
}

impl<T> Shrink for Vec<T> {
    fn item_count(&self) -> usize {
        self.len()
    }

    fn shrink(&mut self, capacity: usize) {
        self.shrink_to(capacity);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::IdMap;

    /// A number of items that fills a hash map completely, so that its removed items leave no
    /// capacity behind.
    const MANY: usize = 14 * ITEMS_KEPT;

    #[test]
    fn emptied_map_returns_its_memory() {
        let mut map = IdMap::from_iter((0..MANY as u64).map(|key| (key, key)));
        for key in 0..MANY as u64 {
            assert_eq!(map.remove(&key), Some(key));
        }
        // Clearing a map that has an item makes all its buckets count.
        map.insert(0, 0);
        map.items.clear();
        assert!(map.capacity() <= 2 * ITEMS_KEPT, "{}", map.capacity());
    }

    #[test]
    fn queue_shrinks_seldom_and_keeps_its_order() {
        let mut queue = Shrinking::<VecDeque<_>>::from_iter(0..MANY);
        let mut capacities = Vec::new();
        for item in 0..MANY {
            assert_eq!(queue.pop_front(), Some(item));
            capacities.push(queue.capacity());
        }
        capacities.dedup();
        assert_eq!(capacities, [MANY, MANY / 8 - 1, ITEMS_KEPT]);
    }
}
