//! The readers that are woken when a log grows.

use std::task::Waker;

/// The wakers that [`Tail::poll_ready`](super::Tail::poll_ready) registered, without duplicates.
#[derive(Debug, Default)]
#[must_use = "the readers must be woken"]
pub(super) struct Wakers(Vec<Waker>);

impl Wakers {
    pub(super) fn add(&mut self, waker: &Waker) {
        if !self.0.iter().any(|other| other.will_wake(waker)) {
            self.0.push(waker.clone());
        }
    }

    /// Wakes all registered readers. They may read the log at once, so the caller must hold none of
    /// its locks.
    pub(super) fn wake(self) {
        self.0.into_iter().for_each(Waker::wake);
    }
}
