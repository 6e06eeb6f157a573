//! The rules of queues and their limit in a simple form, one permit at a time. `model` compares the
//! real ones with them.

use std::collections::VecDeque;

/// The limit, in bytes.
pub(crate) const LIMIT: usize = 1_000;
/// How many queues share the memory limit.
pub(crate) const QUEUES: usize = 3;
/// The share of each queue in the 75 % into which queues may grow.
const SHARE: usize = LIMIT / QUEUES * 75 / 100;
/// How many items make a batch.
pub(crate) const BATCH_COUNT: usize = 3;
pub(crate) const BATCH_BYTES: usize = 400;

/// The model of a memory limit.
#[derive(Default)]
pub(crate) struct ModelLimit {
    pub(crate) used: usize,
    pub(crate) pressure_level: u32,
    pub(crate) halvings: usize,
    pub(crate) overruns: usize,
    /// How often a queue with less than its share was not allowed to grow.
    pub(crate) shrink_requests: usize,
    pub(crate) waiting: VecDeque<(usize, usize)>,
    pub(crate) served: Vec<usize>,
}

impl ModelLimit {
    pub(crate) fn may_grow(&self) -> bool {
        self.used * 100 < LIMIT * 75
    }

    pub(crate) fn add(&mut self, bytes: usize) {
        self.used += bytes;
        self.overruns += usize::from(self.used > LIMIT);
        while self.used * 100 > LIMIT * 95 * 2_usize.pow(self.pressure_level) {
            self.pressure_level += 1;
            self.halvings += 1;
        }
    }

    pub(crate) fn sub(&mut self, bytes: usize) {
        self.used -= bytes;
        if self.may_grow() {
            self.pressure_level = 0;
        }
        while self.used <= LIMIT && !self.waiting.is_empty() {
            let (waiter_id, bytes) = self.waiting.pop_front().unwrap();
            self.served.push(waiter_id);
            self.add(bytes);
        }
    }
}

/// The model of a queue.
pub(crate) struct ModelQueue {
    pub(crate) size: usize,
    pub(crate) min: usize,
    pub(crate) initial: usize,
    pub(crate) max: usize,
    pub(crate) remote: bool,
    pub(crate) items: VecDeque<usize>,
    /// The permits that the producer holds.
    pub(crate) producer_permits: usize,
    pub(crate) withheld_permits: usize,
    pub(crate) was_full: bool,
    pub(crate) halvings: usize,
    pub(crate) overruns: usize,
    pub(crate) shrink_requests: usize,
    pub(crate) granted: usize,
    pub(crate) open: bool,
}

impl ModelQueue {
    pub(crate) fn new(min: usize, initial: usize, max: usize, remote: bool) -> Self {
        Self {
            size: initial,
            initial,
            min,
            max,
            remote,
            items: VecDeque::new(),
            producer_permits: initial,
            withheld_permits: 0,
            was_full: false,
            halvings: 0,
            overruns: 0,
            shrink_requests: 0,
            granted: initial,
            open: true,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.items.iter().sum()
    }

    /// Removes permits beyond the size: first returned ones, then those of the producer if it is
    /// not remote.
    pub(crate) fn trim(&mut self) {
        while self.producer_permits + self.items.len() + self.withheld_permits > self.size {
            if self.withheld_permits > 0 {
                self.withheld_permits -= 1;
            } else if self.producer_permits > 0 && !self.remote {
                self.producer_permits -= 1;
            } else {
                return;
            }
        }
    }

    pub(crate) fn apply_memory_pressure(&mut self, model_limit: &ModelLimit) {
        let was_halved = self.halvings < model_limit.halvings;
        while self.halvings < model_limit.halvings {
            self.halvings += 1;
            self.size = self.size.min(self.initial).max(self.size / 2);
        }
        // Shrinks in favour of other queues: once for all requests since the last time, and not
        // while it is shrinking already.
        let is_asked = self.shrink_requests < model_limit.shrink_requests;
        self.shrink_requests = model_limit.shrink_requests;
        let is_shrinking = was_halved || self.items.len() > self.size;
        if is_asked && !is_shrinking && self.bytes() > SHARE {
            self.size = self.size.min(self.initial).max(self.size / 2);
        }
        self.trim();
    }

    pub(crate) fn grant(&mut self) {
        self.trim();
        if self.withheld_permits >= self.size / 2 && self.withheld_permits > 0 {
            self.producer_permits += self.withheld_permits;
            self.issue_permits(self.withheld_permits);
            self.withheld_permits = 0;
        }
    }

    pub(crate) fn put(&mut self, bytes: usize, model_limit: &mut ModelLimit) {
        self.producer_permits = self.producer_permits.saturating_sub(1);
        self.items.push_back(bytes);
        self.was_full = self.items.len() + self.withheld_permits >= self.size;
        if bytes > 0 {
            model_limit.add(bytes);
        }
        if self.size <= self.initial {
            self.fit_in_share(model_limit);
        }
    }

    fn fit_in_share(&mut self, model_limit: &ModelLimit) {
        let was_exceeded = self.overruns < model_limit.overruns;
        self.overruns = model_limit.overruns;
        if was_exceeded && self.bytes() > SHARE {
            // Shrinks until a full queue of average items fits in the share.
            while self.size > self.min && self.size * self.bytes() > SHARE * self.items.len() {
                self.size -= 1;
            }
            self.trim();
        }
    }

    pub(crate) fn on_demand(&mut self, model_limit: &mut ModelLimit) {
        if !self.was_full {
            return;
        }
        if self.size < self.max && !model_limit.may_grow() {
            if self.bytes() < SHARE {
                model_limit.shrink_requests += 1;
                self.shrink_requests = model_limit.shrink_requests;
            }
            return;
        }
        self.was_full = false;
        let grown = self.max.min(self.size * 2);
        if grown > self.size {
            self.size = grown;
            let before = self.producer_permits;
            self.producer_permits += std::mem::take(&mut self.withheld_permits);
            while self.producer_permits + self.items.len() < self.size {
                self.producer_permits += 1;
            }
            self.issue_permits(self.producer_permits - before);
        }
    }

    /// Grants permits, unless the queue is closed for new items.
    pub(crate) fn issue_permits(&mut self, permits: usize) {
        if self.open {
            self.granted += permits;
        }
    }

    pub(crate) fn take_items(&mut self, count: usize, model_limit: &mut ModelLimit) -> Vec<usize> {
        self.fit_in_share(model_limit);
        self.remove_items(count, model_limit)
    }

    pub(crate) fn remove_items(
        &mut self,
        count: usize,
        model_limit: &mut ModelLimit,
    ) -> Vec<usize> {
        let left: Vec<_> = self.items.drain(..count).collect();
        model_limit.sub(left.iter().sum());
        self.withheld_permits += count;
        self.grant();
        left
    }

    pub(crate) fn has_batch(&self) -> bool {
        let count = self.items.len();
        let nothing_comes = self.producer_permits == 0 && count > 0;
        !self.open || count >= BATCH_COUNT || self.bytes() >= BATCH_BYTES || nothing_comes
    }

    /// Whether asking for a batch is a request for more.
    pub(crate) fn batch_is_demand(&self) -> bool {
        let is_short = self.items.len() < BATCH_COUNT && self.bytes() < BATCH_BYTES;
        !self.has_batch() || (is_short && self.size < self.initial && 2 * self.bytes() <= SHARE)
    }

    /// How many items go into the next batch. A single large one makes a batch.
    pub(crate) fn batch_count(&self) -> usize {
        let fits = |count: &usize| self.items.iter().take(*count).sum::<usize>() <= BATCH_BYTES;
        let most = self.items.len().min(BATCH_COUNT);
        (0..=most).rev().find(fits).unwrap_or(0).max(most.min(1))
    }
}
