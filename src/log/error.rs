//! The errors of a log, by operation.

use super::codec;
use crate::ids::{LogId, Position};
use crate::storage::{self, cause};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Advice about files does not apply to the address of a server.
fn advice(path: &Path, kind: ErrorKind) -> &'static str {
    let is_address = path.to_str().is_some_and(|path| path.contains("://"));
    if is_address {
        ""
    } else {
        storage::advice(kind)
    }
}

/// Why an append was not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AppendError {
    /// The entry is not in the log and will not be.
    #[error("the entry was refused: {0}")]
    Refused(#[from] AppendRefused),
    /// The entry may or may not be in the log. Append it again, unchanged, to find out.
    #[error("it is unknown whether the entry is in the log: {0}")]
    Unknown(#[from] Indeterminate),
}

/// Why the outcome of an append is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Indeterminate {
    /// No response arrived in time.
    #[error("no response; append the same entry again to find out")]
    NoAnswer,
    /// The entry was written, but syncing it failed.
    #[error(
        "{} could not be made durable ({}){}; reopen the log and append the same entry again",
        .path.display(),
        cause(.path, *.kind),
        advice(.path, *.kind)
    )]
    Unsynced {
        /// What could not be made durable.
        path: PathBuf,
        /// The kind of I/O error.
        kind: ErrorKind,
    },
    /// The entry may have been written before the log was reopened, and those entries cannot be
    /// read.
    #[error("earlier entries, which may include it, cannot be read: {0}")]
    Unreadable(ReadError),
}

/// Why an append was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AppendRefused {
    /// The guard's session or epoch has ended.
    #[error("its author's session or epoch has ended")]
    Fenced,
    /// The encoded entry is too large.
    #[error("it has {bytes} bytes; at most {max} are allowed")]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// The entry cannot be encoded.
    #[error("it cannot be encoded: {0}")]
    Codec(#[from] codec::Error),
    /// The disk is full. The log recovers once there is space.
    #[error("no space left at {}; compact the log or free some space and append again", .path.display())]
    Full {
        /// What could not be written.
        path: PathBuf,
    },
    /// The engine cannot be reached, or cannot write now.
    #[error("the log cannot be written at {}: {}{}", .path.display(), cause(.path, *.kind), advice(.path, *.kind))]
    Unavailable {
        /// What could not be written.
        path: PathBuf,
        /// The kind of I/O error.
        kind: ErrorKind,
    },
    /// An earlier sync failed, or the current segment was removed, so durability cannot be
    /// guaranteed. Reopen the log.
    #[error(
        "{} could not be made durable ({}){}; appends are refused until the log is reopened",
        .path.display(),
        cause(.path, *.kind),
        advice(.path, *.kind)
    )]
    Poisoned {
        /// What could not be made durable.
        path: PathBuf,
        /// The kind of I/O error.
        kind: ErrorKind,
    },
    /// Too many appends are queued for the writer. Retry when some have completed.
    #[error("{max} appends are already pending; retry when some have completed")]
    Busy {
        /// The maximum number of queued appends.
        max: usize,
    },
    /// The log was opened read-only.
    #[error("the log was opened read-only")]
    ReadOnly,
    /// The log was closed.
    #[error("the log is closed")]
    Closed,
}

/// Why a log cannot be read further.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The requested position was trimmed. Load the snapshot and continue at its horizon.
    #[error("everything below {horizon} was trimmed; load the snapshot and continue from there")]
    Trimmed {
        /// The first position from which a tail can read. It need not be that of a record.
        horizon: Position,
    },
    /// A position that should exist is missing.
    #[error("position {expected} is missing: found {found} instead")]
    Gap {
        /// The missing position.
        expected: Position,
        /// The position that was found instead.
        found: Position,
    },
    /// The log has a different history from the one read so far.
    #[error("this is log {found}, not {expected}; positions of one log are not valid in another")]
    WrongLog {
        /// The history read so far.
        expected: LogId,
        /// The history found.
        found: LogId,
    },
    /// Written by a newer library.
    #[error("{} is newer (version {version}) than this library reads ({known}); upgrade before opening", .path.display())]
    NewerFormat {
        /// What is newer.
        path: PathBuf,
        /// Its version.
        version: u32,
        /// The newest version known.
        known: u32,
    },
    /// A payload cannot be decoded although its checksum is valid.
    #[error("the payload at position {position} cannot be decoded: {source}")]
    Codec {
        /// Its position.
        position: Position,
        /// What is wrong with it.
        source: codec::Error,
    },
    /// Stored bytes differ from what was written.
    #[error("{} is damaged at byte {offset}: {found}", .path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where in it.
        offset: u64,
        /// What was found there.
        found: &'static str,
    },
    /// The log cannot be read at the moment.
    #[error("{} cannot be read: {}{}", .path.display(), cause(.path, *.kind), advice(.path, *.kind))]
    Unavailable {
        /// What could not be read.
        path: PathBuf,
        /// The kind of I/O error.
        kind: ErrorKind,
    },
    /// The log was closed.
    #[error("the log is closed")]
    Closed,
}

/// Why a snapshot could not be read, written or committed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The horizon is not above the committed one: the attempt is late or repeated.
    #[error("a snapshot at horizon {wanted} is outdated: {committed} is already committed")]
    Stale {
        /// The horizon of the attempt.
        wanted: Position,
        /// The committed horizon.
        committed: Position,
    },
    /// The horizon lies beyond the end of the log.
    #[error("a snapshot cannot have horizon {wanted}: the log ends at {end}")]
    BeyondEnd {
        /// The horizon of the attempt.
        wanted: Position,
        /// The next position to be written.
        end: Position,
    },
    /// The epoch of the writing leader has ended.
    #[error("the epoch in which the snapshot was written has ended")]
    Fenced,
    /// Stored bytes differ from what was written.
    #[error("snapshot {} is damaged at byte {offset}: {found}", .path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where in it.
        offset: u64,
        /// What was found there.
        found: &'static str,
    },
    /// Written by a newer library.
    #[error("snapshot {} is newer (version {version}) than this library reads ({known}); upgrade before opening", .path.display())]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u32,
        /// The newest version known.
        known: u32,
    },
    /// A block is too large.
    #[error("a block of {bytes} bytes is too large; at most {max} are allowed")]
    BlockTooLarge {
        /// Its size.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// A sync of the log failed, or its current segment was removed, so the snapshot might outlast
    /// the log. Reopen the log.
    #[error(
        "{} could not be made durable ({}){}; reopen the log before a snapshot of it is taken",
        .path.display(),
        cause(.path, *.kind),
        advice(.path, *.kind)
    )]
    Poisoned {
        /// What could not be made durable.
        path: PathBuf,
        /// The kind of I/O error.
        kind: ErrorKind,
    },
    /// The log was opened read-only.
    #[error("the log was opened read-only")]
    ReadOnly,
    /// The disk is full.
    #[error("no space for the snapshot at {}; free some space and compact again", .path.display())]
    Full {
        /// What could not be written.
        path: PathBuf,
    },
    /// The snapshot cannot be read or written at the moment.
    #[error("snapshot {} cannot be accessed: {}{}", .path.display(), cause(.path, *.kind), advice(.path, *.kind))]
    Unavailable {
        /// What could not be read or written.
        path: PathBuf,
        /// The kind of I/O error.
        kind: ErrorKind,
    },
    /// The log was closed.
    #[error("the log is closed")]
    Closed,
}

/// Why a log was not trimmed, or not completely.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TrimError {
    /// Only what a committed snapshot covers may be trimmed.
    #[error(
        "cannot trim below {wanted}: the committed snapshot covers only what is below {committed}"
    )]
    BeyondSnapshot {
        /// The requested horizon.
        wanted: Position,
        /// The committed horizon.
        committed: Position,
    },
    /// The log cannot be written at the moment. Trimming again later is safe.
    #[error("{} cannot be trimmed: {}{}", .path.display(), cause(.path, *.kind), advice(.path, *.kind))]
    Unavailable {
        /// What could not be removed.
        path: PathBuf,
        /// The kind of I/O error.
        kind: ErrorKind,
    },
    /// The snapshot that covers the entries to be trimmed cannot be read. Nothing was removed.
    #[error("nothing was trimmed, because the snapshot cannot be read: {0}")]
    Snapshot(#[from] SnapshotError),
    /// The log was opened read-only.
    #[error("the log was opened read-only")]
    ReadOnly,
    /// The log was closed.
    #[error("the log is closed")]
    Closed,
}

impl AppendRefused {
    /// Returns the error for a payload that cannot be encoded.
    #[must_use]
    pub fn not_encoded(error: codec::Error) -> Self {
        match error {
            codec::Error::TooLarge { bytes, max } => Self::TooLarge { bytes, max },
            error => Self::Codec(error),
        }
    }
}

impl From<storage::Error> for ReadError {
    fn from(error: storage::Error) -> Self {
        Self::Unavailable {
            path: error.path().to_owned(),
            kind: error.kind(),
        }
    }
}

impl From<storage::Error> for SnapshotError {
    fn from(error: storage::Error) -> Self {
        let path = error.path().to_owned();
        match error {
            storage::Error::Full { .. } => Self::Full { path },
            error => Self::Unavailable {
                path,
                kind: error.kind(),
            },
        }
    }
}

impl From<storage::Error> for TrimError {
    fn from(error: storage::Error) -> Self {
        Self::Unavailable {
            path: error.path().to_owned(),
            kind: error.kind(),
        }
    }
}
