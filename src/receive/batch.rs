//! The size of a batch.

use std::time::Duration;

/// The default limit for the items in a batch.
pub const BATCH_COUNT_MAX: usize = 100;

/// The default limit for the bytes in a batch. A single larger item still makes a batch.
pub const BATCH_BYTES_MAX: usize = 10 << 20;

/// The limits of a batch of items. A batch is complete as soon as one of the three is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The maximum number of items. 0 is treated as 1. Default: [`BATCH_COUNT_MAX`].
    pub count_max: usize,
    /// The maximum number of bytes, as measured by the queue's weigher. A larger item forms a batch
    /// on its own. Default: [`BATCH_BYTES_MAX`].
    pub bytes_max: usize,
    /// How long to wait for more items. After that the batch is returned as it is, even if it is
    /// empty. Default: 100 ms.
    pub wait: Duration,
}

impl Default for Batch {
    fn default() -> Self {
        Self {
            count_max: BATCH_COUNT_MAX,
            bytes_max: BATCH_BYTES_MAX,
            wait: Duration::from_millis(100),
        }
    }
}

impl Batch {
    /// Whether `count` items with a total size of `bytes` complete a batch, by reaching either of
    /// its size limits.
    pub(super) fn is_full(&self, count: usize, bytes: usize) -> bool {
        count >= self.count_max.max(1) || bytes >= self.bytes_max
    }

    /// Returns how many of the leading items fit into one batch, given their sizes in bytes. The
    /// first always fits.
    pub(super) fn count_fitting(&self, weights: impl Iterator<Item = usize>) -> usize {
        let mut sum = 0_usize;
        weights
            .take(self.count_max.max(1))
            .enumerate()
            .take_while(|(index, bytes)| {
                sum = sum.saturating_add(*bytes);
                *index == 0 || sum <= self.bytes_max
            })
            .count()
    }

    /// Returns the smallest queue size that can fill a batch, which is nearly twice `count_max`. A
    /// queue grants used permits again only once they reach half of its size, so the remaining ones
    /// must suffice for a batch.
    pub(super) fn size_min(&self) -> usize {
        self.count_max
            .max(1)
            .saturating_mul(2)
            .saturating_sub(2)
            .max(1)
    }
}
