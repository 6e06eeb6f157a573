//! Whether the disk under a file log is full.
//!
//! A read-only mount is no sign of trouble, because the brokers may have another mount.

use crate::engine::WriteRefusal;
use deedbook::log::file::{SEGMENT_BYTES, SEGMENT_BYTES_MAX, inspect};
use deedbook::storage::FsStorage;
use std::path::Path;

/// A segment is at most this many times as large as the previous one (docs/format.md).
const SEGMENT_GROWTH: u64 = 4;

/// None if there is room, or if that is unknown.
pub(super) fn write_refusal(directory: &Path) -> Option<WriteRefusal> {
    let free = free_bytes(directory).filter(|free| *free < SEGMENT_BYTES_MAX)?;
    // Segments are allocated whole, so a log can run out of space long before the last byte.
    let is_full = free == 0 || free < bytes_for_next_segment(directory)?;
    is_full.then_some(WriteRefusal {
        cause: "The disk is too full for the log to grow",
        advice: "Free space on it, but delete no file of the log. Brokers recover by themselves.",
    })
}

fn bytes_for_next_segment(directory: &Path) -> Option<u64> {
    if directory.join("spare.ready").exists() {
        return Some(0);
    }
    let stat = inspect::stat(&FsStorage::existing(directory).ok()?).ok()?;
    let last = stat.segments.last()?.bytes;
    let next = last.saturating_mul(SEGMENT_GROWTH).min(SEGMENT_BYTES);
    Some(next.max(last).saturating_sub(stat.spare_bytes))
}

/// The space for a new file.
#[cfg(unix)]
fn free_bytes(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    // A file system without a limit reports a total of zero.
    if disk.f_files > 0 && disk.f_favail == 0 {
        return Some(0);
    }
    (disk.f_blocks > 0).then_some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

#[cfg(not(unix))]
const fn free_bytes(_: &Path) -> Option<u64> {
    None
}
