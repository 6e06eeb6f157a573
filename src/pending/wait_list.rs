//! Many callers that wait for one result.

use super::{Completer, Pending, channel};

/// Callers that wait for the same answer. Each has a channel of its own: a shared one would keep
/// the waker, and so the task, of every request that has ever waited.
#[derive(Debug)]
pub(crate) struct WaitList<T>(Vec<Completer<T>>);

impl<T> Default for WaitList<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Copy> WaitList<T> {
    /// Adds a caller. Also returns callers that no longer wait, to be dropped outside the lock.
    pub(crate) fn add(&mut self) -> (Pending<T>, Vec<Completer<T>>) {
        let mut abandoned = Vec::new();
        if self.0.len() == self.0.capacity() {
            abandoned.extend(self.0.extract_if(.., |waiter| !waiter.is_wanted()));
            // This keeps the cost of the scans constant per caller.
            self.0.reserve(self.0.len());
        }
        let (completer, pending) = channel();
        self.0.push(completer);
        (pending, abandoned)
    }

    pub(crate) fn complete(self, answer: T) {
        for waiter in self.0 {
            waiter.complete(answer);
        }
    }
}
