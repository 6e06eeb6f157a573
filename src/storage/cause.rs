//! The operating system's message for errors that have no [`ErrorKind`] of their own.
//!
//! "Too many open files" and "Input/output error" both print as "uncategorized error". Our errors
//! hold only a path and a kind. A further field would break programs that construct them, and a
//! further variant would break those that retry on `Unavailable`. So the last error code of each
//! path is kept here, for messages only. An error that is printed late may show the newer code of
//! its path, or only its kind.
//!
//! The same goes for a failed sync of a directory, whose kind is often just "invalid input".

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

const SLOTS: usize = 1024;

/// A hash table of the latest OS error codes, by path and error kind. Each slot has a tag in its
/// upper half, and an error code in its lower half.
static CODES: [AtomicU64; SLOTS] = [const { AtomicU64::new(0) }; SLOTS];

/// The bit that marks a stored error code as coming from a directory's sync. No error code of a
/// file operation has this bit.
const FAILED_SYNC: u32 = 1 << 30;

/// Remembers the code of an error about `path`, unless its kind describes it.
pub(super) fn remember(path: &Path, error: &io::Error) {
    // Stable Rust cannot name this kind.
    if format!("{:?}", error.kind()) == "Uncategorized" {
        store(path, error, 0);
    }
}

/// Remembers that the directory `path` could not be synced, and why.
#[cfg(any(unix, windows))]
pub(super) fn remember_failed_sync(path: &Path, error: &io::Error) {
    store(path, error, FAILED_SYNC);
}

fn store(path: &Path, error: &io::Error, mark: u32) {
    if let Some(code) = error.raw_os_error() {
        let (slot, tag) = locate(path, error.kind());
        slot.store(tag << 32 | u64::from(code as u32 | mark), Ordering::Relaxed);
    }
}

/// Rebuilds an I/O error about `path`, for use in an error message. The error describes the OS
/// error code if one was [remembered](remember) for this path and kind, and otherwise only `kind`.
pub(crate) fn cause(path: &Path, kind: ErrorKind) -> io::Error {
    let (slot, tag) = locate(path, kind);
    let stored = slot.load(Ordering::Relaxed);
    if stored == 0 || stored >> 32 != tag {
        return kind.into();
    }
    let code = stored as u32;
    let error = io::Error::from_raw_os_error((code & !FAILED_SYNC) as i32);
    if code & FAILED_SYNC == 0 {
        error
    } else {
        io::Error::new(kind, format!("the directory cannot be synced: {error}"))
    }
}

/// Returns the slot in `CODES` for an error of this path and kind, and the tag that distinguishes
/// the error from others that hash to the same slot.
fn locate(path: &Path, kind: ErrorKind) -> (&'static AtomicU64, u64) {
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((path, kind));
    let slot = CODES.get(hash as usize % SLOTS);
    (slot.expect("a remainder is a valid index"), hash >> 32)
}
