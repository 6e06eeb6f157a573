//! The queue: its status, and how it is closed.

use super::limit::MemoryLimit;
use super::state::{Deferred, Phase, QueueState};
use super::waiters::Woken;
use crate::sync::{Condvar, Mutex};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// No more items will come: the queue was closed, or it was finished and is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the queue is closed")]
pub struct Closed;

/// An auto-scaling queue. Cheap to clone; clones refer to the same queue.
///
/// The queue starts small and doubles, up to its maximum size, whenever a put has filled it and a
/// consumer later finds it empty. Under a [`MemoryLimit`] it shrinks when memory is scarce.
///
/// # Examples
///
/// ```
/// use deedbook::receive::Queue;
///
/// let queue = Queue::builder().size_max(100).build();
/// assert_eq!(queue.size(), 1);
/// queue.try_put("full now")?;
/// assert_eq!(queue.try_take(), Ok(Some("full now")));
/// assert_eq!(queue.try_take(), Ok(None)); // and found empty
/// assert_eq!(queue.size(), 2);
/// # Ok::<(), deedbook::receive::PutError<&str>>(())
/// ```
#[doc(alias("autoScaledReceiverQueueSizeEnabled"))]
pub struct Queue<T> {
    pub(super) shared: Arc<Shared<T>>,
}

/// Determines the weight of an item, in bytes.
pub(super) type Weigh<T> = Box<dyn Fn(&T) -> usize + Send + Sync>;

/// Tells a remote producer how many more items it may send.
pub(super) type OnGrant = Box<dyn Fn(usize) + Send + Sync>;

pub(super) struct Shared<T> {
    /// Guards items, permits and waiters. Only the lock of the limit may be taken while it is held.
    /// No waiter is woken, and no function of the embedder runs, while it is held.
    pub(super) state: Mutex<QueueState<T>>,
    pub(super) takeable: Condvar,
    pub(super) batchable: Condvar,
    pub(super) puttable: Condvar,
    pub(super) weigh: Option<Weigh<T>>,
    pub(super) on_grant: Option<OnGrant>,
    pub(super) limit: Option<MemoryLimit>,
    pub(super) batch_wait: Duration,
}

/// A snapshot of a queue's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueStatus {
    /// The current size: how many items the queue may hold.
    pub size: usize,
    /// The number of items in the queue.
    pub len: usize,
    /// The total size of the queued items, in bytes.
    pub bytes: usize,
    /// How many items may still come: the permits that producers hold.
    pub permits: usize,
    /// Whether the last put filled the queue, and no consumer has found it empty since. If a
    /// consumer does, the size doubles.
    pub was_full: bool,
    /// How many threads and tasks wait for an item or a batch.
    #[doc(alias = "consumers")]
    pub takers: usize,
    /// How many threads and tasks wait for a permit.
    #[doc(alias = "producers")]
    pub putters: usize,
}

impl<T> Queue<T> {
    /// The current size: how many items the queue may hold.
    #[must_use]
    pub fn size(&self) -> usize {
        self.status().size
    }

    /// Returns the number of items in the queue.
    #[must_use]
    pub fn len(&self) -> usize {
        self.status().len
    }

    /// Whether the queue is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a consistent snapshot of the queue's state.
    #[must_use]
    pub fn status(&self) -> QueueStatus {
        let mut state = self.shared.state.lock();
        state.apply_memory_pressure();
        QueueStatus {
            size: state.flow.size(),
            len: state.flow.queued(),
            bytes: state.bytes(),
            permits: state.flow.held(),
            was_full: state.flow.was_full(),
            takers: state.takers.count() + state.batch_takers.count(),
            putters: state.putters.count(),
        }
    }

    /// Gives back permits that produced no item, because the items were duplicates or unreadable.
    /// The count is capped at the permits that producers held.
    pub fn skip(&self, permits: usize) {
        let deferred = self.shared.state.lock().skip(permits);
        self.shared.run_deferred(deferred);
    }

    /// Resets the permits of a remote producer, for example after it reconnects. It is granted one
    /// permit for each free slot.
    pub fn restart(&self) {
        let deferred = self.shared.state.lock().restart();
        self.shared.run_deferred(deferred);
    }

    /// Closes the queue for new items. Queued items can still be taken; after that consumers get
    /// [`Closed`]. Wakes all waiters.
    pub fn finish(&self) {
        let deferred = self.shared.state.lock().finish();
        self.shared.run_deferred(deferred);
    }

    /// Closes the queue for new items, drops those in it and releases their memory. Wakes all
    /// waiters.
    pub fn close(&self) {
        let (deferred, items) = self.shared.state.lock().close();
        self.shared.run_deferred(deferred);
        drop(items);
    }

    /// Whether the queue is closed for new items.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.shared.state.lock().phase() != Phase::Open
    }
}

impl<T> Shared<T> {
    pub(super) fn weight(&self, item: &T) -> usize {
        match &self.weigh {
            Some(weigh) => weigh(item),
            None => size_of::<T>(),
        }
    }

    /// Wakes consumers. The caller must hold no lock.
    pub(super) fn wake_takers(&self, takers: Woken) {
        wake(&self.takeable, takers);
    }

    /// Runs the work that was deferred until the lock was released.
    pub(super) fn run_deferred(&self, deferred: Deferred) {
        let Deferred {
            granted,
            released,
            takers,
            batch_takers,
            putters,
        } = deferred;
        if let Some(limit) = self.limit.as_ref().filter(|_| released > 0) {
            limit.release(released);
        }
        self.wake_takers(takers);
        wake(&self.batchable, batch_takers);
        wake(&self.puttable, putters);
        if let Some(on_grant) = self.on_grant.as_ref().filter(|_| granted > 0) {
            on_grant(granted);
        }
    }
}

fn wake(condition: &Condvar, woken: Woken) {
    for _ in 0..woken.threads {
        condition.notify_one();
    }
    for task in woken.tasks {
        task.wake();
    }
}

impl<T> Clone for Queue<T> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
        }
    }
}

impl<T> fmt::Debug for Queue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Queue").field(&self.status()).finish()
    }
}
