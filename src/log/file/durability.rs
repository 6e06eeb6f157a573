//! When the log acknowledges an append.

use std::time::Duration;

/// When the log acknowledges an append.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Durability {
    /// After syncing it: it survives a loss of power. The default.
    #[default]
    Always,
    /// After handing it to the operating system. The log syncs it within this time.
    Interval(Duration),
    /// After handing it to the operating system, which syncs it at some time.
    Never,
    /// As `Always`, with direct I/O: one call writes and syncs. An append is a little faster, and
    /// compaction and other processes read it from the disk, not from the system's cache.
    ///
    /// It needs Linux 6.1, a file system such as ext4 or XFS, and segments of a multiple of 4 KiB.
    /// Elsewhere it is `Always`.
    Direct,
}
