//! Offers, which let a transfer or a merge be prepared while the owner still serves the bundle.

use super::entry::Change;
use super::record::{Record, Row};
use crate::ids::{BrokerId, BundleId};
use std::fmt;

/// A change that is being prepared for an owned bundle. An offer belongs to one version of the
/// bundle's row, and ends with the next change of that row. It does not affect which entries are
/// accepted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Offer {
    /// Another broker is preparing to serve the bundle.
    Transfer {
        /// The broker to which the bundle is offered.
        destination: BrokerId,
    },
    /// The owner is preparing to merge the bundle with its right neighbour.
    Merge {
        /// The adjacent bundle with the higher keys, which is the other part of the merge.
        right: BundleId,
    },
}

impl Offer {
    /// Returns the broker to which the bundle is offered, or `None` for a merge.
    #[must_use]
    pub const fn destination(&self) -> Option<&BrokerId> {
        match self {
            Self::Transfer { destination } => Some(destination),
            Self::Merge { .. } => None,
        }
    }
}

impl fmt::Display for Offer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Transfer { destination } => write!(f, "offered to {destination}"),
            Self::Merge { right } => write!(f, "to be merged with {right}"),
        }
    }
}

/// Builds the two changes of a merge entry, which set both `parts` to the record `next`.
pub(crate) fn merge_changes(parts: [(&BundleId, &Row); 2], next: &Record) -> Vec<Change> {
    let change = |(bundle, row): (&BundleId, &Row)| Change {
        bundle: bundle.clone(),
        expected: row.version,
        next: Some(next.clone()),
    };
    parts.map(change).into()
}
