//! Flow control: the size of a queue, how it adapts, and the permits that follow from it. This
//! module uses no threads or clocks.
//!
//! Every permit is in one of three places: with the producer (`held`), with an item in the queue
//! (`queued`), or returned by an item that left (`spent`) and not yet granted again. Their sum is
//! the size. It can exceed the size for a while: after the size was halved, or after items came
//! without a permit. Items that leave reduce the excess.
//!
//! As in an Apache Pulsar consumer, a queue starts small. It doubles when it has been full and is
//! later found empty, because that shows that its size made the consumer wait.
//!
//! A producer needs a *permit* for each item, and gets permits back in batches. With a fast
//! consumer, the producer can therefore run out of permits although the queue never holds many
//! items. If only items counted, it would never grow.
//!
//! So a queue counts as full when its items, plus the permits that it has not granted again, add up
//! to its size. Taking an item does not change that sum, so the consumer cannot race with the
//! check.
//!
//! That does not cover permits that are still on their way to a remote producer. If its items arrive
//! evenly spaced, and each is taken before the next, the queue stays at size 2 despite a backlog. It
//! sees the same puts and takes as with a slow producer, so any rule that grew it would also grow
//! the queues of slow producers, whose permits cannot be revoked.

/// Where the producer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// The producer is in this process. Its permits can be revoked when the size shrinks.
    Local,
    /// The producer is in another process. Permits that were sent to it cannot be revoked.
    Remote,
}

/// The size and the permits of a queue, without its items.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Flow {
    size_min: usize,
    /// The queue's usual initial size, in items: the minimum, or more if a full batch needs that.
    size_initial: usize,
    size_max: usize,
    size: usize,
    side: Side,
    held: usize,
    queued: usize,
    spent: usize,
    /// Whether the last put filled the queue, and no consumer has found it empty since. Only then
    /// can the queue grow.
    was_full: bool,
}

impl Flow {
    /// Creates the flow control of an empty queue at its initial size, with all permits granted.
    pub(crate) fn new(size_min: usize, size_for_batch: usize, size_max: usize, side: Side) -> Self {
        let size_max = size_max.max(1);
        let size_min = size_min.clamp(1, size_max);
        let size = size_for_batch.clamp(size_min, size_max);
        Self {
            size_min,
            size_initial: size,
            size_max,
            size,
            side,
            held: size,
            queued: 0,
            spent: 0,
            was_full: false,
        }
    }

    /// Makes the queue start at its minimum size instead of its usual initial size. The producer
    /// must not have been sent any permits yet.
    pub(crate) fn start_small(&mut self) {
        self.size = self.size_min;
        self.held = self.size_min;
    }

    /// The current size: how many items the queue may hold.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Returns the queue's maximum size, in items.
    pub(crate) fn size_max(&self) -> usize {
        self.size_max
    }

    /// Returns the queue's minimum size, in items.
    pub(crate) fn size_min(&self) -> usize {
        self.size_min
    }

    /// Returns twice the queue's current size, capped at its maximum.
    pub(crate) fn size_doubled(&self) -> usize {
        self.size.saturating_mul(2).min(self.size_max)
    }

    /// Returns how many items the queue may come to hold: its size or, if that is more, its items
    /// plus the unused permits. The latter can exceed the size for a while after the queue has
    /// shrunk.
    pub(crate) fn slots(&self) -> usize {
        self.size.max(self.held + self.queued)
    }

    pub(crate) fn is_remote(&self) -> bool {
        self.side == Side::Remote
    }

    /// Whether halving would reduce the size.
    pub(crate) fn can_halve(&self) -> bool {
        self.size > self.size_initial
    }

    /// Whether the memory limit has made the queue too small for a batch of the full count.
    pub(crate) fn is_below_initial_size(&self) -> bool {
        self.size < self.size_initial
    }

    /// How many items are in the queue.
    pub(crate) fn queued(&self) -> usize {
        self.queued
    }

    /// Returns the number of unused permits that the producer holds.
    pub(crate) fn held(&self) -> usize {
        self.held
    }

    /// Whether the last put filled the queue, and no consumer has found it empty since.
    pub(crate) fn was_full(&self) -> bool {
        self.was_full
    }

    /// Counts an added item, and uses up one of the producer's permits if it has any. Callers that
    /// need a permit check [`held`](Self::held) first.
    pub(crate) fn put(&mut self) {
        self.held = self.held.saturating_sub(1);
        self.queued += 1;
        // Set at this moment, however soon the item leaves again.
        self.was_full = self.queued + self.spent >= self.size;
    }

    /// Counts the removal of `count` items from the queue. Returns how many permits are granted to
    /// the producer as a result.
    pub(crate) fn take(&mut self, count: usize) -> usize {
        assert!(
            count <= self.queued,
            "cannot take more items than are queued"
        );
        self.queued -= count;
        self.spent += count;
        self.grant()
    }

    /// Takes back permits that brought no item, because it was a duplicate or unreadable. Returns
    /// how many permits this grants. Counts no more permits than the producer held.
    pub(crate) fn skip(&mut self, count: usize) -> usize {
        let count = count.min(self.held);
        self.held -= count;
        self.spent += count;
        // Otherwise a producer that always skips its last permit would keep the batches short.
        if count > 0 && self.held == 0 && self.is_remote() && self.is_below_initial_size() {
            self.was_full = true;
        }
        self.grant()
    }

    /// Grows the queue for a consumer that has found too few items, if the last put had filled it.
    /// The new size is the result of `next_size`, but at most twice the old one. Returns the number
    /// of permits that this grants.
    pub(crate) fn on_demand(&mut self, next_size: impl FnOnce() -> Option<usize>) -> usize {
        if !self.was_full || self.size == self.size_max {
            self.was_full = false;
            return 0;
        }
        let Some(size) = next_size() else {
            return 0;
        };
        self.was_full = false;
        self.size = size.min(self.size_doubled());
        let total = self.held + self.queued + self.spent;
        let granted = self.spent + self.size.saturating_sub(total);
        self.spent = 0;
        self.held += granted;
        granted
    }

    /// Halves the size this many times under memory pressure, but not below the initial size: the
    /// pressure may come from other queues, and should not cost this one its batches.
    pub(crate) fn halve(&mut self, times: u64) {
        for _ in 0..times {
            if !self.can_halve() {
                break;
            }
            self.size = (self.size / 2).max(self.size_initial);
        }
        self.drop_excess_permits();
    }

    /// Reduces the size to at most `size`, but not below the minimum.
    pub(crate) fn shrink_to(&mut self, size: usize) {
        self.size = size.clamp(self.size_min, self.size);
        self.drop_excess_permits();
    }

    /// Shrinks a queue with a local producer to the items that it holds, but not below its initial
    /// size, which revokes the other permits. Does nothing unless the queue is over four times its
    /// initial size. Halving suffices for smaller queues, because it happens twice by the time
    /// usage reaches twice the limit.
    pub(crate) fn revoke_permits(&mut self) {
        if self.side == Side::Local && self.size > self.size_initial.saturating_mul(4) {
            self.shrink_to(self.queued.max(self.size_initial));
        }
    }

    /// Resets the permits for a producer that has lost all of its own, as after a reconnect.
    /// Returns how many it is granted: one for each free slot.
    pub(crate) fn restart(&mut self) -> usize {
        self.spent = 0;
        self.held = self.size.saturating_sub(self.queued);
        self.held
    }

    /// Grants the spent permits again once they amount to half the queue's size. Returns how many
    /// it granted.
    fn grant(&mut self) -> usize {
        self.drop_excess_permits();
        if self.spent < (self.size / 2).max(1) {
            return 0;
        }
        self.held += self.spent;
        std::mem::take(&mut self.spent)
    }

    /// Removes permits that exceed the size.
    fn drop_excess_permits(&mut self) {
        let total = self.held + self.queued + self.spent;
        let excess = total.saturating_sub(self.size);
        let from_spent = excess.min(self.spent);
        self.spent -= from_spent;
        if self.side == Side::Local {
            self.held -= (excess - from_spent).min(self.held);
        }
    }
}
