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

    /// Returns the outgoing bundles that are still being released or assigned.
    pub(crate) fn in_transit(&self, view: &BrokerView) -> impl Iterator<Item = &BundleId> {
        self.in_flight
            .iter()
            .filter(|bundle| is_in_transit(view, bundle))
    }

    /// Returns whether all outgoing bundles have finished moving. Finished bundles are moved from
    /// `in_flight` to `arrived`, up to the first one that is still being released or assigned.
    pub(crate) fn has_arrived(&mut self, view: &BrokerView) -> bool {
        while let Some(bundle) = self.in_flight.first() {
            if is_in_transit(view, bundle) {
                return false;
            }
            self.arrived.extend(self.in_flight.pop_first());
        }
        true
    }
}

fn is_in_transit(view: &BrokerView, bundle: &BundleId) -> bool {
    match view.table.get(bundle).map(|row| &row.record) {
        Some(Record::Assigning { destination }) => match Destination::from_name(destination) {
            // The last broker cannot wait for a successor.
            Destination::Unassigned { crashes: 0 } => !view.leaving.is_closing(),
            _ if has_no_successor(view, destination) => false,
            other => other != Destination::Suspended,
        },
        other => matches!(other, Some(Record::Releasing { .. })),
    }
}

/// Returns whether `destination` has left the cluster while all remaining brokers, including this
/// one, are closing. A closing broker does not become the leader, so a bundle that was sent to
/// `destination` cannot be reassigned until a new broker starts.
fn has_no_successor(view: &BrokerView, destination: &BrokerId) -> bool {
    let members = view.members.list();
    view.leaving.is_closing()
        && Destination::from_name(destination).broker().is_some()
        && members.is_some_and(|list| list.session_of(destination).is_none())
        && view.members.destinations().is_empty()
        && view.standbys().next().is_none()
}

/// The bundles that a broker holds or is assigned, in order.
pub(crate) fn bundles_at(view: &BrokerView, broker: &BrokerId) -> Vec<BundleId> {
    let mut bundles = Vec::from_iter(unsorted_bundles_at(view, broker).cloned());
    bundles.sort_unstable();
    bundles.dedup();
    bundles
}

/// Returns the bundles that a broker holds or is assigned, in no particular order, and possibly
/// with duplicates.
pub(super) fn unsorted_bundles_at<'a>(
    view: &'a BrokerView,
    broker: &'a BrokerId,
) -> impl Iterator<Item = &'a BundleId> {
    let sessions = view.table.holders().filter(|held| held.broker == *broker);
    let held = sessions.flat_map(|holder| view.table.held_by(holder));
    held.chain(view.table.destined_to(broker))
        .map(|(bundle, _)| bundle)
}
