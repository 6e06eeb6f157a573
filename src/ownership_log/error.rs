//! The errors of an ownership log.

use super::InvalidStep;
use crate::ids::{BrokerId, BundleId};
use crate::log::file::OpenError;
use crate::log::{AppendError, AppendRefused};
use crate::state::Rejection;
use crate::{compactor, storage, table};
use std::io::ErrorKind;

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
    /// A write failed. If it was [refused](AppendError::Refused), as on a full disk, none of its
    /// steps is stored. Otherwise all or none are: reopen the log to find out. Of a batch above
    /// 1 MiB, the first steps may be stored in either case.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// Compaction failed. No entry is lost.
    #[error(transparent)]
    Compact(#[from] compactor::Error),
    /// The rules do not allow a namespace to be created, or a plan to be carried out.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// A plan moves or splits a bundle of a broker that does not own it.
    #[error(
        "the plan expects {bundle} at {broker}, which does not own it; plan again from the current table view"
    )]
    StalePlan {
        /// The bundle that the plan moves or splits.
        bundle: BundleId,
        /// The owner according to the plan.
        broker: BrokerId,
    },
    /// A broker or a namespace has a name that deedbook uses internally.
    #[error("the name {name} is reserved; choose another one")]
    ReservedName {
        /// The reserved name that was used.
        name: String,
    },
    /// The bundle's state does not allow an assignment, a transfer, an unload or a split.
    #[error(transparent)]
    InvalidStep(#[from] InvalidStep),
    /// A bundle cannot be split into this many parts, whatever its state.
    #[error("{bundle} cannot be split into {parts}: {reason}")]
    #[non_exhaustive]
    Unsplittable {
        /// The bundle that cannot be split.
        bundle: BundleId,
        /// The requested number of parts.
        parts: u32,
        /// The reason, for people to read.
        reason: &'static str,
    },
}

impl Error {
    /// Whether a write was refused because the disk is full or the quota is exceeded.
    pub(super) const fn is_out_of_space(&self) -> bool {
        matches!(
            self,
            Self::Append(AppendError::Refused(
                AppendRefused::Full { .. }
                    | AppendRefused::Unavailable {
                        kind: ErrorKind::QuotaExceeded,
                        ..
                    }
            ))
        )
    }
}

impl From<OpenError> for Error {
    fn from(error: OpenError) -> Self {
        Self::Open(error)
    }
}

/// Returns the words to append to the message for a locked directory, and nothing for other errors.
/// That message ends with the advice to open the log read-only, which takes a `Follower`.
const fn follower_hint(error: &OpenError) -> &'static str {
    match error {
        OpenError::Storage(storage::Error::Locked { .. }) => " with a `Follower`",
        _ => "",
    }
}
