//! Keeps the [routing table](super::holdings) up to date with rows and hooks.

use super::Ownership;
use super::bundles::names_broker;
use super::holdings::{Hold, Holding, Publisher};
use crate::ids::{BrokerId, BundleId};
use crate::state::{Record, Row};
use crate::table::RowChange;

impl Ownership<'_> {
    /// The routing entry of a bundle; `None` if it does not exist.
    pub(super) fn holding(&self, bundle: &BundleId, row: Option<&Row>) -> Option<Holding> {
        self.own_holding(bundle, row?).or_else(|| peer_holding(row))
    }

    /// The routing entry of a bundle that the live session holds or is assigned.
    fn own_holding(&self, bundle: &BundleId, row: &Row) -> Option<Holding> {
        let own = self.view.holder()?;
        let hold = match &row.record {
            Record::Assigning { destination } if *destination == own.broker => Hold::Acquiring,
            record if record.holder() != Some(own) => return None,
            Record::Releasing { .. } => Hold::Releasing,
            _ if self.view.leaving.stops_serving() => Hold::Releasing,
            _ if self.bundles.serves(bundle, row.fence) => Hold::Served(row.fence),
            _ => Hold::Acquiring,
        };
        Some(Holding {
            session: own.session,
            hold: Some(hold),
        })
    }
}

/// Updates the routing table for a row change that needs no other action of this broker, such as a
/// move between two other brokers.
pub(crate) fn publish_peer_change(publisher: &mut Publisher, me: &BrokerId, change: &RowChange) {
    let before = change.before.as_ref();
    let holding = peer_holding(change.after.as_ref());
    // Of the four changes of a transfer, only two affect where requests go.
    if holding != peer_holding(before) || names_broker(before, me) {
        publisher.set(&change.bundle, holding);
    }
}

/// The routing entry of a bundle that this session does not hold; `None` if it does not exist.
#[inline]
fn peer_holding(row: Option<&Row>) -> Option<Holding> {
    let server = match &row?.record {
        Record::Deleted => return None,
        Record::Owned { owner } => Some(owner),
        Record::Splitting { source, .. } => source.as_ref(),
        Record::Free | Record::Assigning { .. } | Record::Releasing { .. } => None,
    };
    Some(Holding {
        session: server.map(|server| server.session).unwrap_or_default(),
        hold: None,
    })
}
