//! Requests that are repeated later.

use crate::clock::Tick;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A failed request that waits to be submitted again.
pub(crate) struct Retry {
    /// The latest time at which the request is submitted again.
    pub(crate) deadline: Tick,
    /// Whether the request is submitted as soon as the broker is ready, even before the deadline.
    pub(crate) waits_for_readiness: bool,
    pub(crate) submit: Box<dyn FnOnce(RetryReason) + Send>,
}

/// The reason why the callback of a [`Retry`] is called.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RetryReason {
    Due,
    /// The retry queue is full.
    Overflow,
}

/// A bounded queue of requests to retry, ordered by deadline.
#[derive(Debug)]
pub(crate) struct Deferred {
    waiting: BTreeMap<(Tick, u64), Retry>,
    /// The keys in `waiting` of the retries that wait until the broker is ready.
    unready: BTreeSet<(Tick, u64)>,
    added: u64,
    capacity: usize,
}

impl Deferred {
    pub(crate) const fn new(capacity: usize) -> Self {
        Self {
            waiting: BTreeMap::new(),
            unready: BTreeSet::new(),
            added: 0,
            capacity,
        }
    }

    /// Queues a retry, or submits it immediately if the queue is full.
    pub(crate) fn add(&mut self, retry: Retry) {
        if self.waiting.len() >= self.capacity {
            return (retry.submit)(RetryReason::Overflow);
        }
        self.added += 1;
        let key = (retry.deadline, self.added);
        if retry.waits_for_readiness {
            self.unready.insert(key);
        }
        self.waiting.insert(key, retry);
    }

    /// Submits the retries that wait until the broker is ready.
    pub(crate) fn submit_ready(&mut self) {
        while let Some(key) = self.unready.pop_first() {
            if let Some(retry) = self.waiting.remove(&key) {
                (retry.submit)(RetryReason::Due);
            }
        }
    }

    /// Submits the retries whose deadline has passed, and returns the next deadline.
    pub(crate) fn submit_due(&mut self, now: Tick) -> Option<Tick> {
        loop {
            let first = self.waiting.first_entry()?;
            if now < first.get().deadline {
                return Some(first.get().deadline);
            }
            self.unready.remove(first.key());
            (first.remove().submit)(RetryReason::Due);
        }
    }
}

impl fmt::Debug for Retry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Retry").field(&self.deadline).finish()
    }
}
