//! Requests that wait until the broker is ready.

use crate::clock::Tick;
use std::collections::BTreeMap;
use std::fmt;
use std::mem;

/// A request that was refused because the broker is not ready.
pub(crate) struct Retry {
    pub(crate) deadline: Tick,
    /// Submits the request again.
    pub(crate) submit: Box<dyn FnOnce() + Send>,
}

/// The retries that wait, by deadline.
#[derive(Debug)]
pub(crate) struct Deferred {
    waiting: BTreeMap<(Tick, u64), Retry>,
    added: u64,
    capacity: usize,
}

impl Deferred {
    pub(crate) const fn new(capacity: usize) -> Self {
        Self {
            waiting: BTreeMap::new(),
            added: 0,
            capacity,
        }
    }

    /// Keeps a retry, or submits it at once if too many wait.
    pub(crate) fn add(&mut self, retry: Retry) {
        if self.waiting.len() >= self.capacity {
            return (retry.submit)();
        }
        self.added += 1;
        self.waiting.insert((retry.deadline, self.added), retry);
    }

    pub(crate) fn submit_all(&mut self) {
        for retry in mem::take(&mut self.waiting).into_values() {
            (retry.submit)();
        }
    }

    /// Submits the retries whose deadline has passed, and returns the next deadline.
    pub(crate) fn submit_due(&mut self, now: Tick) -> Option<Tick> {
        loop {
            let first = self.waiting.first_entry()?;
            if now < first.get().deadline {
                return Some(first.get().deadline);
            }
            (first.remove().submit)();
        }
    }
}

impl fmt::Debug for Retry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Retry").field(&self.deadline).finish()
    }
}
