//! When the log acknowledges an append.

use std::time::Duration;

/// When the log acknowledges an append.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Durability {
    /// An append is acknowledged after it is synced, so it survives a power loss. This is the
    /// default.
    #[default]
    Always,
    /// An append is acknowledged once the operating system has it, and is synced within this
    /// interval.
    Interval(Duration),
    /// An append is acknowledged once the operating system has it, which decides when to sync it.
    Never,
    /// Like `Always`, but with direct I/O: one system call writes and syncs. Appends are slightly
    /// faster, but compaction and other processes read from the disk instead of the page cache.
    ///
    /// Direct I/O needs Linux 6.1, a file system such as ext4 or XFS, and a segment size that is a
    /// multiple of 4 KiB. Otherwise the log falls back to `Always`.
    Direct,
}
