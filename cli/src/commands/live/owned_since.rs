//! Tracks since when each bundle has had its owner. The version of its row does not show that,
//! because an offer changes the version too.

use deedbook::ids::{BundleId, Fence, Position};
use deedbook::state::{Row, State};
use deedbook::table::RowChange;
use std::collections::HashMap;

/// Remembers the position at which each bundle got its owner, if later changes of its row, such as
/// offers, have overwritten that version.
#[derive(Debug, Default)]
pub(crate) struct OwnedSince(HashMap<BundleId, (Fence, Position)>);

impl OwnedSince {
    /// Returns the position at which an owned bundle got its owner. For a bundle in another state,
    /// returns the version of its row.
    pub(crate) fn position(&self, bundle: &BundleId, row: &Row) -> Position {
        match self.0.get(bundle) {
            Some((fence, at)) if *fence == row.fence && row.record.state() == State::Owned => *at,
            _ => row.version,
        }
    }

    /// Processes a changed row. Remembers when the bundle got its owner if the change keeps the
    /// fencing token, and forgets that position otherwise.
    pub(crate) fn read(&mut self, change: &RowChange) {
        let bundle = &change.bundle;
        match (&change.before, &change.after) {
            (Some(before), Some(after)) if before.fence == after.fence => {
                if before.record.state() == State::Owned {
                    let began = self.position(bundle, before);
                    self.0.insert(bundle.clone(), (before.fence, began));
                }
            }
            _ => _ = self.0.remove(bundle),
        }
    }
}
