//! The submitted appends that are not yet written, and the choice of the thread that writes them.
//! One thread at a time is the driver.
//!
//! A thread that waits for its own append becomes the driver, so a single append needs no switch of
//! threads. While the driver writes and syncs, other threads submit. Then the first of them that
//! waits becomes the next driver, before the driver sends any results. If no thread waits, the
//! log's worker writes: at once if a result is wanted by something that cannot drive, such as a
//! task; otherwise after a moment.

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
const UNWANTED_WAIT: Duration = Duration::from_millis(1);

/// The submitted appends and the state of the driver.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Held while waiters are called, which locks the state of their results. No other lock is
    /// taken while it is held.
    state: Mutex<State>,
    /// Wakes the worker, or the thread that closes the log.
    changed: Condvar,
    /// Wakes the thread that syncs.
    sync_planned: Condvar,
}

#[derive(Debug, Default)]
struct State {
    waiting: VecDeque<Submission>,
    /// Swaps places with `waiting`, to reuse its memory.
    empty: VecDeque<Submission>,
    is_driven: bool,
    is_closed: bool,
    /// A result is wanted by something that cannot drive.
    is_urgent: bool,
    /// When to sync what was written.
    sync_due: Option<Tick>,
    worker: Worker,
    /// How many groups were taken from the queue.
    group_count: u64,
    /// How many of them the worker has seen.
    seen_count: u64,
}

/// The state of the log's own thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Worker {
    /// It does not exist, or it will look at the queue again soon.
    #[default]
    Away,
    /// It sleeps until it is woken.
    Asleep,
}

impl Queue {
    /// Adds submissions at the end, all or none.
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
        if state.waiting.len() + submissions.len() > PENDING_APPENDS_MAX {
            let max = PENDING_APPENDS_MAX;
            return Err(AppendRefused::Busy { max });
        }
        state.waiting.extend(submissions);
        let wakes = !state.is_driven && state.wakes_worker();
        drop(state);
        self.wake(wakes);
        Ok(())
    }

    /// Makes the caller the driver; false if there is one already.
    pub(super) fn try_drive(&self) -> bool {
        let is_driven = &mut self.state.lock().is_driven;
        !std::mem::replace(is_driven, true)
    }

    /// Takes all submissions, for the driver.
    pub(super) fn take(&self) -> VecDeque<Submission> {
        let state = &mut *self.state.lock();
        state.group_count += 1;
        state.is_urgent = false;
        let empty = std::mem::take(&mut state.empty);
        std::mem::replace(&mut state.waiting, empty)
    }

    /// Puts the remaining submissions back, and makes the first waiting thread the driver, if there
    /// is one.
    pub(super) fn hand_over(&self, mut rest: VecDeque<Submission>) {
        let mut state = self.state.lock();
        while let Some(submission) = rest.pop_back() {
            state.waiting.push_front(submission);
        }
        state.empty = rest;
        state.is_driven = state
            .waiting
            .iter()
            .flat_map(|next| &next.reply)
            .any(Reply::choose_driver);
        let is_left = !state.is_driven && !state.waiting.is_empty();
        let wakes = is_left && (state.is_urgent || state.wakes_worker()) || state.is_closed;
        drop(state);
        self.wake(wakes);
    }

    /// Tells the worker that a result is wanted by something that cannot drive.
    pub(super) fn wake_worker(&self) {
        let mut state = self.state.lock();
        let wakes = !state.waiting.is_empty() && !state.is_urgent;
        state.is_urgent |= wakes;
        let is_idle = !state.is_driven;
        drop(state);
        self.wake(wakes && is_idle);
    }

    /// Sets when to sync what was written; none if everything is synced, or never will be.
    pub(super) fn set_sync_due(&self, due: Option<Tick>) {
        let mut state = self.state.lock();
        let is_new = due.is_some() && state.sync_due.is_none();
        state.sync_due = due;
        drop(state);
        if is_new {
            self.sync_planned.notify_one();
        }
    }

    /// Waits until a sync is due. False once the log is closed.
    pub(super) fn wait_for_sync(&self, clock: &dyn Clock) -> bool {
        let mut state = self.state.lock();
        while !state.is_closed {
            match state.sync_due.map(|due| due.since(clock.now())) {
                Some(Duration::ZERO) => return true,
                Some(left) => _ = self.sync_planned.wait_for(&mut state, left),
                None => self.sync_planned.wait(&mut state),
            }
        }
        false
    }

    /// Waits until the worker is to write, and makes it the driver. False once the log is closed
    /// and everything is written.
    pub(super) fn wait_for_group(&self) -> bool {
        let is_idle = |state: &mut State| !state.is_urgent && !state.is_closed;
        poll_before(&mut self.state.lock(), is_idle, |state| {
            self.sleep_until_group(state)
        })
    }

    fn sleep_until_group(&self, state: &mut MutexGuard<'_, State>) -> bool {
        let mut has_waited = false;
        loop {
            let has_work = !state.waiting.is_empty();
            let wanted = state.is_urgent || state.is_closed || has_waited;
            if has_work && wanted && !state.is_driven {
                state.is_driven = true;
                return true;
            }
            if state.is_closed && !has_work && !state.is_driven {
                return false;
            }
            let count = state.group_count;
            if has_work && !state.is_driven || count != state.seen_count {
                state.seen_count = count;
                self.changed.wait_for(state, UNWANTED_WAIT);
                has_waited = !state.waiting.is_empty() && state.group_count == count;
                continue;
            }
            has_waited = false;
            state.worker = Worker::Asleep;
            self.changed.wait(state);
            state.worker = Worker::Away;
        }
    }

    /// Refuses further submissions.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_all();
        self.sync_planned.notify_one();
    }

    /// Waits until there is no driver. If submissions are left, makes the caller the driver and
    /// returns true.
    pub(super) fn drive_rest(&self) -> bool {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.is_driven);
        state.is_driven = !state.waiting.is_empty();
        state.is_driven
    }

    /// Refuses further submissions and gives up all that wait: the driver panicked.
    pub(super) fn abandon(&self) -> VecDeque<Submission> {
        let waiting = {
            let mut state = self.state.lock();
            state.is_closed = true;
            state.is_driven = false;
            std::mem::take(&mut state.waiting)
        };
        self.close();
        waiting
    }

    fn wake(&self, wakes: bool) {
        if wakes {
            self.changed.notify_all();
        }
    }
}

impl State {
    /// Whether the worker sleeps and must be woken.
    fn wakes_worker(&mut self) -> bool {
        std::mem::take(&mut self.worker) == Worker::Asleep
    }
}
