//! The errors of an ownership log.

use crate::ids::{BrokerId, BundleId};
use crate::log::AppendError;
use crate::log::file::OpenError;
use crate::state::Rejection;
use crate::{compactor, table};

/// Why a call of an [`OwnershipLog`](super::OwnershipLog) failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log cannot be opened, for example because brokers are using it.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The table view cannot be rebuilt from the log.
    #[error(transparent)]
    Read(#[from] table::Error),
    /// A write failed. Reopen the log to see whether the entry was stored.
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
}
