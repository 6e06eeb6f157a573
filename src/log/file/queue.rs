//! The queue of unwritten appends, and the choice of the thread that writes them. One thread at a
//! time is the driver.
//!
//! A thread that waits for its own append becomes the driver, so a single append needs no context
//! switch. While the driver writes and syncs, other threads submit. Then the first of them that
//! waits becomes the next driver, before the driver sends any results. If no thread waits, the
//! log's worker writes: immediately if a caller that cannot drive, such as an async task, awaits a
//! result, and otherwise after `LINGER`.

use super::group::{Reply, Submission};
use crate::clock::{Clock, Tick};
use crate::log::AppendRefused;
use crate::pending::poll_before;
use crate::sync::{Condvar, Mutex, MutexGuard};
use std::collections::VecDeque;
use std::time::Duration;

/// The maximum number of appends queued for the writer.
pub const PENDING_APPENDS_MAX: usize = 1 << 16;

/// The longest time that an append stays in the queue while nothing waits for its result.
const LINGER: Duration = Duration::from_millis(1);

/// The queue of unwritten appends. It also tracks the *driver*: the one thread that currently
/// writes them.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Guards the queued appends and the driver role. It is held while the next driver is chosen,
    /// which locks the state of the waiters' results. No other lock is taken while it is held.
    state: Mutex<State>,
    /// Wakes the worker, or the thread that closes the log.
    changed: Condvar,
    /// Wakes the thread that syncs.
    sync_scheduled: Condvar,
}

#[derive(Debug, Default)]
struct State {
    queued: VecDeque<Submission>,
    /// An empty queue that is swapped with `queued`, so that its memory is reused.
    spare_queue: VecDeque<Submission>,
    has_driver: bool,
    is_closed: bool,
    /// Whether the worker must write at once, because a caller that cannot write itself, such as an
    /// async task, awaits a result.
    is_urgent: bool,
    /// The deadline of the next sync, or `None` if none is scheduled.
    sync_due: Option<Tick>,
    worker: Worker,
    /// How many groups were taken from the queue.
    group_count: u64,
    /// The value of `group_count` when the worker last checked the queue.
    seen_count: u64,
}

/// The state of the log's own thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Worker {
    /// The worker thread will check the queue again soon, or does not exist.
    #[default]
    Awake,
    /// The worker thread sleeps until it is woken.
    Asleep,
}

impl Queue {
    /// Queues appends for the writer, either all of them or none.
    ///
    /// # Errors
    ///
    /// [`AppendRefused::Closed`] and [`AppendRefused::Busy`].
    pub(super) fn push(
        &self,
        submissions: impl ExactSizeIterator<Item = Submission>,
    ) -> Result<(), AppendRefused> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(AppendRefused::Closed);
        }
        if state.queued.len() + submissions.len() > PENDING_APPENDS_MAX {
            let max = PENDING_APPENDS_MAX;
            return Err(AppendRefused::Busy { max });
        }
        state.queued.extend(submissions);
        let should_wake = !state.has_driver && state.take_worker_asleep();
        drop(state);
        self.wake_if(should_wake);
        Ok(())
    }

    /// Makes the calling thread the driver, which writes the queued appends. Returns `false` if
    /// there already is one.
    pub(super) fn try_drive(&self) -> bool {
        let has_driver = &mut self.state.lock().has_driver;
        !std::mem::replace(has_driver, true)
    }

    /// Takes all queued submissions. Only the thread that is about to write them may call this.
    pub(super) fn take(&self) -> VecDeque<Submission> {
        let state = &mut *self.state.lock();
        state.group_count += 1;
        state.is_urgent = false;
        let spare_queue = std::mem::take(&mut state.spare_queue);
        std::mem::replace(&mut state.queued, spare_queue)
    }

    /// Puts the remaining submissions back, and makes the first waiting thread the driver, if there
    /// is one.
    pub(super) fn pass_driver_role(&self, mut rest: VecDeque<Submission>) {
        let mut state = self.state.lock();
        while let Some(submission) = rest.pop_back() {
            state.queued.push_front(submission);
        }
        state.spare_queue = rest;
        state.has_driver = state
            .queued
            .iter()
            .flat_map(|next| &next.reply)
            .any(Reply::choose_driver);
        let needs_driver = !state.has_driver && !state.queued.is_empty();
        let should_wake =
            needs_driver && (state.is_urgent || state.take_worker_asleep()) || state.is_closed;
        drop(state);
        self.wake_if(should_wake);
    }

    /// Asks the worker thread to write at once, for a caller that awaits a result but cannot write
    /// itself.
    pub(super) fn wake_worker(&self) {
        let mut state = self.state.lock();
        let should_wake = !state.queued.is_empty() && !state.is_urgent;
        state.is_urgent |= should_wake;
        let is_idle = !state.has_driver;
        drop(state);
        self.wake_if(should_wake && is_idle);
    }

    /// Sets the deadline of the next sync; `None` if none is needed or possible.
    pub(super) fn set_sync_due(&self, due: Option<Tick>) {
        let mut state = self.state.lock();
        let is_new = due.is_some() && state.sync_due.is_none();
        state.sync_due = due;
        drop(state);
        if is_new {
            self.sync_scheduled.notify_one();
        }
    }

    /// Blocks until a sync is due, and returns `true`. Returns `false` once the log is closed.
    pub(super) fn wait_for_sync(&self, clock: &dyn Clock) -> bool {
        let mut state = self.state.lock();
        while !state.is_closed {
            match state.sync_due.map(|due| due.since(clock.now())) {
                Some(Duration::ZERO) => return true,
                Some(remaining) => _ = self.sync_scheduled.wait_for(&mut state, remaining),
                None => self.sync_scheduled.wait(&mut state),
            }
        }
        false
    }

    /// Blocks the worker thread until it has to write, makes it the driver, and returns `true`.
    /// Returns `false` once the log is closed and everything is written.
    pub(super) fn wait_for_group(&self) -> bool {
        let is_idle = |state: &mut State| !state.is_urgent && !state.is_closed;
        poll_before(&mut self.state.lock(), is_idle, |state| {
            self.sleep_until_group(state)
        })
    }

    fn sleep_until_group(&self, state: &mut MutexGuard<'_, State>) -> bool {
        let mut has_waited = false;
        loop {
            let has_work = !state.queued.is_empty();
            let is_due = state.is_urgent || state.is_closed || has_waited;
            if has_work && is_due && !state.has_driver {
                state.has_driver = true;
                return true;
            }
            if state.is_closed && !has_work && !state.has_driver {
                return false;
            }
            let count = state.group_count;
            if has_work && !state.has_driver || count != state.seen_count {
                state.seen_count = count;
                self.changed.wait_for(state, LINGER);
                has_waited = !state.queued.is_empty() && state.group_count == count;
                continue;
            }
            has_waited = false;
            state.worker = Worker::Asleep;
            self.changed.wait(state);
            state.worker = Worker::Awake;
        }
    }

    /// Refuses further submissions.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_all();
        self.sync_scheduled.notify_one();
    }

    /// Waits until there is no driver. If submissions are left, makes the caller the driver and
    /// returns true.
    pub(super) fn drive_remaining(&self) -> bool {
        let mut state = self.state.lock();
        self.changed
            .wait_while(&mut state, |state| state.has_driver);
        state.has_driver = !state.queued.is_empty();
        state.has_driver
    }

    /// Refuses further submissions and returns the queued ones, after the driver panicked.
    pub(super) fn abandon(&self) -> VecDeque<Submission> {
        let queued = {
            let mut state = self.state.lock();
            state.is_closed = true;
            state.has_driver = false;
            std::mem::take(&mut state.queued)
        };
        self.close();
        queued
    }

    fn wake_if(&self, should_wake: bool) {
        if should_wake {
            self.changed.notify_all();
        }
    }
}

impl State {
    /// Whether the worker is asleep. If so it is marked as awake, and the caller must wake it.
    fn take_worker_asleep(&mut self) -> bool {
        std::mem::take(&mut self.worker) == Worker::Asleep
    }
}
