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
    /// Another broker is preparing to serve it.
    Transfer {
        /// That broker.
        destination: BrokerId,
    },
    /// Its owner is preparing to merge it with the next bundle.
    Merge {
        /// That bundle.
        right: BundleId,
    },
}

impl Offer {
    /// The broker that is preparing to serve the bundle, unless that is its owner.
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

/// The same change for both parts of a merge.
pub(crate) fn merge_changes(parts: [(&BundleId, &Row); 2], next: &Record) -> Vec<Change> {
    let change = |(bundle, row): (&BundleId, &Row)| Change {
        bundle: bundle.clone(),
        expected: row.version,
        next: Some(next.clone()),
    };
    parts.map(change).into()
}
