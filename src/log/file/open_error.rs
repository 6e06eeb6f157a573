//! Why a file log cannot be opened.

use crate::log::{AppendError, ReadError, SnapshotError};
use crate::storage;
use std::path::PathBuf;

/// Why a log cannot be opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The directory cannot be used: another process writes there, it is read-only or full, it does
    /// not exist, or the operating system reports another error.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// The stored data is damaged, incomplete, newer than this library, or belongs to another log.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A snapshot that the log depends on is damaged.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The record that ends earlier sessions cannot be appended.
    #[error("earlier sessions could not be ended: {0}")]
    Append(#[from] AppendError),
    /// A thread cannot be started.
    #[error("a thread of the log could not be started: {kind}")]
    Thread {
        /// The kind of I/O error.
        kind: std::io::ErrorKind,
    },
    /// The directory holds no log, and this call does not create one.
    #[error("{} holds no log", .path.display())]
    Empty {
        /// The directory that holds no log.
        path: PathBuf,
    },
}
