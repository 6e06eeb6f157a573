//! The FIFO queue of reservations that wait for memory. It does no locking or waiting itself.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::task::Waker;

/// Identifies a reservation that waits for memory.
pub(super) type Ticket = u64;

/// The reservations that wait, oldest first.
#[derive(Debug, Default)]
pub(super) struct MemoryWaiters {
    waiting: VecDeque<(Ticket, u64)>,
    /// Waiters that were granted their memory and have not noticed yet.
    granted: BTreeSet<Ticket>,
    /// The wakers of the waiters that are async tasks.
    wakers: BTreeMap<Ticket, Waker>,
    next_ticket: Ticket,
}

/// The waiters to wake.
#[derive(Debug, Default)]
#[must_use = "the waiters must be woken"]
pub(super) struct WokenWaiters {
    /// Whether any of the waiters to wake is a blocked thread.
    pub(super) threads: bool,
    pub(super) tasks: Vec<Waker>,
}

impl MemoryWaiters {
    pub(super) fn count(&self) -> usize {
        self.waiting.len()
    }

    /// Adds a waiter at the end.
    pub(super) fn join(&mut self, bytes: u64) -> Ticket {
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        self.waiting.push_back((ticket, bytes));
        ticket
    }

    /// Sets the waker of a waiter that is a task.
    pub(super) fn set_waker(&mut self, ticket: Ticket, waker: Waker) {
        self.wakers.insert(ticket, waker);
    }

    /// Returns whether the waiter was granted its memory, and consumes the grant.
    pub(super) fn take_grant(&mut self, ticket: Ticket) -> bool {
        self.granted.remove(&ticket)
    }

    /// Removes a waiter. Returns whether it had already been granted its memory, which the caller
    /// must then release.
    pub(super) fn cancel(&mut self, ticket: Ticket) -> bool {
        self.waiting.retain(|(waiting, _)| *waiting != ticket);
        self.wakers.remove(&ticket);
        self.take_grant(ticket)
    }

    /// Gives memory to the waiters in order, as long as `reserve` succeeds.
    pub(super) fn grant(&mut self, reserve: impl Fn(u64) -> bool) -> WokenWaiters {
        let mut woken = WokenWaiters::default();
        while let Some((ticket, bytes)) = self.waiting.front().copied()
            && reserve(bytes)
        {
            self.waiting.pop_front();
            self.granted.insert(ticket);
            match self.wakers.remove(&ticket) {
                Some(waker) => woken.tasks.push(waker),
                None => woken.threads = true,
            }
        }
        woken
    }
}
