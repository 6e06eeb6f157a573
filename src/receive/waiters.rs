//! Threads and tasks that wait for a queue.

use std::collections::VecDeque;
use std::task::Waker;

/// Identifies a waiting task.
pub(super) type WaiterKey = u64;

/// The threads and tasks that wait for one condition of a queue, such as a free permit. Threads
/// wait on a condition variable, and are only counted here. Tasks leave a waker.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    threads: usize,
    tasks: VecDeque<(WaiterKey, Waker)>,
    next_key: WaiterKey,
}

/// The waiters to wake after the lock is released.
#[derive(Debug, Default)]
pub(super) struct Woken {
    pub(super) threads: usize,
    pub(super) tasks: Vec<Waker>,
}

impl Woken {
    pub(super) fn has_waiters(&self) -> bool {
        self.threads > 0 || !self.tasks.is_empty()
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.threads += other.threads;
        self.tasks.extend(other.tasks);
    }
}

impl Waiters {
    /// Returns the number of waiting threads and tasks.
    pub(super) fn count(&self) -> usize {
        self.threads + self.tasks.len()
    }

    pub(super) fn add_thread(&mut self) {
        self.threads += 1;
    }

    pub(super) fn remove_thread(&mut self) {
        self.threads -= 1;
    }

    /// Adds a task, or updates the waker of one that waits under this key.
    pub(super) fn add_task(&mut self, key: Option<WaiterKey>, waker: &Waker) -> WaiterKey {
        let existing = self
            .tasks
            .iter_mut()
            .find(|(existing, _)| Some(*existing) == key);
        if let Some((key, existing)) = existing {
            existing.clone_from(waker);
            return *key;
        }
        let key = self.next_key;
        self.next_key += 1;
        self.tasks.push_back((key, waker.clone()));
        key
    }

    /// Removes a waiting task. Returns `true` if it was still waiting, or `false` if it had already
    /// been woken.
    pub(super) fn remove_task(&mut self, key: WaiterKey) -> bool {
        let before = self.tasks.len();
        self.tasks.retain(|(existing, _)| *existing != key);
        self.tasks.len() < before
    }

    /// Returns the waiters to wake: up to `count` threads, and up to `count` tasks. It is unknown
    /// which of them runs first, so a waiter that finds its condition unmet waits again.
    pub(super) fn wake(&mut self, count: usize) -> Woken {
        if self.count() == 0 {
            return Woken::default();
        }
        let tasks = self.tasks.len().min(count);
        Woken {
            threads: self.threads.min(count),
            tasks: self.tasks.drain(..tasks).map(|(_, waker)| waker).collect(),
        }
    }

    pub(super) fn wake_all(&mut self) -> Woken {
        self.wake(usize::MAX)
    }
}
