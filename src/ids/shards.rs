//! A large map of bundles as several small ones.

use super::{BundleId, SharedIdMap, scattered_hash};
use std::hash::BuildHasherDefault;
use std::sync::Arc;

const COUNT: usize = 16;

/// Maps that share the bundles among them, by namespace. Work on many bundles takes them in order,
/// so it stays in one small map for long, which the processor's cache holds. And a map that grows
/// holds its writer up for a part of the time.
#[derive(Debug)]
pub(crate) struct Shards<Map>(Box<[Map]>);

impl<Map: Default> Default for Shards<Map> {
    fn default() -> Self {
        Self((0..COUNT).map(|_| Map::default()).collect())
    }
}

impl<V: Send + 'static> Shards<SharedIdMap<BundleId, V>> {
    /// Maps for several threads. While one grows, its writers wait and its readers do not.
    pub(crate) fn shared() -> Self {
        // Freeing a batch of removed entries interrupts every running thread of the process.
        let collector = Arc::new(seize::Collector::new().batch_size(1024));
        let map = |_| {
            papaya::HashMap::builder()
                .hasher(BuildHasherDefault::new())
                .shared_collector(Arc::clone(&collector))
                .resize_mode(papaya::ResizeMode::Blocking)
                .build()
        };
        Self((0..COUNT).map(map).collect())
    }
}

impl<Map> Shards<Map> {
    /// The map for a bundle.
    #[inline]
    pub(crate) fn of(&self, bundle: &BundleId) -> &Map {
        self.0.get(index(bundle)).expect("it is a remainder")
    }

    #[inline]
    pub(crate) fn of_mut(&mut self, bundle: &BundleId) -> &mut Map {
        self.0.get_mut(index(bundle)).expect("it is a remainder")
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Map> {
        self.0.iter()
    }
}

#[inline]
fn index(bundle: &BundleId) -> usize {
    scattered_hash(bundle.namespace()) as usize % COUNT
}
