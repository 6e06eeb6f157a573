//! Why an attempt to compact failed, or did only a part of its work.

use crate::ids::Position;
use crate::log::{SnapshotError, TrimError};
use crate::{snapshot, table};

/// Why a compaction attempt failed or completed only partly.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log cannot be replayed to the end. Entries that this library does not understand must
    /// not be compacted away, so nothing was written or trimmed.
    #[error("the log cannot be compacted, since it cannot be replayed: {0}")]
    Replay(#[from] table::Error),
    /// The snapshot cannot be written. No part of it is visible.
    #[error("the snapshot cannot be written: {0}")]
    Write(#[from] snapshot::Error),
    /// The snapshot was refused because it is outdated or its epoch has ended. No part of it is
    /// visible.
    #[error("the snapshot cannot be published: {0}")]
    Publish(#[from] SnapshotError),
    /// The snapshot is published, but the entries that it covers are still there. The next attempt
    /// trims them.
    #[error("the snapshot at {horizon} was published, but nothing was trimmed: {source}")]
    Trim {
        /// The horizon of the snapshot that was published.
        horizon: Position,
        /// Why nothing was trimmed.
        source: TrimError,
    },
    /// The compactor was stopped before the attempt was done.
    #[error("the compactor was stopped")]
    Stopped,
    /// The compactor panicked in this attempt or an earlier one, and must be restarted.
    #[error("the compactor panicked and must be restarted")]
    Panicked,
    /// The compactor's thread could not be spawned.
    #[error("failed to spawn the compactor's thread: {kind}")]
    NoThread {
        /// The kind of I/O error.
        kind: std::io::ErrorKind,
    },
}
