//! The bundles that the leader has yet to check.
//!
//! Any entry or lookup can start a cleanup round, while most of the table may be waiting for a
//! broker. So a round checks a bundle only if its row has changed, a client has asked for it, or its
//! wait has ended. Events that can affect any bundle, such as a member list,
//! [invalidate](Backlog::invalidate) the backlog, and the next round rebuilds it from the table.

use crate::clock::Tick;
use crate::ids::{BundleId, IdMap, Position, Shrinking};
use std::collections::{BTreeMap, VecDeque};

/// The queue of bundles for the leader's cleanup rounds to check. It may list a bundle twice, or
/// one that needs nothing any more.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    is_valid: bool,
    /// The bundles for the next round.
    added: IdMap<BundleId, ()>,
    /// The bundles in flight that the next round must check, grouped by row version. Most
    /// assignments are confirmed before that round, and the grouping lets all bundles of one log
    /// entry be removed at once.
    in_flight: BTreeMap<Position, Vec<BundleId>>,
    /// The bundles to check in the current round, including any that the last round left unchecked
    /// when it reached its limit on forced changes.
    ready: Shrinking<VecDeque<BundleId>>,
    delayed: BTreeMap<Tick, Vec<BundleId>>,
}

impl Backlog {
    pub(super) const fn is_valid(&self) -> bool {
        self.is_valid
    }

    /// Whether the last round has left bundles unchecked.
    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Returns when the earliest delayed bundle is due for a check.
    pub(super) fn next_due(&self) -> Option<Tick> {
        self.delayed.keys().next().copied()
    }

    /// Makes the next round check all bundles that have no live holder.
    pub(crate) fn invalidate(&mut self) {
        *self = Self::default();
    }

    pub(super) fn rebuild(&mut self, bundles: impl Iterator<Item = BundleId>) {
        self.is_valid = true;
        self.ready = bundles.collect();
    }

    /// Makes the next round check a bundle.
    pub(crate) fn add(&mut self, bundle: &BundleId) {
        if self.is_valid {
            self.added.insert(bundle.clone(), ());
        }
    }

    /// Makes the next round check a bundle in flight, unless its row version is
    /// [forgotten](Self::forget_version) first.
    pub(super) fn add_in_flight(&mut self, bundle: &BundleId, version: Position) {
        if self.is_valid {
            self.in_flight
                .entry(version)
                .or_default()
                .push(bundle.clone());
        }
    }

    /// Drops the bundles that were queued under a row version, once no row of that version is in
    /// flight.
    pub(super) fn forget_version(&mut self, version: Position) {
        self.in_flight.remove(&version);
    }

    /// Schedules a bundle for the first cleanup round at or after `due`.
    pub(super) fn delay(&mut self, bundle: &BundleId, due: Tick) {
        self.delayed.entry(due).or_default().push(bundle.clone());
    }

    pub(super) fn begin_round(&mut self, now: Tick) {
        // Added bundles and those in flight go first, because a client may be waiting. The order of
        // the map is random.
        let mut added = Vec::from_iter(std::mem::take(&mut self.added).into_inner().into_keys());
        added.extend(std::mem::take(&mut self.in_flight).into_values().flatten());
        added.sort_unstable();
        added.dedup();
        for bundle in added.into_iter().rev() {
            self.ready.push_front(bundle);
        }
        while let Some(first) = self.delayed.first_entry()
            && *first.key() <= now
        {
            self.ready.extend(first.remove());
        }
    }

    pub(super) fn pop(&mut self) -> Option<BundleId> {
        self.ready.pop_front()
    }
}
