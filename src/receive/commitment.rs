//! The memory that a queue commits by granting permits to a remote producer.
//!
//! Such permits cannot be revoked, so shrinking when their items arrive is too late. Each permit
//! therefore counts as an item of average weight from the moment it is granted. Commitments limit
//! only the sizes of these queues. If they counted as usage, idle queues would block reservations.
//!
//! However many permits idle queues hold, a busy one can grow to half of its fair share, which can add
//! 37.5 % of the limit. A queue that went idle while there were few others keeps its larger share, so
//! queues that open one after another can commit more than that.

use super::flow::Flow;
use super::limit::MemoryLimit;

/// Roughly how many recent items determine the moving average of the item size.
const WINDOW: u32 = 32;

/// An estimate of the memory that a queue would use if its remote producer used all its permits.
#[derive(Debug)]
pub(super) struct Commitment {
    limit: MemoryLimit,
    average_weight: f64,
    /// How many items the average covers, up to [`WINDOW`].
    samples: u32,
    /// The number of items from which `bytes`, the amount last reported to the memory limit, was
    /// computed.
    slots: usize,
    bytes: u64,
}

impl Commitment {
    pub(super) fn new(limit: MemoryLimit) -> Self {
        Self {
            limit,
            average_weight: 0.0,
            samples: 0,
            slots: 0,
            bytes: 0,
        }
    }

    /// Returns the largest queue size, in items, that fits beside the memory that other queues have
    /// committed.
    pub(super) fn size_allowed(&self, flow: &Flow) -> usize {
        if self.average_weight == 0.0 {
            return usize::MAX;
        }
        let fitting = self.limit.room_to_commit(self.bytes) as f64 / self.average_weight;
        // Any queue may double once, so that its producer can send while its consumer works.
        (fitting as usize).max(flow.size_min().saturating_mul(2))
    }

    /// Returns the queue's size, in items, after the next growth, or `None` if there is no room to
    /// grow.
    pub(super) fn next_size(&self, flow: &Flow) -> Option<usize> {
        if flow.size_doubled() <= self.size_allowed(flow) {
            return Some(flow.size_doubled());
        }
        // Doubling alone could stop at little more than half of what is guaranteed.
        let guaranteed = (self.limit.guaranteed_share() as f64 / self.average_weight) as usize;
        (guaranteed > flow.size()).then_some(guaranteed)
    }

    pub(super) fn record_item(&mut self, bytes: usize) {
        self.samples = WINDOW.min(self.samples + 1);
        self.average_weight += (bytes as f64 - self.average_weight) / f64::from(self.samples);
    }

    /// Reports the queue's committed bytes to the memory limit. All queues contend for that total,
    /// so if only the average item size has changed, the report waits for the next grant of
    /// permits.
    pub(super) fn update(&mut self, flow: &Flow, has_granted: bool) {
        let slots = flow.slots();
        if self.samples == 0 || (slots == self.slots && !has_granted) {
            return;
        }
        let bytes = (slots as f64 * self.average_weight) as u64;
        self.limit.replace_commitment(self.bytes, bytes);
        self.slots = slots;
        self.bytes = bytes;
    }
}

impl Drop for Commitment {
    fn drop(&mut self) {
        self.limit.replace_commitment(self.bytes, 0);
    }
}
