//! When the log acknowledges an append.

use std::time::Duration;

/// When the log acknowledges an append.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Durability {
    /// After syncing it, so it survives a power loss. This is the default.
    #[default]
    Always,
    /// After handing it to the operating system. The log syncs it within this time.
    Interval(Duration),
    /// After handing it to the operating system, which decides when to sync it.
    Never,
    /// Like `Always`, but with direct I/O: one system call writes and syncs. Appends are slightly
    /// faster, but compaction and other processes read from the disk instead of the page cache.
    ///
    /// It needs Linux 6.1, a file system such as ext4 or XFS, and a segment size that is a multiple
    /// of 4 KiB. Otherwise it falls back to `Always`.
    Direct,
}
