//! Errors of files and directories.

use super::cause::{cause, remember};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Why an operation on a file or its directory failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The disk is full.
    #[error("no space left at {}", .path.display())]
    Full {
        /// The path that could not be written.
        path: PathBuf,
    },
    /// The disk quota is exceeded.
    #[error("the disk quota is exceeded at {}{}", .path.display(), advice(ErrorKind::QuotaExceeded))]
    Quota {
        /// The path that could not be written.
        path: PathBuf,
    },
    /// The file system is read-only.
    #[error(
        "{} is on a read-only file system{}",
        .path.display(),
        advice(ErrorKind::ReadOnlyFilesystem)
    )]
    ReadOnly {
        /// The path that could not be written.
        path: PathBuf,
    },
    /// Permission was denied.
    #[error(
        "permission denied for {}{}",
        .path.display(),
        advice(ErrorKind::PermissionDenied)
    )]
    Permission {
        /// The path to which access was denied.
        path: PathBuf,
    },
    /// The path does not exist.
    #[error("{} does not exist", .path.display())]
    NotFound {
        /// The path that does not exist.
        path: PathBuf,
    },
    /// The path exists already.
    #[error("{} exists already", .path.display())]
    AlreadyExists {
        /// The path that already exists.
        path: PathBuf,
    },
    /// Another writer holds the lock of this directory.
    #[error("{} is open for writing elsewhere; close it there, or open it read-only", .path.display())]
    Locked {
        /// The locked directory.
        path: PathBuf,
    },
    /// Any other error of the operating system.
    #[error("{}: {}", .path.display(), cause(.path, *.kind))]
    Io {
        /// The path on which the operation failed.
        path: PathBuf,
        /// The kind of I/O error.
        kind: ErrorKind,
    },
}

/// Advice for a kind of error, to add to a message. Empty if there is none.
pub(crate) const fn advice(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::QuotaExceeded => "; free some space, or raise the quota",
        ErrorKind::ReadOnlyFilesystem => "; mount it writable, or only read the log",
        ErrorKind::PermissionDenied => "; check its owner and permissions",
        ErrorKind::NotFound => "; restore the moved or deleted file, or move its directory back",
        _ => "",
    }
}

impl Error {
    /// Converts an error of the operating system about `path`.
    #[must_use]
    #[doc(alias = "from_io")]
    pub fn of(path: &Path, error: &io::Error) -> Self {
        remember(path, error);
        let path = path.to_owned();
        match error.kind() {
            ErrorKind::StorageFull => Self::Full { path },
            ErrorKind::QuotaExceeded => Self::Quota { path },
            ErrorKind::ReadOnlyFilesystem => Self::ReadOnly { path },
            ErrorKind::PermissionDenied => Self::Permission { path },
            ErrorKind::NotFound => Self::NotFound { path },
            ErrorKind::AlreadyExists => Self::AlreadyExists { path },
            kind => Self::Io { path, kind },
        }
    }

    /// The path that the error is about.
    #[must_use]
    pub fn path(&self) -> &Path {
        match self {
            Self::Full { path }
            | Self::Quota { path }
            | Self::ReadOnly { path }
            | Self::Permission { path }
            | Self::NotFound { path }
            | Self::AlreadyExists { path }
            | Self::Locked { path }
            | Self::Io { path, .. } => path,
        }
    }

    /// Returns whether the disk is full or the quota is exceeded.
    pub(crate) const fn is_out_of_space(&self) -> bool {
        matches!(self, Self::Full { .. } | Self::Quota { .. })
    }

    /// The kind of I/O error.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        match self {
            Self::Full { .. } => ErrorKind::StorageFull,
            Self::Quota { .. } => ErrorKind::QuotaExceeded,
            Self::ReadOnly { .. } => ErrorKind::ReadOnlyFilesystem,
            Self::Permission { .. } => ErrorKind::PermissionDenied,
            Self::NotFound { .. } => ErrorKind::NotFound,
            Self::AlreadyExists { .. } => ErrorKind::AlreadyExists,
            Self::Locked { .. } => ErrorKind::WouldBlock,
            Self::Io { kind, .. } => *kind,
        }
    }
}
