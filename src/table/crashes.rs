//! How many brokers in a row have died while opening a bundle.
//!
//! A row shows the count only while the bundle waits for its next attempt. The table remembers it
//! during that attempt, because the reader that needs it next is often a process that has just
//! restarted. It is a hint: snapshots, digests and verdicts do not depend on it.

use super::destination::Destination;
use crate::ids::{BrokerId, BundleId, IdMap};
use crate::state::{Offer, Record, Row, State};
use std::borrow::Borrow;

#[derive(Clone, Debug, Default)]
pub(super) struct CrashCounts(IdMap<BundleId, u32>);

impl CrashCounts {
    pub(super) fn get(&self, bundle: &BundleId) -> u32 {
        self.0.get(bundle).copied().unwrap_or(0)
    }

    pub(super) fn bundles(&self) -> impl Iterator<Item = &BundleId> {
        self.0.keys()
    }

    /// Whether a change to this record may affect a count.
    #[inline]
    pub(super) fn is_affected_by(
        &self,
        bundle: &BundleId,
        next: &Record<impl Borrow<BrokerId>>,
    ) -> bool {
        crash_count(next).is_some() || !self.0.is_empty() && self.0.contains_key(bundle)
    }

    /// Updates the count for a change. `before` is the bundle's previous state, with its offer.
    pub(super) fn record_change(
        &mut self,
        bundle: &BundleId,
        before: (State, Option<&Offer>),
        after: &Row,
    ) {
        if let Some(count) = crash_count(&after.record) {
            self.0.insert(bundle.clone(), count);
            return;
        }
        let (before, offer) = before;
        let was_opening = offer
            .and_then(Offer::destination)
            .map(Destination::from_name)
            == Some(Destination::Opening);
        let is_resolved = match (before, after.record.state()) {
            (_, State::Free | State::Deleted) => true,
            (State::Owned, State::Owned) => was_opening,
            (State::Owned, _) => !was_opening,
            _ => false,
        };
        if is_resolved {
            self.0.remove(bundle);
        }
    }
}

#[inline]
fn crash_count(record: &Record<impl Borrow<BrokerId>>) -> Option<u32> {
    match Destination::from_name(record.destination()?.borrow()) {
        Destination::Unassigned { crashes } if crashes > 0 => Some(crashes),
        _ => None,
    }
}
