//! The errors of an ownership log.

use super::InvalidStep;
use crate::ids::{BrokerId, BundleId};
use crate::log::AppendError;
use crate::log::file::OpenError;
use crate::state::Rejection;
use crate::{compactor, storage, table};

/// Why a call of an [`OwnershipLog`](super::OwnershipLog) failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log cannot be opened, for example because brokers are using it.
    #[error("{0}{hint}", hint = follower_hint(.0))]
    Open(OpenError),
    /// The table view cannot be rebuilt from the log.
    #[error(transparent)]
    Read(#[from] table::Error),
    /// A write failed. Reopen the log to see which steps were stored. If the disk is full, only the
    /// first steps of a call may be, which leaves their bundle [in flight](table::Table::in_flight).
    #[error(transparent)]
    Append(#[from] AppendError),
    /// Compaction failed. No entry is lost.
    #[error(transparent)]
    Compact(#[from] compactor::Error),
    /// The rules do not allow a namespace to be created, or a plan to be carried out.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// A plan takes a bundle from a broker that does not own it.
    #[error(
        "the plan takes {bundle} from {broker}, which does not own it; plan again from the current table view"
    )]
    StalePlan {
        /// The bundle.
        bundle: BundleId,
        /// The owner according to the plan.
        broker: BrokerId,
    },
    /// A broker or a namespace has a name that deedbook uses internally.
    #[error("the name {name} is reserved; choose another one")]
    ReservedName {
        /// The name.
        name: String,
    },
    /// The bundle's state does not allow an assignment, a transfer, an unload or a split.
    #[error(transparent)]
    InvalidStep(#[from] InvalidStep),
    /// A bundle cannot be split into this many parts, whatever its state.
    #[error("{bundle} cannot be split into {parts}: {reason}")]
    #[non_exhaustive]
    Unsplittable {
        /// The bundle.
        bundle: BundleId,
        /// The requested number of parts.
        parts: u32,
        /// The reason, for people to read.
        reason: &'static str,
    },
}

impl From<OpenError> for Error {
    fn from(error: OpenError) -> Self {
        Self::Open(error)
    }
}

/// The error for a locked directory ends with the advice to open it read-only, which an
/// `OwnershipLog` cannot do.
const fn follower_hint(error: &OpenError) -> &'static str {
    match error {
        OpenError::Storage(storage::Error::Locked { .. }) => " with a `Follower`",
        _ => "",
    }
}
