//! The exception to the cool-down for brokers that have just joined.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use std::collections::BTreeMap;

/// Tracks which bundles may move despite their cool-down, because the destination joined after
/// their last move.
///
/// The cool-down keeps a strategy from revising a decision too soon. But no decision could consider
/// a broker that joined after it. Without this exception, the first brokers that an autoscaler adds
/// could pass nothing on to the later ones.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Newcomers {
    joined_at: BTreeMap<BrokerId, Tick>,
    moved_at: BTreeMap<BundleId, Tick>,
}

impl Newcomers {
    /// Finds the bundles that last moved before some broker joined. `cooling_down` lists the
    /// bundles that only their cool-down keeps in place, each with the time of its last move.
    pub(crate) fn new<'a>(
        joined_at: BTreeMap<BrokerId, Tick>,
        cooling_down: impl Iterator<Item = (&'a BundleId, Tick)>,
    ) -> Self {
        let last_join = joined_at.values().max().copied();
        let moved_at = cooling_down
            .filter(|&(_, moved)| last_join.is_some_and(|joined| moved < joined))
            .map(|(bundle, moved)| (bundle.clone(), moved))
            .collect();
        Self {
            joined_at,
            moved_at,
        }
    }

    /// Whether some broker may take a bundle despite its cool-down.
    pub(crate) fn may_take(&self, bundle: &BundleId) -> bool {
        self.moved_at.contains_key(bundle)
    }

    /// Whether `bundle` may move only to brokers that joined after its last move, and `broker` is
    /// not one of them.
    pub(crate) fn excludes(&self, bundle: &BundleId, broker: &BrokerId) -> bool {
        let Some(moved) = self.moved_at.get(bundle) else {
            return false;
        };
        self.joined_at
            .get(broker)
            .is_none_or(|joined| joined <= moved)
    }
}
