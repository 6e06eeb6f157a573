//! Asynchronous results: block on them, poll them, or `.await` them on any runtime.
//!
//! One side holds a [`Completer`], the other holds clones of a [`Pending`]. If the completer is
//! dropped without a result, the waiting side gets [`Abandoned`], which means that the outcome is
//! unknown.

mod callbacks;
mod on_drop;
mod polling;
mod shared;
mod wait_list;

pub(crate) use callbacks::join;
pub(crate) use on_drop::OnDrop;
pub(crate) use polling::{poll_before, poll_while};
pub(crate) use shared::SharedWork;
pub(crate) use wait_list::WaitList;

use crate::sync::{Condvar, LockId, Mutex};
use shared::{Shared, State, Waiting};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// The completer was dropped without a result. The operation may or may not have taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the operation was abandoned without a result; the outcome is unknown")]
pub struct Abandoned;

/// The result of an asynchronous operation. Cheap to clone; every clone receives the result.
///
/// Dropping a `Pending` does not cancel the operation.
///
/// # Examples
///
/// ```
/// use deedbook::pending::{self, Abandoned};
///
/// let (completer, pending) = pending::channel();
/// assert_eq!(pending.get(), None);
/// completer.complete(7);
/// assert_eq!(pending.wait(), Ok(7));
///
/// let (completer, pending) = pending::channel::<u32>();
/// drop(completer);
/// assert_eq!(pending.wait(), Err(Abandoned));
/// ```
#[must_use = "the result must be awaited or waited for"]
pub struct Pending<T>(Arc<Shared<T>>, Option<Arc<OnDrop>>);

/// The sending half of a [`Pending`], which provides its result once.
pub struct Completer<T>(Option<Arc<Shared<T>>>);

/// Creates a completer and its pending result.
pub fn channel<T>() -> (Completer<T>, Pending<T>) {
    channel_with(None, None)
}

/// Creates a result that cannot complete while `lock` is held. A thread that waits for it while
/// holding the lock panics instead of deadlocking.
pub(crate) fn channel_blocked_by<T>(lock: LockId) -> (Completer<T>, Pending<T>) {
    channel_with(None, Some(lock))
}

/// Creates a [`channel`] whose waiting threads may drive `work`, which produces the result.
pub(crate) fn driven_channel<T>(work: Arc<dyn SharedWork>) -> (Completer<T>, Pending<T>) {
    channel_with(Some(work), None)
}

fn channel_with<T>(
    work: Option<Arc<dyn SharedWork>>,
    required_lock: Option<LockId>,
) -> (Completer<T>, Pending<T>) {
    let shared = Arc::new(Shared {
        state: Mutex::new(State::Waiting(Waiting {
            work,
            ..Waiting::default()
        })),
        changed: Condvar::new(),
        required_lock,
    });
    (Completer(Some(Arc::clone(&shared))), Pending(shared, None))
}

/// Creates an already completed result.
pub fn ready<T>(answer: T) -> Pending<T> {
    let (completer, pending) = channel();
    completer.complete(answer);
    pending
}

impl<T> Completer<T> {
    /// Provides the result and wakes all waiters.
    pub fn complete(mut self, answer: T) {
        if let Some(shared) = self.0.take() {
            shared.answer(Ok(answer));
        }
    }

    /// Whether a `Pending` for the result still exists.
    pub(crate) fn is_wanted(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|shared| Arc::strong_count(shared) > 1)
    }

    /// Chooses a thread that waits for this result to run the [`SharedWork`] next. Returns `false`
    /// if none does.
    pub(crate) fn choose_driver(&self) -> bool {
        let Some(shared) = &self.0 else { return false };
        match &mut *shared.state.lock() {
            State::Waiting(waiting) if waiting.has_driver_candidate => waiting.is_chosen = true,
            _ => return false,
        }
        shared.changed.notify_all();
        true
    }
}

impl<T> Drop for Completer<T> {
    fn drop(&mut self) {
        if let Some(shared) = self.0.take() {
            shared.answer(Err(Abandoned));
        }
    }
}

impl<T> Pending<T> {
    /// Attaches `guard` to this `Pending`, so that the guard is dropped together with the last
    /// clone of the returned value.
    pub(crate) fn guarded(self, guard: OnDrop) -> Self {
        Self(self.0, Some(Arc::new(guard)))
    }
}

impl<T: Clone> Pending<T> {
    /// Returns the result, if it is available.
    #[must_use]
    pub fn get(&self) -> Option<Result<T, Abandoned>> {
        self.0.state.lock().answer().cloned()
    }

    /// Blocks until the result is available. While it waits, the thread may do the work that
    /// produces the result, such as writing the log.
    ///
    /// # Errors
    ///
    /// [`Abandoned`] if the completer was dropped.
    pub fn wait(&self) -> Result<T, Abandoned> {
        let work = match &mut *self.0.state.lock() {
            State::Answered(answer) => return answer.clone(),
            State::Waiting(waiting) => {
                // Register as a candidate before looking for a driver, so that a driver that is
                // passing its role on concurrently finds this thread.
                waiting.has_driver_candidate = true;
                waiting.work.clone()
            }
        };
        match work {
            Some(work) => self.0.wait_or_drive(&*work),
            None => self.0.sleep(),
        }
    }

    /// Blocks until the result is available. Returns `None` if the timeout `limit` elapses first.
    #[must_use]
    pub fn wait_for(&self, limit: Duration) -> Option<Result<T, Abandoned>> {
        if let Some(answer) = self.get() {
            return Some(answer);
        }
        self.0.wake_worker();
        let mut state = self.0.state.lock();
        let waits = |state: &mut State<T>| state.answer().is_none();
        self.0.changed.wait_while_for(&mut state, waits, limit);
        state.answer().cloned()
    }
}

impl<T: Clone, E: Clone + From<Abandoned>> Pending<Result<T, E>> {
    /// Like [`wait`](Self::wait), but flattens a result that can itself be an error: a dropped
    /// completer becomes an error of the same type.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::{Channel, Cluster, CommandError};
    /// use std::time::Duration;
    ///
    /// fn create(broker: &Channel) -> Result<(), CommandError> {
    ///     let namespace = "acme/orders".parse().expect("a valid name");
    ///     broker.create_namespace(&namespace, None).wait_result()?;
    ///     Ok(())
    /// }
    ///
    /// let broker = Channel::join(Cluster::memory(), "a:8080".parse()?).start()?;
    /// assert!(broker.wait_ready(Duration::from_secs(10)));
    /// create(&broker)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// The operation's error, or one converted from [`Abandoned`].
    pub fn wait_result(&self) -> Result<T, E> {
        self.wait()?
    }

    /// The asynchronous form of [`wait_result`](Self::wait_result): `.result().await?`.
    ///
    /// # Errors
    ///
    /// The operation's error, or one converted from [`Abandoned`].
    pub async fn result(self) -> Result<T, E> {
        self.await?
    }
}

impl<T: Clone> Future for Pending<T> {
    type Output = Result<T, Abandoned>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = self.0.poll(context.waker());
        if let (Poll::Pending, Some(lock)) = (&polled, self.0.required_lock) {
            lock.check_may_poll();
        }
        polled
    }
}

impl<T> Clone for Pending<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0), self.1.clone())
    }
}

impl<T> fmt::Debug for Pending<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let answered = self.0.state.lock().answer().is_some();
        f.debug_struct("Pending")
            .field("answered", &answered)
            .finish()
    }
}

impl<T> fmt::Debug for Completer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Completer")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Wake, Waker};
    use std::thread;

    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn every_clone_receives_the_result_on_any_thread() {
        let (completer, pending) = channel();
        let waiters: Vec<_> = (0..4)
            .map(|_| {
                let pending = pending.clone();
                thread::spawn(move || pending.wait())
            })
            .collect();
        completer.complete(3);
        for waiter in waiters {
            assert_eq!(waiter.join().unwrap(), Ok(3));
        }
        assert_eq!(pending.wait_for(Duration::ZERO), Some(Ok(3)));
    }

    #[test]
    fn task_is_woken_once_after_repeated_polls() {
        let count = Arc::new(Count(AtomicUsize::new(0)));
        let waker = Waker::from(Arc::clone(&count));
        let mut context = Context::from_waker(&waker);
        let (completer, mut pending) = channel::<u8>();
        for _ in 0..3 {
            assert!(Pin::new(&mut pending).poll(&mut context).is_pending());
        }
        drop(completer);
        assert_eq!(count.0.load(Ordering::SeqCst), 1);
        assert_eq!(
            Pin::new(&mut pending).poll(&mut context),
            Poll::Ready(Err(Abandoned))
        );
    }

    #[derive(Clone, Debug, PartialEq)]
    enum CallError {
        Refused,
        Unknown,
    }

    impl From<Abandoned> for CallError {
        fn from(_: Abandoned) -> Self {
            Self::Unknown
        }
    }

    #[test]
    fn wait_result_converts_abandoned_into_the_error_type() {
        assert_eq!(ready(Ok::<_, CallError>(3)).wait_result(), Ok(3));
        let refused = ready(Err::<u8, _>(CallError::Refused));
        assert_eq!(refused.wait_result(), Err(CallError::Refused));
        let (completer, pending) = channel::<Result<u8, CallError>>();
        drop(completer);
        assert_eq!(pending.wait_result(), Err(CallError::Unknown));
    }

    #[test]
    fn join_waits_for_all_results_and_keeps_their_order() {
        let [(first, a), (second, b)] = [channel(), channel()];
        let all = join(vec![a, b, ready(3)], 0);
        drop(second);
        assert_eq!(all.get(), None);
        first.complete(1);
        assert_eq!(all.get(), Some(Ok(vec![1, 0, 3])));
    }

    #[test]
    fn wait_for_returns_none_on_timeout() {
        let (_completer, pending) = channel::<u8>();
        assert_eq!(pending.wait_for(Duration::ZERO), None);
        assert_eq!(pending.get(), None);
    }
}
