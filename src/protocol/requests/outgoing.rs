//! Tracks the bundles of a leaving broker until others own them.

use crate::ids::{BrokerId, BundleId};
use crate::protocol::session::view::BrokerView;
use crate::state::Record;
use crate::table::Destination;
use std::collections::BTreeSet;

/// The bundles that a leaving broker had.
#[derive(Debug, Default)]
pub(crate) struct OutgoingBundles {
    in_flight: BTreeSet<BundleId>,
    pub(crate) arrived: Vec<BundleId>,
}

impl OutgoingBundles {
    pub(crate) fn extend(&mut self, bundles: impl IntoIterator<Item = BundleId>) {
        self.in_flight.extend(bundles);
    }

    /// Whether none of them is still in transit. One that waits for the leader counts as in
    /// transit, except for a closing broker, which cannot wait for a successor.
    pub(crate) fn has_arrived(&mut self, view: &BrokerView) -> bool {
        while let Some(bundle) = self.in_flight.first() {
            let record = view.table.get(bundle).map(|row| &row.record);
            let is_in_transit = match record {
                Some(Record::Assigning { destination }) => {
                    match Destination::from_name(destination) {
                        Destination::Unassigned { .. } => !view.leaving.is_closing(),
                        other => other.broker().is_some(),
                    }
                }
                other => matches!(other, Some(Record::Releasing { .. })),
            };
            if is_in_transit {
                return false;
            }
            self.arrived.extend(self.in_flight.pop_first());
        }
        true
    }
}

/// The bundles that a broker holds or is assigned, in order.
pub(crate) fn bundles_at(view: &BrokerView, broker: &BrokerId) -> Vec<BundleId> {
    let held = view.table.holders().filter(|held| held.broker == *broker);
    let held = held.flat_map(|holder| view.table.held_by(holder));
    let left = held.chain(view.table.destined_to(broker));
    let mut left: Vec<BundleId> = left.map(|(bundle, _)| bundle.clone()).collect();
    left.sort_unstable();
    left.dedup();
    left
}
