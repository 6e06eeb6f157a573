//! The ways to take items from a queue: one item or a batch; at once, within a limit, without a
//! limit, or awaited.

use super::queue::{Closed, Queue, Shared};
use super::state::{Deferred, QueueState, Taken};
use super::waiters::{Key, Waiters};
use crate::sync::Condvar;
use std::fmt;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

/// What a consumer wants from a queue.
pub(super) trait Want<T> {
    type Got;

    /// Whether it can be taken, or never will be.
    fn is_there(state: &QueueState<T>) -> bool;

    /// Takes it. `any` allows an incomplete batch.
    fn take(state: &mut QueueState<T>, any: bool, deferred: &mut Deferred) -> Taken<Self::Got>;

    /// The waiters for it.
    fn waiting(state: &mut QueueState<T>) -> &mut Waiters;

    /// The condition variable for its threads.
    fn condition(shared: &Shared<T>) -> &Condvar;

    /// Wakes another waiter, because one was woken and did not take it.
    fn pass_on(state: &mut QueueState<T>) -> Deferred;
}

/// A single item.
pub(super) enum One {}

impl<T> Want<T> for One {
    type Got = T;

    fn is_there(state: &QueueState<T>) -> bool {
        state.has_one()
    }

    fn take(state: &mut QueueState<T>, _: bool, deferred: &mut Deferred) -> Taken<T> {
        state.take(deferred)
    }

    fn waiting(state: &mut QueueState<T>) -> &mut Waiters {
        &mut state.takers
    }

    fn condition(shared: &Shared<T>) -> &Condvar {
        &shared.takeable
    }

    fn pass_on(state: &mut QueueState<T>) -> Deferred {
        Deferred {
            takers: state.takers.wake(1),
            ..Deferred::default()
        }
    }
}

/// A batch.
pub(super) enum Many {}

impl<T> Want<T> for Many {
    type Got = Vec<T>;

    fn is_there(state: &QueueState<T>) -> bool {
        state.has_batch()
    }

    fn take(state: &mut QueueState<T>, any: bool, deferred: &mut Deferred) -> Taken<Vec<T>> {
        state.take_batch(any, deferred)
    }

    fn waiting(state: &mut QueueState<T>) -> &mut Waiters {
        &mut state.batchers
    }

    fn condition(shared: &Shared<T>) -> &Condvar {
        &shared.batchable
    }

    fn pass_on(state: &mut QueueState<T>) -> Deferred {
        Deferred {
            batchers: state.batchers.wake(1),
            ..Deferred::default()
        }
    }
}

/// How long a consumer waits.
pub(super) enum Until<'a> {
    /// Not at all.
    Now,
    /// Up to this time.
    For(Duration),
    /// Until it comes, or until the function returns true. The function runs whenever consumers are
    /// woken.
    Stopped(&'a dyn Fn() -> bool),
}

impl<T> Queue<T> {
    /// Takes the oldest item, if there is one. An empty queue counts this as a request for more.
    ///
    /// # Errors
    ///
    /// [`Closed`] if no more items will come.
    pub fn try_take(&self) -> Result<Option<T>, Closed> {
        self.wait::<One>(&Until::Now)
    }

    /// Takes the oldest item. Waits for it.
    ///
    /// # Errors
    ///
    /// [`Closed`] if no more items will come.
    pub fn take(&self) -> Result<T, Closed> {
        let taken = self.wait::<One>(&Until::Stopped(&|| false))?;
        taken.ok_or(Closed)
    }

    /// Takes the oldest item, waiting with the timeout `limit`.
    ///
    /// # Errors
    ///
    /// [`Closed`] if no more items will come.
    pub fn take_for(&self, limit: Duration) -> Result<Option<T>, Closed> {
        self.wait::<One>(&Until::For(limit))
    }

    /// Takes the oldest item, waiting for it on any runtime. Dropping the future early takes
    /// nothing.
    #[must_use = "nothing is taken before it is awaited"]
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
        let taken = self.wait::<Many>(&Until::Now)?;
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
        let taken = self.wait::<Many>(&Until::For(self.shared.batch_wait))?;
        Ok(taken.unwrap_or_default())
    }

    /// Takes a batch, waiting on any runtime until it is full or no more items can arrive. It has
    /// no timeout, because timers belong to the runtime. If you stop waiting, take the incomplete
    /// batch with [`try_batch`](Self::try_batch). Dropping the future early takes nothing.
    #[must_use = "nothing is taken before it is awaited"]
    pub fn batch_async(&self) -> TakeBatch<T> {
        TakeBatch(Receive::new(self))
    }

    /// Takes what is wanted, and waits for it. None if it did not come in time.
    pub(super) fn wait<W: Want<T>>(&self, until: &Until<'_>) -> Result<Option<W::Got>, Closed> {
        let mut deferred = Deferred::default();
        let mut state = self.shared.state.lock();
        let now = matches!(until, Until::Now);
        let mut taken = W::take(&mut state, now, &mut deferred);
        if matches!(taken, Taken::Nothing) && !now {
            if deferred.is_due() {
                drop(state);
                self.shared.done(std::mem::take(&mut deferred));
                state = self.shared.state.lock();
            }
            W::waiting(&mut state).add_thread();
            let condition = W::condition(&self.shared);
            match until {
                Until::Now => {}
                Until::For(limit) => {
                    let waits = |state: &mut QueueState<T>| !W::is_there(state);
                    condition.wait_while_for(&mut state, waits, *limit);
                }
                Until::Stopped(is_stopped) => {
                    let waits = |state: &mut QueueState<T>| !W::is_there(state) && !is_stopped();
                    condition.wait_while(&mut state, waits);
                }
            }
            W::waiting(&mut state).remove_thread();
            taken = W::take(&mut state, true, &mut deferred);
        }
        drop(state);
        self.shared.done(deferred);
        match taken {
            Taken::Got(got) => Ok(Some(got)),
            Taken::Nothing => Ok(None),
            Taken::Ended => Err(Closed),
        }
    }
}

/// A future that takes something.
struct Receive<T, W: Want<T>> {
    queue: Queue<T>,
    /// Its key among the waiters, if it waits.
    key: Option<Key>,
    want: PhantomData<fn() -> W>,
}

impl<T, W: Want<T>> Receive<T, W> {
    fn new(queue: &Queue<T>) -> Self {
        Self {
            queue: queue.clone(),
            key: None,
            want: PhantomData,
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<W::Got, Closed>> {
        let mut deferred = Deferred::default();
        let mut state = self.queue.shared.state.lock();
        let taken = W::take(&mut state, false, &mut deferred);
        if matches!(taken, Taken::Nothing) {
            let waiting = W::waiting(&mut state);
            self.key = Some(waiting.add_task(self.key, context.waker()));
        } else if let Some(key) = self.key.take() {
            W::waiting(&mut state).remove_task(key);
        }
        drop(state);
        self.queue.shared.done(deferred);
        match taken {
            Taken::Got(got) => Poll::Ready(Ok(got)),
            Taken::Nothing => Poll::Pending,
            Taken::Ended => Poll::Ready(Err(Closed)),
        }
    }
}

impl<T, W: Want<T>> Drop for Receive<T, W> {
    fn drop(&mut self) {
        let Some(key) = self.key else { return };
        let mut state = self.queue.shared.state.lock();
        if W::waiting(&mut state).remove_task(key) || !W::is_there(&state) {
            return;
        }
        let deferred = W::pass_on(&mut state);
        drop(state);
        self.queue.shared.done(deferred);
    }
}

/// The future returned by [`Queue::take_async`].
#[must_use = "nothing is taken before it is awaited"]
pub struct Take<T>(Receive<T, One>);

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
#[must_use = "nothing is taken before it is awaited"]
pub struct TakeBatch<T>(Receive<T, Many>);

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
