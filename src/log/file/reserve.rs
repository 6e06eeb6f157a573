//! The free space that segments leave on the volume, so that a full log can still be compacted.
//!
//! The reserve is not a file, which would add to the size of every log. So it protects a log from
//! itself, but not from other programs on the volume.

use crate::storage::Storage;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The disk space that a log leaves free for its next compaction. This type estimates that amount,
/// and compares it with the volume's free space.
#[derive(Debug)]
pub(super) struct Reserve {
    storage: Arc<dyn Storage>,
    /// The bytes to keep free in addition to the next snapshot, or `None` if the log reserves no
    /// space.
    margin: Option<u64>,
    /// The size of the newest snapshot in bytes, or 0 if unknown.
    snapshot_bytes: AtomicU64,
    /// The size of the next snapshot in bytes, as the log's user estimates it, or 0 if unknown.
    expected_bytes: AtomicU64,
    /// Whether entries were refused to protect the reserve since the last trim.
    is_reached: AtomicBool,
}

impl Reserve {
    pub(super) const fn new(storage: Arc<dyn Storage>, margin: Option<u64>) -> Self {
        Self {
            storage,
            margin,
            snapshot_bytes: AtomicU64::new(0),
            expected_bytes: AtomicU64::new(0),
            is_reached: AtomicBool::new(false),
        }
    }

    /// Returns whether `bytes` more can be written while leaving enough disk space for a
    /// compaction. True if the free space is unknown.
    pub(super) fn allows(&self, bytes: u64) -> bool {
        self.margin.is_none_or(|margin| {
            let needed = bytes + margin + self.next_snapshot_bytes();
            self.storage.free_bytes().is_none_or(|free| free >= needed)
        })
    }

    /// Returns whether the next snapshot no longer fits on the volume, even with the `unused` bytes
    /// that a compaction frees by ending the current segment. Returns `false` if less than `margin`
    /// is free: other programs have then filled the volume, so refusing entries would not help.
    pub(super) fn is_outgrown(&self, unused: u64) -> bool {
        let missing = self.next_snapshot_bytes().saturating_sub(unused);
        // Less than the margin is free only if other programs fill the volume. Refusing entries
        // would then waste the space that the log already has.
        self.margin.is_some_and(|margin| {
            let too_little = margin..missing;
            !too_little.is_empty()
                && self
                    .storage
                    .free_bytes()
                    .is_some_and(|free| too_little.contains(&free))
        })
    }

    /// Whether anything is known about the size of the next snapshot.
    pub(super) fn has_estimate(&self) -> bool {
        self.next_snapshot_bytes() > 0
    }

    pub(super) fn set_snapshot_bytes(&self, bytes: u64) {
        self.snapshot_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(super) fn set_expected_bytes(&self, bytes: u64) {
        self.expected_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(super) fn is_reached(&self) -> bool {
        self.is_reached.load(Ordering::Relaxed)
    }

    /// Records that entries were refused for lack of space, so that a compaction is requested. None
    /// is requested if other programs have used up the reserved space, because it would fail.
    pub(super) fn record_refusal(&self) {
        self.is_reached
            .store(self.has_free_margin(), Ordering::Relaxed);
    }

    /// Returns whether at least half of the margin is known to be free, which shows that other
    /// programs have not taken the reserved disk space.
    pub(super) fn has_free_margin(&self) -> bool {
        let free = self.storage.free_bytes();
        // Segments for membership records come out of the margin, so not all of it need be left.
        (self.margin.zip(free)).is_some_and(|(margin, free)| free >= margin / 2)
    }

    pub(super) fn record_trim(&self) {
        self.is_reached.store(false, Ordering::Relaxed);
    }

    fn next_snapshot_bytes(&self) -> u64 {
        // The table may have grown since the newest snapshot.
        let by_snapshot = 2 * self.snapshot_bytes.load(Ordering::Relaxed);
        by_snapshot.max(self.expected_bytes.load(Ordering::Relaxed))
    }
}
