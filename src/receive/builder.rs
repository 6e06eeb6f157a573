//! The builder of a queue.

use super::account::QueueAccount;
use super::batch::Batch;
use super::flow::{Flow, Side};
use super::limit::MemoryLimit;
use super::queue::{OnGrant, Queue, Shared, Weigh};
use super::state::{Deferred, QueueState};
use crate::sync::{Condvar, Mutex};
use std::fmt;
use std::sync::Arc;

/// The default maximum size of a queue, in items.
pub const QUEUE_SIZE_MAX: usize = 1_000;

/// Configures a [`Queue`]. Created by [`Queue::builder`].
#[must_use = "a builder does nothing until `build` is called"]
pub struct QueueBuilder<T> {
    size_min: usize,
    size_max: usize,
    batch: Option<Batch>,
    limit: Option<MemoryLimit>,
    weigh: Option<Weigh<T>>,
    on_grant: Option<OnGrant>,
}

impl<T> Queue<T> {
    /// Returns a builder for a queue.
    pub fn builder() -> QueueBuilder<T> {
        QueueBuilder::new()
    }
}

impl<T> QueueBuilder<T> {
    fn new() -> Self {
        Self {
            size_min: 1,
            size_max: QUEUE_SIZE_MAX,
            batch: None,
            limit: None,
            weigh: None,
            on_grant: None,
        }
    }

    /// Sets the queue's maximum size, in items. 0 is treated as 1. Default: [`QUEUE_SIZE_MAX`].
    pub fn size_max(mut self, items: usize) -> Self {
        self.size_max = items;
        self
    }

    /// Sets the queue's minimum size, in items, capped at the maximum size. The memory limit never
    /// reduces the size below it. A queue that other queues feed should have at least one item for
    /// each of them. Default: 1.
    pub fn size_min(mut self, items: usize) -> Self {
        self.size_min = items;
        self
    }

    /// Configures batches. The queue starts with twice a batch's maximum item count, minus two, so
    /// that a batch can fill. Batches are smaller if they do not fit in the maximum size or, once
    /// the memory limit is exceeded, in this queue's share of it. Default: [`Batch::default`],
    /// which does not affect the initial size.
    ///
    /// With a [remote](Self::remote) producer and a memory limit, the queue starts at its minimum
    /// size instead, and doubles on demand while its permits fit in the limit. If batches must be
    /// full regardless of memory, raise [`size_min`](Self::size_min).
    pub fn batch(mut self, batch: Batch) -> Self {
        self.batch = Some(batch);
        self
    }

    /// Makes the queue share a memory limit with others. `weigh` returns the size of an item in
    /// bytes, including the data that it points to. It is called once for each item, before the item
    /// enters the queue. Default: no limit.
    pub fn memory_limit(
        self,
        limit: &MemoryLimit,
        weigh: impl Fn(&T) -> usize + Send + Sync + 'static,
    ) -> Self {
        self.limit(limit).weigh(weigh)
    }

    /// Superseded by [`memory_limit`](Self::memory_limit). Without [`weigh`](Self::weigh), the limit
    /// does not count the data that items point to.
    #[doc(hidden)]
    pub fn limit(mut self, limit: &MemoryLimit) -> Self {
        self.limit = Some(limit.clone());
        self
    }

    /// Determines the size of an item in bytes, for the [batches](Batch::bytes_max) of a queue that
    /// has no [`memory_limit`](Self::memory_limit). Called once for each item, before it enters the
    /// queue. Default: the size of the item's type, without the data that it points to.
    pub fn weigh(mut self, weigh: impl Fn(&T) -> usize + Send + Sync + 'static) -> Self {
        self.weigh = Some(Box::new(weigh));
        self
    }

    /// Configures a remote producer, for example one behind a connection. `on_grant` receives the
    /// number of additional items that the producer may send: first the initial permits, then more
    /// whenever half of the size has been consumed or the size has grown. It is called on the
    /// consuming thread with no locks held; the numbers can be added in any order. Granted permits
    /// stay valid if the queue shrinks. Default: the producers are in this process.
    pub fn remote(mut self, on_grant: impl Fn(usize) + Send + Sync + 'static) -> Self {
        self.on_grant = Some(Box::new(on_grant));
        self
    }

    /// Builds an empty queue with its initial size.
    #[must_use]
    pub fn build(self) -> Queue<T> {
        let for_batch = self.batch.map_or(1, |batch| batch.size_min());
        let side = match self.on_grant {
            Some(_) => Side::Remote,
            None => Side::Local,
        };
        let mut flow = Flow::new(self.size_min, for_batch, self.size_max, side);
        if flow.is_remote() && self.limit.as_ref().is_some_and(MemoryLimit::is_finite) {
            // No item has been weighed yet, and these permits cannot be revoked once one has.
            flow.start_small();
        }
        let granted = flow.held();
        let account = self.limit.clone().map(QueueAccount::new);
        let batch = self.batch.unwrap_or_default();
        let queue = Queue {
            shared: Arc::new(Shared {
                state: Mutex::new(QueueState::new(flow, batch, account)),
                takeable: Condvar::new(),
                batchable: Condvar::new(),
                puttable: Condvar::new(),
                weigh: self.weigh,
                on_grant: self.on_grant,
                limit: self.limit,
                batch_wait: batch.wait,
            }),
        };
        queue.shared.run_deferred(Deferred {
            granted,
            ..Deferred::default()
        });
        queue
    }
}

impl<T> fmt::Debug for QueueBuilder<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueueBuilder")
            .field("size_min", &self.size_min)
            .field("size_max", &self.size_max)
            .finish_non_exhaustive()
    }
}
