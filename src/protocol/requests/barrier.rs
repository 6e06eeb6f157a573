//! The rule that keeps the answers of commands true (I15): **a command relies on the table only
//! after its broker has read an entry that it appended after the call.**
//!
//! A broker's table can lag behind the log by any amount, so it may show a goal that held only
//! before the call. Once such an entry is read, or skipped by a jump, every state of the table is
//! one that the log had during the call.
//!
//! Most commands begin with a change, which is that entry, and which the log accepts only for the
//! version that it names. A command that has no change to make appends an empty entry instead, its
//! *barrier*. Commands share a barrier that is still waiting to be sent.
//!
//! Two commands need none. An unconditional [`place`](super::placing) is like a lookup, and a broker
//! that begins to drain itself knows what it holds.

use crate::ids::{BundleId, Holder, Position};
use crate::log::AppendRefused;
use crate::protocol::appends::Resolution;
use crate::protocol::appends::lane::{OperationId, Purpose};
use crate::protocol::io::answer::{Answer, Refused};
use crate::protocol::io::timers::Timer;
use crate::protocol::requests::Requests;
use crate::protocol::requests::goal::Subject;
use crate::protocol::requests::operations::Awaited;
use crate::state::{Rejection, Row};

impl Requests<'_> {
    /// Returns an operation for a command that has no change to append yet, usually because one is
    /// already in flight.
    pub(super) fn follow(
        &mut self,
        subject: Subject,
        expected: Option<Position>,
        needs_barrier: bool,
    ) -> OperationId {
        let shared = self.operations.find(&subject);
        // The shared operation may complete from entries that are older than this call.
        if let Some(shared) = shared.filter(|_| !needs_barrier) {
            return shared;
        }
        let id = self.operations.add(subject, Awaited::Goal);
        if needs_barrier {
            self.await_barrier(id, expected);
        }
        if shared.is_none() {
            self.operations.set_joined_late(id);
        }
        id
    }

    /// Keeps an operation from succeeding or changing a row until a new barrier is read. Its subject
    /// must then have the version `expected`, if there is one.
    pub(super) fn await_barrier(&mut self, id: OperationId, expected: Option<Position>) {
        self.operations.set_awaited(id, Awaited::Barrier(expected));
        self.appends.append_barrier(id);
    }

    /// Handles the outcome of the barrier of these operations.
    pub(crate) fn on_barrier(&mut self, ids: &[OperationId], resolution: &Resolution) {
        if let Resolution::Refused(refusal) = resolution {
            return self.on_barrier_refused(ids, refusal);
        }
        for &id in ids {
            let (Some(subject), Some(Awaited::Barrier(expected))) = (
                self.operations.subject(id).cloned(),
                self.operations.awaited(id),
            ) else {
                continue;
            };
            match expected.and_then(|expected| self.check_condition(&subject, expected)) {
                Some(answer) => self.operations.finish(self.output, id, &answer),
                None => self.pass_barrier(id, subject, expected.is_some()),
            }
        }
    }

    /// Lets the operations wait for another barrier. A conditional deletion fails instead, as it would
    /// if the log refused its own entry, because `close` waits until it has appended that entry.
    fn on_barrier_refused(&mut self, ids: &[OperationId], refusal: &AppendRefused) {
        for &id in ids {
            if self.operations.is_unsent_deletion(id) {
                let answer = Answer::Refused(Refused::Log(refusal.clone()));
                self.operations.finish(self.output, id, &answer);
            } else {
                self.operations.refused_barriers.push(id);
            }
        }
        let again = self.view.now.after(self.view.config.retry_interval);
        self.output.set(again, Timer::Barrier);
    }

    /// Appends another barrier for the operations whose barrier the log has refused.
    pub(crate) fn repeat_barriers(&mut self) {
        for id in std::mem::take(&mut self.operations.refused_barriers) {
            if self.operations.awaited(id).is_some() {
                self.appends.append_barrier(id);
            }
        }
    }

    /// Returns the answer to a command whose subject does not have the expected version.
    fn check_condition(&self, subject: &Subject, expected: Position) -> Option<Answer> {
        match subject {
            Subject::Bundle(bundle, _) => {
                let row = self.view.table.get(bundle);
                (Row::version_of(row) != expected).then(|| conflict(bundle, row, expected))
            }
            Subject::Deleted(namespace) => {
                let refused = self.check_namespace(namespace, Some(expected)).err();
                refused.map(Answer::Refused)
            }
            Subject::Created(_) | Subject::Drained(..) => None,
        }
    }

    /// Lets an operation continue, now that the table is at least as new as its call.
    fn pass_barrier(&mut self, id: OperationId, subject: Subject, is_conditional: bool) {
        if let Some(steering) = self.operations.steering_mut(id) {
            steering.is_current = true;
            self.operations.set_awaited(id, Awaited::Steps);
            return self.operations.touch_operation(id);
        }
        if let Some(shared) = self.operations.find(&subject) {
            return self.operations.merge_into(id, shared);
        }
        match subject {
            Subject::Deleted(namespace) if self.view.is_live(&namespace) && is_conditional => {
                let awaited = Awaited::Entry(Position::ZERO);
                self.operations.set_awaited(id, awaited);
                let body = self.deletion(namespace);
                self.appends.append(body, None, Purpose::Operation(id));
            }
            // The deletion that this command followed has ended, and the namespace is a new one.
            Subject::Deleted(namespace) if self.view.is_live(&namespace) => {
                let answer = Answer::Superseded { row: None };
                self.operations.finish(self.output, id, &answer);
            }
            Subject::Drained(broker, session) => {
                self.operations.set_awaited(id, Awaited::Goal);
                self.begin_drain(id, &Holder::new(broker, session));
            }
            _ => {
                self.operations.set_awaited(id, Awaited::Goal);
                self.operations.check(self.view, self.output, id);
            }
        }
    }
}

/// Returns the answer to a command that expected another version of its bundle.
pub(super) fn conflict(bundle: &BundleId, row: Option<&Row>, expected: Position) -> Answer {
    let rejection = Rejection::StaleVersion {
        bundle: bundle.clone(),
        expected,
        found: Row::version_of(row),
    };
    let row = row.cloned();
    Answer::Conflict { rejection, row }
}
