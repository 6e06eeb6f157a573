//! The ways to take items from a queue: one item or a batch; at once, with or without a timeout, or
//! asynchronously.

use super::queue::{Closed, Queue, Shared};
use super::state::{Deferred, QueueState, TakeResult};
use super::waiters::{WaiterKey, Waiters};
use crate::sync::Condvar;
use std::fmt;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

/// Whether a consumer takes single items or batches.
pub(super) trait TakeMode<T> {
    type Output;

    /// Returns whether a consumer can take without waiting, because an item or a batch is ready or
    /// the queue accepts no further items.
    fn is_ready(state: &QueueState<T>) -> bool;

    /// Takes an item or a batch.
    fn take(
        state: &mut QueueState<T>,
        allow_partial: bool,
        deferred: &mut Deferred,
    ) -> TakeResult<Self::Output>;

    /// Returns the consumers that wait in this mode.
    fn waiters(state: &mut QueueState<T>) -> &mut Waiters;

    /// Returns the condition variable on which threads wait in this mode.
    fn condvar(shared: &Shared<T>) -> &Condvar;

    /// Wakes the next consumer that waits in this mode. It is called when a woken consumer is
    /// cancelled, so that the wake-up is not lost.
    fn wake_next(state: &mut QueueState<T>) -> Deferred;
}

/// The [`TakeMode`] of a consumer that takes one item at a time.
pub(super) enum SingleItem {}

impl<T> TakeMode<T> for SingleItem {
    type Output = T;

    fn is_ready(state: &QueueState<T>) -> bool {
        state.is_take_ready()
    }

    fn take(state: &mut QueueState<T>, _: bool, deferred: &mut Deferred) -> TakeResult<T> {
        state.take(deferred)
    }

    fn waiters(state: &mut QueueState<T>) -> &mut Waiters {
        &mut state.takers
    }

    fn condvar(shared: &Shared<T>) -> &Condvar {
        &shared.takeable
    }

    fn wake_next(state: &mut QueueState<T>) -> Deferred {
        Deferred {
            takers: state.takers.wake(1),
            ..Deferred::default()
        }
    }
}

/// The [`TakeMode`] of a consumer that takes batches.
pub(super) enum WholeBatch {}

impl<T> TakeMode<T> for WholeBatch {
    type Output = Vec<T>;

    fn is_ready(state: &QueueState<T>) -> bool {
        state.is_batch_ready()
    }

    fn take(
        state: &mut QueueState<T>,
        allow_partial: bool,
        deferred: &mut Deferred,
    ) -> TakeResult<Vec<T>> {
        state.take_batch(allow_partial, deferred)
    }

    fn waiters(state: &mut QueueState<T>) -> &mut Waiters {
        &mut state.batch_takers
    }

    fn condvar(shared: &Shared<T>) -> &Condvar {
        &shared.batchable
    }

    fn wake_next(state: &mut QueueState<T>) -> Deferred {
        Deferred {
            batch_takers: state.batch_takers.wake(1),
            ..Deferred::default()
        }
    }
}

/// How long a consumer waits.
pub(super) enum WaitMode<'a> {
    /// Do not wait.
    Now,
    /// Wait for at most this long.
    For(Duration),
    /// Wait until an item or a batch is ready, or until the function returns true. The function
    /// runs whenever consumers are woken.
    Stopped(&'a dyn Fn() -> bool),
}

impl<T> Queue<T> {
    /// Takes the oldest item, if there is one. An empty queue counts this as a request for more.
    ///
    /// # Errors
    ///
    /// [`Closed`] if no more items will come.
    pub fn try_take(&self) -> Result<Option<T>, Closed> {
        self.wait::<SingleItem>(&WaitMode::Now)
    }

    /// Takes the oldest item, blocking until there is one.
    ///
    /// # Errors
    ///
    /// [`Closed`] if no more items will come.
    pub fn take(&self) -> Result<T, Closed> {
        let taken = self.wait::<SingleItem>(&WaitMode::Stopped(&|| false))?;
        taken.ok_or(Closed)
    }

    /// Takes the oldest item. Returns `None` if none arrives within the timeout `limit`.
    ///
    /// # Errors
    ///
    /// [`Closed`] if no more items will come.
    pub fn take_for(&self, limit: Duration) -> Result<Option<T>, Closed> {
        self.wait::<SingleItem>(&WaitMode::For(limit))
    }

    /// Takes the oldest item, waiting for it on any runtime. Dropping the future early takes
    /// nothing.
    #[must_use = "futures do nothing unless awaited"]
    pub fn take_async(&self) -> Take<T> {
        Take(Receive::new(self))
    }

    /// Takes the available part of a batch, which may be empty. If it is less than a full batch,
    /// the queue treats this as a request for more.
    ///
    /// # Errors
    ///
    /// [`Closed`] if no more items will come.
    pub fn try_batch(&self) -> Result<Vec<T>, Closed> {
        let taken = self.wait::<WholeBatch>(&WaitMode::Now)?;
        Ok(taken.unwrap_or_default())
    }

    /// Takes a batch. Waits until it is full, no more items can arrive, or the batch's timeout
    /// elapses.
    ///
    /// # Errors
    ///
    /// [`Closed`] if no more items will come.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::receive::{Batch, Queue};
    ///
    /// let batch = Batch { count_max: 3, ..Batch::default() };
    /// let queue = Queue::builder().batch(batch).build();
    /// for item in 0..4 {
    ///     queue.put(item)?;
    /// }
    /// assert_eq!(queue.take_batch()?, [0, 1, 2]);
    /// assert_eq!(queue.try_batch()?, [3]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn take_batch(&self) -> Result<Vec<T>, Closed> {
        let taken = self.wait::<WholeBatch>(&WaitMode::For(self.shared.batch_wait))?;
        Ok(taken.unwrap_or_default())
    }

    /// Takes a batch, waiting on any runtime until it is full or no more items can arrive. It has
    /// no timeout, because timers belong to the runtime. If you stop waiting, take the incomplete
    /// batch with [`try_batch`](Self::try_batch). Dropping the future early takes nothing.
    #[must_use = "futures do nothing unless awaited"]
    pub fn batch_async(&self) -> TakeBatch<T> {
        TakeBatch(Receive::new(self))
    }

    /// Takes an item or a batch, waiting as `until` says. Returns `None` on a timeout.
    pub(super) fn wait<W: TakeMode<T>>(
        &self,
        until: &WaitMode<'_>,
    ) -> Result<Option<W::Output>, Closed> {
        let mut deferred = Deferred::default();
        let mut state = self.shared.state.lock();
        let is_immediate = matches!(until, WaitMode::Now);
        let mut taken = W::take(&mut state, is_immediate, &mut deferred);
        if matches!(taken, TakeResult::Nothing) && !is_immediate {
            if deferred.has_work() {
                drop(state);
                self.shared.run_deferred(std::mem::take(&mut deferred));
                state = self.shared.state.lock();
            }
            W::waiters(&mut state).add_thread();
            let condvar = W::condvar(&self.shared);
            match until {
                WaitMode::Now => {}
                WaitMode::For(limit) => {
                    let must_wait = |state: &mut QueueState<T>| !W::is_ready(state);
                    condvar.wait_while_for(&mut state, must_wait, *limit);
                }
                WaitMode::Stopped(is_stopped) => {
                    let must_wait =
                        |state: &mut QueueState<T>| !W::is_ready(state) && !is_stopped();
                    condvar.wait_while(&mut state, must_wait);
                }
            }
            W::waiters(&mut state).remove_thread();
            taken = W::take(&mut state, true, &mut deferred);
        }
        drop(state);
        self.shared.run_deferred(deferred);
        match taken {
            TakeResult::Got(value) => Ok(Some(value)),
            TakeResult::Nothing => Ok(None),
            TakeResult::Ended => Err(Closed),
        }
    }
}

/// The shared implementation of the futures that take an item or a batch.
struct Receive<T, W: TakeMode<T>> {
    queue: Queue<T>,
    /// The future's key among the waiting consumers, or `None` if it is not waiting.
    key: Option<WaiterKey>,
    want: PhantomData<fn() -> W>,
}

impl<T, W: TakeMode<T>> Receive<T, W> {
    fn new(queue: &Queue<T>) -> Self {
        Self {
            queue: queue.clone(),
            key: None,
            want: PhantomData,
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<W::Output, Closed>> {
        let mut deferred = Deferred::default();
        let mut state = self.queue.shared.state.lock();
        let taken = W::take(&mut state, false, &mut deferred);
        if matches!(taken, TakeResult::Nothing) {
            let waiting = W::waiters(&mut state);
            self.key = Some(waiting.add_task(self.key, context.waker()));
        } else if let Some(key) = self.key.take() {
            W::waiters(&mut state).remove_task(key);
        }
        drop(state);
        self.queue.shared.run_deferred(deferred);
        match taken {
            TakeResult::Got(value) => Poll::Ready(Ok(value)),
            TakeResult::Nothing => Poll::Pending,
            TakeResult::Ended => Poll::Ready(Err(Closed)),
        }
    }
}

impl<T, W: TakeMode<T>> Drop for Receive<T, W> {
    fn drop(&mut self) {
        let Some(key) = self.key else { return };
        let mut state = self.queue.shared.state.lock();
        if W::waiters(&mut state).remove_task(key) || !W::is_ready(&state) {
            return;
        }
        let deferred = W::wake_next(&mut state);
        drop(state);
        self.queue.shared.run_deferred(deferred);
    }
}

/// The future returned by [`Queue::take_async`].
#[must_use = "futures do nothing unless awaited"]
pub struct Take<T>(Receive<T, SingleItem>);

impl<T> Future for Take<T> {
    type Output = Result<T, Closed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll(context)
    }
}

impl<T> fmt::Debug for Take<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Take")
    }
}

/// The future returned by [`Queue::batch_async`].
#[must_use = "futures do nothing unless awaited"]
pub struct TakeBatch<T>(Receive<T, WholeBatch>);

impl<T> Future for TakeBatch<T> {
    type Output = Result<Vec<T>, Closed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll(context)
    }
}

impl<T> fmt::Debug for TakeBatch<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TakeBatch")
    }
}
