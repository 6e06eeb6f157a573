//! What a leaving broker gives away, until others own it.

use crate::ids::BundleId;
use crate::state::{Row, State};
use crate::table::Table;
use std::collections::BTreeSet;

/// The bundles that a leaving broker had.
#[derive(Debug, Default)]
pub(crate) struct GivenAway {
    in_flight: BTreeSet<BundleId>,
    pub(crate) arrived: Vec<BundleId>,
}

impl GivenAway {
    pub(crate) fn extend(&mut self, bundles: impl IntoIterator<Item = BundleId>) {
        self.in_flight.extend(bundles);
    }

    /// Whether none of them is in flight any more: another broker owns it, or it is free.
    pub(crate) fn has_arrived(&mut self, table: &Table) -> bool {
        while let Some(bundle) = self.in_flight.first() {
            let state = Row::state_of(table.get(bundle));
            if matches!(state, State::Assigning | State::Releasing) {
                return false;
            }
            self.arrived.extend(self.in_flight.pop_first());
        }
        true
    }
}
