//! The state of a graceful shutdown, and the callers that wait for its report.

use crate::pending::{self, Completer, Pending, WaitList};
use crate::protocol::CloseReport;
use crate::sync::Mutex;
use std::mem;

/// Tracks `close` from its first call to the end of the broker.
#[derive(Debug, Default)]
pub(crate) struct Shutdown {
    /// Guards the callers of `close`, and later its report. Held to add or take them; callers are
    /// answered outside the lock.
    state: Mutex<State>,
    /// Guards the callers of `Channel::closed`. Held inside `state`, to add one or to take all.
    watchers: Mutex<WaitList<()>>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Running,
    Closing(Vec<Completer<CloseReport>>),
    /// The last handle was dropped during `close`, so no caller can join the broker's threads.
    Detached(Vec<Completer<CloseReport>>),
    /// The broker has ended. There is no report if it was stopped without `close`, or has panicked.
    Ended(Option<CloseReport>),
}

impl Shutdown {
    /// Adds a caller of `close`. After the end it gets the same result as the earlier callers.
    /// Returns whether it is the first one, whose timeout applies.
    pub(crate) fn request(&self, caller: Completer<CloseReport>) -> bool {
        let mut state = self.state.lock();
        let is_first = matches!(*state, State::Running);
        match &mut *state {
            State::Running => *state = State::Closing(vec![caller]),
            State::Closing(callers) | State::Detached(callers) => callers.push(caller),
            State::Ended(report) => {
                let report = report.clone();
                drop(state);
                answer([caller], report.as_ref());
            }
        }
        is_first
    }

    /// Completes when the broker has ended.
    pub(crate) fn watch(&self) -> Pending<()> {
        let state = self.state.lock();
        if let State::Ended(_) = *state {
            return pending::ready(());
        }
        let (pending, _abandoned) = self.watchers.lock().add();
        drop(state);
        pending
    }

    /// Records that the last handle is gone. Returns whether a `close` is in progress.
    pub(crate) fn detach(&self) -> bool {
        let mut state = self.state.lock();
        let State::Closing(callers) = &mut *state else {
            return false;
        };
        *state = State::Detached(mem::take(callers));
        true
    }

    /// Completes the calls of `close` and `closed`, unless the last `Channel` was dropped while
    /// closing. As long as a `Channel` remains, those calls need not wait for the broker's threads
    /// to exit, because dropping that `Channel` waits for them.
    pub(crate) fn finish_unless_detached(&self, report: Option<&CloseReport>) {
        self.finish_if(report, |state| !matches!(state, State::Detached(_)));
    }

    /// Completes the calls of `close` and `closed`. Call it once no thread of the broker holds the
    /// log any more.
    pub(crate) fn finish(&self, report: Option<&CloseReport>) {
        self.finish_if(report, |_| true);
    }

    fn finish_if(&self, report: Option<&CloseReport>, is_due: impl FnOnce(&State) -> bool) {
        let mut state = self.state.lock();
        if !is_due(&state) {
            return;
        }
        let before = mem::replace(&mut *state, State::Ended(report.cloned()));
        let watchers = mem::take(&mut *self.watchers.lock());
        drop(state);
        watchers.complete(());
        if let State::Closing(callers) | State::Detached(callers) = before {
            answer(callers, report);
        }
    }
}

/// Sends the report to the callers of `close`. Without a report, their waits are abandoned, which
/// tells them that the outcome is unknown.
fn answer(callers: impl IntoIterator<Item = Completer<CloseReport>>, report: Option<&CloseReport>) {
    for caller in callers {
        if let Some(report) = report {
            caller.complete(report.clone());
        }
    }
}
