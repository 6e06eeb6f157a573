//! Asynchronous results: block on them, poll them, or `.await` them on any runtime.
//!
//! One side holds a [`Completer`], the other holds clones of a [`Pending`]. If the completer is
//! dropped without a result, the waiting side gets [`Abandoned`], which means that the outcome is
//! unknown.

mod on_drop;
mod polling;
mod wait_list;

pub(crate) use on_drop::OnDrop;
pub(crate) use polling::{poll_before, poll_while};
pub(crate) use wait_list::WaitList;

use crate::sync::{Condvar, LockId, Mutex};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// The completer was dropped without a result. The operation may or may not have taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the operation was abandoned without a result; the outcome is unknown")]
pub struct Abandoned;

/// The result of an asynchronous operation. Cheap to clone; every clone receives the result.
///
/// Dropping it does not cancel the operation.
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
#[must_use = "a result that is not read is lost"]
pub struct Pending<T>(Arc<Shared<T>>, Option<Arc<OnDrop>>);

/// The side that provides the result, once.
pub struct Completer<T>(Option<Arc<Shared<T>>>);

struct Shared<T> {
    /// Guards the result and the list of waiters. No other lock is taken and no waker runs while it
    /// is held.
    state: Mutex<State<T>>,
    /// Signals that the result is there, or that a waiter was chosen to drive.
    changed: Condvar,
    /// The lock that must be free for the result to come.
    needs: Option<LockId>,
}

enum State<T> {
    Waiting(Waiting),
    Answered(Result<T, Abandoned>),
}

#[derive(Default)]
struct Waiting {
    wakers: Vec<Waker>,
    work: Option<Arc<dyn SharedWork>>,
    /// Whether a thread waits that can drive the work.
    has_candidate: bool,
    /// Whether one such thread was chosen to drive.
    is_chosen: bool,
}

impl<T> State<T> {
    const fn answer(&self) -> Option<&Result<T, Abandoned>> {
        match self {
            Self::Waiting(_) => None,
            Self::Answered(answer) => Some(answer),
        }
    }
}

/// Work that produces results and that one thread at a time drives. A thread that waits for a
/// result can be the driver itself. That saves waking another thread.
pub(crate) trait SharedWork: Send + Sync {
    /// Makes the caller the driver; false if there is one already.
    fn try_drive(&self) -> bool;

    /// Does a part of the work and hands the role of the driver on: to a waiting thread by
    /// [`Completer::choose_driver`], to a thread of its own, or to none if nothing is left. Only
    /// the driver may call this.
    fn drive(&self);

    /// Tells the work's own thread that a result is wanted by something that cannot drive: a task,
    /// or a thread that waits with a limit.
    fn wake_worker(&self);

    /// Whether the work has a thread of its own.
    fn has_worker(&self) -> bool;
}

/// Creates a completer and its pending result.
pub fn channel<T>() -> (Completer<T>, Pending<T>) {
    channel_with(None, None)
}

/// A result that cannot come while a thread holds this lock. If that thread waits, it panics.
pub(crate) fn channel_behind<T>(lock: LockId) -> (Completer<T>, Pending<T>) {
    channel_with(None, Some(lock))
}

/// Like [`channel`]. Threads that wait for the result may drive the work that produces it.
pub(crate) fn driven_channel<T>(work: Arc<dyn SharedWork>) -> (Completer<T>, Pending<T>) {
    channel_with(Some(work), None)
}

fn channel_with<T>(
    work: Option<Arc<dyn SharedWork>>,
    needs: Option<LockId>,
) -> (Completer<T>, Pending<T>) {
    let shared = Arc::new(Shared {
        state: Mutex::new(State::Waiting(Waiting {
            work,
            ..Waiting::default()
        })),
        changed: Condvar::new(),
        needs,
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

    /// Makes a thread that waits for this result the driver; false if none waits.
    pub(crate) fn choose_driver(&self) -> bool {
        let Some(shared) = &self.0 else { return false };
        match &mut *shared.state.lock() {
            State::Waiting(waiting) if waiting.has_candidate => waiting.is_chosen = true,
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

impl<T> Shared<T> {
    fn answer(&self, answer: Result<T, Abandoned>) {
        let before = std::mem::replace(&mut *self.state.lock(), State::Answered(answer));
        self.changed.notify_all();
        if let State::Waiting(waiting) = before {
            waiting.wakers.into_iter().for_each(Waker::wake);
        }
    }

    /// The work that produces the result, until that is there.
    fn work(&self) -> Option<Arc<dyn SharedWork>> {
        match &*self.state.lock() {
            State::Waiting(waiting) => waiting.work.clone(),
            State::Answered(_) => None,
        }
    }

    fn wake_worker(&self) {
        if let Some(work) = self.work() {
            work.wake_worker();
        }
    }
}

impl<T: Clone> Shared<T> {
    fn poll(&self, waker: &Waker) -> Poll<Result<T, Abandoned>> {
        let mut state = self.state.lock();
        let wakers = match &mut *state {
            State::Waiting(waiting) => &mut waiting.wakers,
            State::Answered(answer) => return Poll::Ready(answer.clone()),
        };
        if !wakers.iter().any(|other| other.will_wake(waker)) {
            wakers.push(waker.clone());
            drop(state);
            self.wake_worker();
        }
        Poll::Pending
    }

    /// Sleeps until there is a result.
    fn sleep(&self) -> Result<T, Abandoned> {
        self.needs.inspect(|lock| lock.check_may_wait());
        let mut state = self.state.lock();
        loop {
            if let Some(answer) = state.answer() {
                return answer.clone();
            }
            poll_while(&self.changed, &mut state, |state| state.answer().is_none());
        }
    }

    /// Waits for the result. Drives the work if there is no driver, or if this thread is chosen.
    fn wait_or_drive(&self, work: &dyn SharedWork) -> Result<T, Abandoned> {
        if work.try_drive() {
            work.drive();
        }
        let mut state = self.state.lock();
        loop {
            match &mut *state {
                State::Answered(answer) => return answer.clone(),
                State::Waiting(waiting) if waiting.is_chosen => {
                    waiting.is_chosen = false;
                    drop(state);
                    work.drive();
                    state = self.state.lock();
                }
                State::Waiting(_) => self.changed.wait(&mut state),
            }
        }
    }
}

impl<T> Pending<T> {
    /// Keeps `guard` until the last clone is dropped.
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
                // From here on the thread can be chosen. It must say so before it looks for a
                // driver: a driver that hands its role on at the same time then finds it.
                waiting.has_candidate = true;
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

impl<T: Clone + Send + 'static> Pending<T> {
    /// Calls `then` once with the result: here if it is there, else on the thread that provides
    /// it. Work without a thread of its own is done here.
    pub(crate) fn on_answer(self, then: impl Fn(Result<T, Abandoned>) + Send + Sync + 'static) {
        if self.0.work().is_some_and(|work| !work.has_worker()) {
            return then(self.wait());
        }
        if let Some(answer) = self.get() {
            return then(answer);
        }
        let waker = Waker::from(Arc::new(Callback(self.clone(), then)));
        if self.0.poll(&waker).is_ready() {
            waker.wake();
        }
    }
}

/// Passes a result to a function when it is woken.
struct Callback<T, F>(Pending<T>, F);

impl<T: Clone, F: Fn(Result<T, Abandoned>)> Wake for Callback<T, F> {
    fn wake(self: Arc<Self>) {
        if let Some(answer) = self.0.get() {
            (self.1)(answer);
        }
    }
}

/// One result for many, in their order. `abandoned` stands for each one that is abandoned.
pub(crate) fn join<T: Clone + Send + 'static, All: FromIterator<T> + Send + 'static>(
    parts: Vec<Pending<T>>,
    abandoned: T,
) -> Pending<All> {
    if parts.is_empty() {
        return ready(All::from_iter([]));
    }
    let (completer, all) = channel();
    let open = Some((vec![abandoned; parts.len()], parts.len(), completer));
    let open = Arc::new(Mutex::new(open));
    for (index, part) in parts.into_iter().enumerate() {
        let open = Arc::clone(&open);
        part.on_answer(move |answer| {
            let complete = open.lock().take_if(|(answers, missing, _)| {
                if let (Some(place), Ok(answer)) = (answers.get_mut(index), answer) {
                    *place = answer;
                }
                *missing -= 1;
                *missing == 0
            });
            if let Some((answers, _, completer)) = complete {
                completer.complete(All::from_iter(answers));
            }
        });
    }
    all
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
    ///     let namespace = "acme/orders".parse().expect("it is a name");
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
        if let (Poll::Pending, Some(lock)) = (&polled, self.0.needs) {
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
    use std::thread;

    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn every_clone_gets_the_answer_on_every_thread() {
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
    fn a_task_is_woken_once_however_often_it_polled() {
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
    fn an_abandoned_call_ends_with_an_error_of_the_call() {
        assert_eq!(ready(Ok::<_, CallError>(3)).wait_result(), Ok(3));
        let refused = ready(Err::<u8, _>(CallError::Refused));
        assert_eq!(refused.wait_result(), Err(CallError::Refused));
        let (completer, pending) = channel::<Result<u8, CallError>>();
        drop(completer);
        assert_eq!(pending.wait_result(), Err(CallError::Unknown));
    }

    #[test]
    fn joined_results_come_with_the_last_one_and_keep_their_order() {
        let [(first, a), (second, b)] = [channel(), channel()];
        let all = join(vec![a, b, ready(3)], 0);
        drop(second);
        assert_eq!(all.get(), None);
        first.complete(1);
        assert_eq!(all.get(), Some(Ok(vec![1, 0, 3])));
    }

    #[test]
    fn waiting_in_vain_says_so() {
        let (_completer, pending) = channel::<u8>();
        assert_eq!(pending.wait_for(Duration::ZERO), None);
        assert_eq!(pending.get(), None);
    }
}
