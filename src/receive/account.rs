//! A queue's account with its memory limit.
//!
//! The account keeps a small reserve, so that most puts and takes do not touch the limit, which all
//! queues share. All reserves together are a small part of the limit.
//!
//! Without reserves, all queues of a process would contend for one cache line. Reserves count as
//! usage, so queues reach the thresholds slightly early.

use super::limit::MemoryLimit;

/// The maximum number of bytes that a queue reserves in advance.
pub const RESERVE_BYTES_MAX: u64 = 65_536;

/// The smallest amount that a queue reserves in advance, in bytes. A queue whose reserve would be
/// smaller keeps none.
const RESERVE_BYTES_MIN: u64 = 1_024;

/// A queue reserves its equal share of the memory limit, divided by this number, in advance. All
/// such reserves together are at most twice the limit divided by this number.
const RESERVE_DIVISOR: u64 = 128;

/// Tracks the bytes that one queue holds, and those it has reserved from the shared memory limit.
#[derive(Debug)]
pub(super) struct QueueAccount {
    limit: MemoryLimit,
    /// The bytes reserved from the memory limit, which are never fewer than the bytes charged for
    /// items.
    reserved: u64,
    charged: u64,
    /// Whether the queue is closed for new items. A closed queue keeps no reserve.
    is_closed: bool,
    /// How many of the memory limit's requests to halve all queues this queue has applied.
    halvings: u64,
    /// How many times the memory limit had been exceeded when this queue last checked.
    overruns: u64,
    /// The last value of the limit's counter of shrink requests that this queue has seen.
    shrink_requests: u64,
}

impl QueueAccount {
    pub(super) fn new(limit: MemoryLimit) -> Self {
        let halvings = limit.halvings();
        let shrink_requests = limit.shrink_requests();
        let overruns = limit.overruns();
        limit.join();
        Self {
            limit,
            reserved: 0,
            charged: 0,
            is_closed: false,
            halvings,
            overruns,
            shrink_requests,
        }
    }

    pub(super) fn limit(&self) -> &MemoryLimit {
        &self.limit
    }

    /// Returns whether memory usage is low enough for the queue to grow. If it is not, and the
    /// queue holds less than its fair share, this also asks the queues that hold more than theirs
    /// to shrink.
    pub(super) fn may_grow(&mut self) -> bool {
        let is_allowed = self.limit.may_grow();
        if !is_allowed && self.charged < self.limit.fair_share() {
            self.limit.request_shrink();
            self.shrink_requests = self.limit.shrink_requests();
        }
        is_allowed
    }

    /// Returns whether this queue holds more than its fair share of the memory limit, and another
    /// queue has asked for memory since the last call.
    pub(super) fn must_shrink(&mut self) -> bool {
        let shrink_requests = self.limit.shrink_requests();
        let is_requested =
            std::mem::replace(&mut self.shrink_requests, shrink_requests) != shrink_requests;
        is_requested && self.charged > self.limit.fair_share()
    }

    /// Returns how many of the queue's `count` items fit in its fair share of memory. Returns
    /// `None` if all fit, or if the limit has not been exceeded since the last call. Checking only
    /// the current usage would miss a queue that always fills before the others, while usage is
    /// still low.
    pub(super) fn count_within_share(&mut self, count: usize) -> Option<usize> {
        let overruns = self.limit.overruns();
        if std::mem::replace(&mut self.overruns, overruns) == overruns {
            return None;
        }
        let share = self.limit.fair_share();
        if self.charged <= share {
            return None;
        }
        let fitting = count as u128 * u128::from(share) / u128::from(self.charged);
        usize::try_from(fitting).ok()
    }

    /// Whether the queue would stay within its fair share of the memory limit if it held twice as
    /// many bytes.
    pub(super) fn has_room_to_double(&self) -> bool {
        self.charged <= self.limit.fair_share() / 2
    }

    /// Charges the `bytes` of a new item to the account. Returns whether it needed memory beyond
    /// the limit.
    pub(super) fn charge(&mut self, bytes: u64) -> bool {
        self.charged += bytes;
        if self.charged <= self.reserved {
            return false;
        }
        let extra = self.charged - self.reserved + self.reserve_size();
        self.limit.force_reserve(extra);
        self.reserved += extra;
        self.limit.is_exceeded()
    }

    /// Subtracts the `bytes` of removed items from the account. Returns how many bytes the caller
    /// must release to the memory limit after unlocking the queue.
    pub(super) fn refund(&mut self, bytes: u64) -> u64 {
        self.charged -= bytes;
        let idle = self.reserved - self.charged;
        let reserve = self.reserve_size();
        if idle <= 2 * reserve {
            return 0;
        }
        self.reserved -= idle - reserve;
        idle - reserve
    }

    /// Closes the account for new items. Returns how many bytes to release after the lock of the
    /// queue is released.
    pub(super) fn end(&mut self) -> u64 {
        self.is_closed = true;
        self.refund(0)
    }

    /// Returns how many times the memory limit has asked all queues to halve their size since the
    /// last call.
    pub(super) fn take_halvings(&mut self) -> u64 {
        let halvings = self.limit.halvings();
        halvings - std::mem::replace(&mut self.halvings, halvings)
    }

    /// Returns how many bytes to reserve in advance, which is fewer the more queues share the
    /// limit.
    fn reserve_size(&self) -> u64 {
        if self.is_closed {
            return 0;
        }
        let share = self.limit.share(RESERVE_DIVISOR);
        let reserve = share.map_or(RESERVE_BYTES_MAX, |share| share.min(RESERVE_BYTES_MAX));
        if reserve < RESERVE_BYTES_MIN {
            0
        } else {
            reserve
        }
    }
}

impl Drop for QueueAccount {
    fn drop(&mut self) {
        self.limit.leave();
        self.limit.release(self.reserved);
    }
}
