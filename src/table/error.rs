//! Why a table cannot be built or continued.

use crate::ids::{BundleId, Namespace, Position};
use crate::log::{ReadError, SnapshotError};
use crate::snapshot;

/// Why a table cannot be built or updated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log requires a newer protocol version than this library supports.
    #[doc(alias = "UnsupportedProtocolVersion")]
    #[error(
        "the log uses protocol version {version}, but this library supports only {known}; upgrade to read further"
    )]
    NewerRules {
        /// The protocol version that the log requires.
        version: u32,
        /// The newest protocol version that this library supports.
        known: u32,
    },
    /// A snapshot has two rows for one bundle.
    #[error("the snapshot has {bundle} twice")]
    Twice {
        /// The bundle that has two rows.
        bundle: BundleId,
    },
    /// A snapshot has a row in a namespace that it does not list.
    #[error("the snapshot has {bundle}, but not its namespace")]
    Stray {
        /// The bundle whose namespace is missing.
        bundle: BundleId,
    },
    /// A snapshot has an offer for a bundle that cannot have one.
    #[error("the snapshot has an offer for {bundle}, which cannot have one")]
    StrayOffer {
        /// The bundle that has the invalid offer.
        bundle: BundleId,
    },
    /// A snapshot has failed attempts for a bundle that is free, deleted or absent.
    #[error("the snapshot has failed attempts for {bundle}, which is not in service")]
    StrayAttempts {
        /// The bundle for which failed attempts are recorded.
        bundle: BundleId,
    },
    /// A row of a snapshot has a version at or after the snapshot's horizon.
    #[error("the snapshot has {bundle} with a version beyond its horizon")]
    FromTheFuture {
        /// The bundle whose version is too high.
        bundle: BundleId,
    },
    /// The bundles of a namespace overlap or leave a gap.
    #[error(
        "the bundles of {namespace} do not partition its key space: gap or overlap at {key:#010x}"
    )]
    NotWhole {
        /// The namespace that has the gap or overlap.
        namespace: Namespace,
        /// The first key that belongs to no bundle or to two.
        key: u32,
    },
    /// The snapshot cannot be read.
    #[error(transparent)]
    Snapshot(#[from] snapshot::Error),
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] ReadError),
    /// The entries after the newest snapshot were trimmed, so part of the history is missing.
    #[error(
        "everything below {trimmed} was trimmed, but no snapshot is newer than {horizon}; restore the log from a backup"
    )]
    SnapshotBehind {
        /// The next position to read: the horizon of the newest snapshot, or the first position if
        /// there is none.
        horizon: Position,
        /// The first retained position.
        trimmed: Position,
    },
}

impl Error {
    /// Whether the same read may succeed later.
    pub(crate) const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Log(ReadError::Unavailable { .. })
                | Self::Snapshot(snapshot::Error::Log(SnapshotError::Unavailable { .. }))
        )
    }
}

impl From<SnapshotError> for Error {
    fn from(error: SnapshotError) -> Self {
        Self::Snapshot(error.into())
    }
}
