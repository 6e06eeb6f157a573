//! Since when bundles have their owner. An offer changes the version of a row, but not that.

use deedbook::ids::{BundleId, Fence, Position};
use deedbook::state::{Row, State};
use deedbook::table::RowChange;
use std::collections::HashMap;

/// The start positions of ownerships whose rows have changed since.
#[derive(Debug, Default)]
pub(crate) struct OwnedSince(HashMap<BundleId, (Fence, Position)>);

impl OwnedSince {
    /// Where an owned bundle got its owner, or any other one its state.
    pub(crate) fn position(&self, bundle: &BundleId, row: &Row) -> Position {
        match self.0.get(bundle) {
            Some((fence, at)) if *fence == row.fence && row.record.state() == State::Owned => *at,
            _ => row.version,
        }
    }

    /// Applies a changed row.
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
