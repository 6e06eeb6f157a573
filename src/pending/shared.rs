//! The state shared by a completer and its waiters, and the ways to wait.

use super::{Abandoned, poll_while};
use crate::sync::{Condvar, LockId, Mutex};
use std::sync::Arc;
use std::task::{Poll, Waker};

pub(super) struct Shared<T> {
    /// Guards the result and the list of waiters. No other lock is taken and no waker runs while it
    /// is held.
    pub(super) state: Mutex<State<T>>,
    /// Signals that the result is available, or that a waiter was chosen to drive.
    pub(super) changed: Condvar,
    /// The lock that must be free for the result to complete.
    pub(super) required_lock: Option<LockId>,
}

pub(super) enum State<T> {
    Waiting(Waiting),
    Answered(Result<T, Abandoned>),
}

#[derive(Default)]
pub(super) struct Waiting {
    pub(super) wakers: Vec<Waker>,
    pub(super) work: Option<Arc<dyn SharedWork>>,
    /// Whether a thread is blocked on this result, and could run the work that produces it.
    pub(super) has_driver_candidate: bool,
    /// Whether a thread that is blocked on this result was chosen to run the work next.
    pub(super) is_chosen: bool,
}

impl<T> State<T> {
    pub(super) const fn answer(&self) -> Option<&Result<T, Abandoned>> {
        match self {
            Self::Waiting(_) => None,
            Self::Answered(answer) => Some(answer),
        }
    }
}

/// Work that produces results and that one thread at a time drives. A thread that waits for a
/// result can be the driver itself. That saves waking another thread.
pub(crate) trait SharedWork: Send + Sync {
    /// Makes the calling thread the driver, which runs the work. Returns `false` if there already
    /// is one.
    fn try_drive(&self) -> bool;

    /// Does part of the work and passes the driver role on: to a waiting thread by
    /// [`Completer::choose_driver`], to a thread of its own, or to none if nothing is left. Only
    /// the driver may call this.
    fn drive(&self);

    /// Wakes the worker thread for a waiter that cannot drive: a task, or a thread that waits with
    /// a timeout.
    fn wake_worker(&self);

    /// Whether the work has a thread of its own.
    fn has_worker(&self) -> bool;
}

impl<T> Shared<T> {
    pub(super) fn answer(&self, answer: Result<T, Abandoned>) {
        let before = std::mem::replace(&mut *self.state.lock(), State::Answered(answer));
        self.changed.notify_all();
        if let State::Waiting(waiting) = before {
            waiting.wakers.into_iter().for_each(Waker::wake);
        }
    }

    /// The work that produces the result, while it is pending.
    pub(super) fn work(&self) -> Option<Arc<dyn SharedWork>> {
        match &*self.state.lock() {
            State::Waiting(waiting) => waiting.work.clone(),
            State::Answered(_) => None,
        }
    }

    pub(super) fn wake_worker(&self) {
        if let Some(work) = self.work() {
            work.wake_worker();
        }
    }
}

impl<T: Clone> Shared<T> {
    pub(super) fn poll(&self, waker: &Waker) -> Poll<Result<T, Abandoned>> {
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
    pub(super) fn sleep(&self) -> Result<T, Abandoned> {
        self.required_lock.inspect(|lock| lock.check_may_wait());
        let mut state = self.state.lock();
        loop {
            if let Some(answer) = state.answer() {
                return answer.clone();
            }
            poll_while(&self.changed, &mut state, |state| state.answer().is_none());
        }
    }

    /// Waits for the result. Drives the work if there is no driver, or if this thread is chosen.
    pub(super) fn wait_or_drive(&self, work: &dyn SharedWork) -> Result<T, Abandoned> {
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
