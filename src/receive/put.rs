//! The ways to put items into a queue.

use super::queue::Queue;
use super::state::{Deferred, OnNoPermit, Phase, QueueState};
use super::waiters::WaiterKey;
use crate::sync::MutexGuard;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

/// An item that was not accepted, and why.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PutError<T> {
    /// No permit was available in time.
    #[error("the queue is full")]
    Full(T),
    /// The queue is closed for new items.
    #[error("the queue is closed")]
    Closed(T),
}

impl<T> fmt::Debug for PutError<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Full(_) => "Full(..)",
            Self::Closed(_) => "Closed(..)",
        })
    }
}

impl<T> PutError<T> {
    /// Returns the item that the queue did not accept.
    pub fn into_item(self) -> T {
        match self {
            Self::Full(item) | Self::Closed(item) => item,
        }
    }
}

impl<T> Queue<T> {
    /// Adds an item, if there is a permit for it.
    ///
    /// # Errors
    ///
    /// [`PutError`] returns the item.
    pub fn try_put(&self, item: T) -> Result<(), PutError<T>> {
        self.put_without_waiting(item, OnNoPermit::Refuse)
    }

    /// Adds an item, even without a permit, as long as the queue is below its maximum size and less
    /// than 75 % of the memory limit is used. This is for items that cannot wait, and that must not
    /// be lost while the queue is still growing.
    ///
    /// # Errors
    ///
    /// [`PutError`] returns the item.
    pub fn push(&self, item: T) -> Result<(), PutError<T>> {
        self.put_without_waiting(item, OnNoPermit::Exceed)
    }

    /// Adds an item unconditionally, for items that must not be lost. The queue may then exceed its
    /// maximum size.
    ///
    /// # Errors
    ///
    /// [`PutError::Closed`] returns the item.
    pub fn force(&self, item: T) -> Result<(), PutError<T>> {
        self.put_without_waiting(item, OnNoPermit::Force)
    }

    fn put_without_waiting(&self, item: T, on_no_permit: OnNoPermit) -> Result<(), PutError<T>> {
        let bytes = self.shared.weight(&item);
        let mut state = self.shared.state.lock();
        state.apply_memory_pressure();
        self.put_locked(state, item, bytes, on_no_permit)
    }

    /// Adds an item. Waits for a permit.
    ///
    /// # Errors
    ///
    /// [`PutError::Closed`] returns the item.
    pub fn put(&self, item: T) -> Result<(), PutError<T>> {
        let bytes = self.shared.weight(&item);
        let mut state = self.shared.state.lock();
        if !state.is_put_ready() {
            state.putters.add_thread();
            let must_wait = |state: &mut QueueState<T>| !state.is_put_ready();
            self.shared.puttable.wait_while(&mut state, must_wait);
            state.putters.remove_thread();
        }
        self.put_locked(state, item, bytes, OnNoPermit::Refuse)
    }

    /// Adds an item, waiting for a permit with the timeout `limit`.
    ///
    /// # Errors
    ///
    /// [`PutError`] returns the item.
    pub fn put_for(&self, item: T, limit: Duration) -> Result<(), PutError<T>> {
        let bytes = self.shared.weight(&item);
        let mut state = self.shared.state.lock();
        if !state.is_put_ready() {
            state.putters.add_thread();
            let must_wait = |state: &mut QueueState<T>| !state.is_put_ready();
            let puttable = &self.shared.puttable;
            puttable.wait_while_for(&mut state, must_wait, limit);
            state.putters.remove_thread();
        }
        self.put_locked(state, item, bytes, OnNoPermit::Refuse)
    }

    /// Adds an item, waiting for a permit on any runtime. Dropping the future early adds nothing.
    /// The only error is [`PutError::Closed`].
    #[must_use = "futures do nothing unless awaited"]
    pub fn put_async(&self, item: T) -> Put<T> {
        Put {
            queue: self.clone(),
            weighed: Some((self.shared.weight(&item), item)),
            key: None,
        }
    }

    fn put_locked(
        &self,
        mut state: MutexGuard<'_, QueueState<T>>,
        item: T,
        bytes: usize,
        on_no_permit: OnNoPermit,
    ) -> Result<(), PutError<T>> {
        let put = state.put(item, bytes, on_no_permit);
        let phase = state.phase();
        drop(state);
        match put {
            Ok(deferred) => {
                self.shared.run_deferred(deferred);
                Ok(())
            }
            Err(item) if phase == Phase::Open => Err(PutError::Full(item)),
            Err(item) => Err(PutError::Closed(item)),
        }
    }
}

/// The future returned by [`Queue::put_async`].
#[must_use = "futures do nothing unless awaited"]
pub struct Put<T> {
    queue: Queue<T>,
    /// The item's size in bytes, and the item. `None` once the future has completed.
    weighed: Option<(usize, T)>,
    /// The future's key among the waiting producers, or `None` if it is not waiting.
    key: Option<WaiterKey>,
}

/// The item is always moved as a whole and never pinned.
impl<T> Unpin for Put<T> {}

impl<T> Future for Put<T> {
    type Output = Result<(), PutError<T>>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let mut state = this.queue.shared.state.lock();
        if !state.is_put_ready() {
            this.key = Some(state.putters.add_task(this.key, context.waker()));
            return Poll::Pending;
        }
        if let Some(key) = this.key.take() {
            state.putters.remove_task(key);
        }
        let weighed = this.weighed.take();
        let (bytes, item) = weighed.expect("future polled after completion");
        Poll::Ready(
            this.queue
                .put_locked(state, item, bytes, OnNoPermit::Refuse),
        )
    }
}

impl<T> Drop for Put<T> {
    fn drop(&mut self) {
        let Some(key) = self.key else { return };
        let mut state = self.queue.shared.state.lock();
        if state.putters.remove_task(key) || state.flow.held() == 0 {
            return;
        }
        // This future was woken for a permit and does not use it, so wake another waiter.
        let putters = state.putters.wake(1);
        drop(state);
        self.queue.shared.run_deferred(Deferred {
            putters,
            ..Deferred::default()
        });
    }
}

impl<T> fmt::Debug for Put<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Put")
    }
}
