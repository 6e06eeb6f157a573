//! All that is asked of this broker, from the request to its answer.

use super::answer::{Answer, Refused};
use super::appends::Resolution;
use super::ask::Ask;
use super::awaiting_members::{AwaitingMembers, must_wait};
use super::drain;
use super::goal::{Goal, OperationId, Subject};
use super::io::{Request, Ticket};
use super::look_ups::{LookUps, Question};
use super::output::Output;
use super::timers::Timer;
use crate::clock::Tick;
use crate::state::Rejection;

/// Begins requests, and ends those that cannot go on: changes all that waits for an answer.
pub(super) struct Requests<'a> {
    pub(super) look_ups: LookUps<'a>,
    pub(super) awaiting_members: &'a mut AwaitingMembers,
}

impl Requests<'_> {
    /// Begins a request. True if it waits for a new member list, which the caller asks for.
    pub(super) fn begin(&mut self, ticket: Ticket, request: Ask, deadline: Option<Tick>) -> bool {
        let view = self.look_ups.commands.view;
        let waiting = self.look_ups.commands.operations.waiting()
            + self.look_ups.waiting.len()
            + self.awaiting_members.len();
        if waiting >= view.config.waiting_max {
            self.refuse(ticket, &request, Answer::Refused(Refused::TooMany));
            return false;
        }
        if !view.is_ready() {
            self.look_ups.wanted.add_request(view, &request);
        }
        let limit = if request.is_look_up() {
            view.config.lookup_limit
        } else {
            view.config.command_limit
        };
        let mut needs_list = false;
        let waits = !request.is_look_up() && view.is_ready() && must_wait(view, &request);
        let begun = match request {
            Ask::Request(Request::Owner { bundle }) => {
                self.look_ups.begin(ticket, Question::Owner(bundle));
                Ok(())
            }
            Ask::Request(Request::Locate { namespace, key }) => {
                self.look_ups
                    .begin(ticket, Question::Locate(namespace, key));
                Ok(())
            }
            request if waits => {
                needs_list = self.awaiting_members.wait(view, ticket, request);
                Ok(())
            }
            request => self.look_ups.commands.begin(ticket, request),
        };
        match begun {
            Ok(()) => {
                let deadline = deadline.unwrap_or_else(|| view.now.after(limit));
                self.output().set(deadline, Timer::Deadline(ticket));
            }
            Err(refused) => {
                let answer = Answer::Refused(refused);
                self.output().answer_command(ticket, answer);
            }
        }
        needs_list
    }

    /// Answers a request that does not begin.
    pub(super) fn refuse(&mut self, ticket: Ticket, request: &Ask, answer: Answer) {
        if request.is_look_up() {
            self.output().answer_look_up(ticket, answer);
        } else {
            self.output().answer_command(ticket, answer);
        }
    }

    /// A member list has come, or the protocol version was raised: begins the commands that waited.
    pub(super) fn begin_waiting(&mut self) {
        self.look_ups.wanted.take_up(&mut self.look_ups.commands);
        for (ticket, request) in self.awaiting_members.take(self.look_ups.commands.view) {
            if let Err(refused) = self.look_ups.commands.begin(ticket, request) {
                let answer = Answer::Refused(refused);
                self.output().answer_command(ticket, answer);
            }
        }
    }

    /// The entry of an operation has ended. If it counts, the bundle's row says when the operation
    /// is complete; if not, the operation ends here, and lookups that waited for it go on.
    pub(super) fn on_entry(&mut self, id: OperationId, resolution: Resolution) {
        let commands = &mut self.look_ups.commands;
        let (view, operations) = (commands.view, &mut *commands.operations);
        // The holder of a splitting bundle takes this rejected entry as a request to cancel.
        if let (
            Resolution::Rejected(Rejection::WrongAuthor { .. }),
            Some(Subject::Bundle(_, Goal::Undivided)),
        ) = (&resolution, operations.subject(id))
        {
            operations.on_entry(id, true);
            return operations.check(view, commands.output, id);
        }
        let accepted = matches!(resolution, Resolution::Accepted { .. });
        let Some(subject) = operations.on_entry(id, accepted) else {
            return;
        };
        let row = || view.table.get(subject.bundle()?).cloned();
        let answer = match resolution {
            Resolution::Accepted { position } => {
                return match subject {
                    Subject::Created(_) => operations.finish_done(commands.output, id, position),
                    _ => operations.check(view, commands.output, id),
                };
            }
            Resolution::Rejected(rejection) => {
                let row = row();
                Answer::Conflict { rejection, row }
            }
            Resolution::Passed => Answer::Superseded { row: row() },
            Resolution::Refused(refusal) => Answer::Refused(Refused::Log(refusal)),
        };
        if let Some(bundle) = subject.looked_up() {
            match answer {
                Answer::Refused(_) => self.look_ups.end(&bundle, &answer),
                _ => self.look_ups.waiting.touch(&bundle),
            }
        }
        let commands = &mut self.look_ups.commands;
        commands.operations.finish(commands.output, id, &answer);
    }

    /// A request has waited long enough: answers with what is known.
    pub(super) fn time_out(&mut self, ticket: Ticket) {
        let view = self.look_ups.commands.view;
        let last_seen = |bundle| view.table.get(&bundle).cloned();
        if let Some(subject) = self.look_ups.commands.operations.leave(ticket) {
            let answer = match subject {
                Subject::Drained(broker, _) => Answer::NotEmpty {
                    left: drain::left_at(view, &broker),
                },
                subject => Answer::TimedOut {
                    last_seen: subject.bundle().cloned().and_then(last_seen),
                },
            };
            self.output().answer_command(ticket, answer);
        } else if let Some(question) = self.look_ups.waiting.leave(ticket) {
            let last_seen = last_seen(question.bundle(view));
            let answer = Answer::TimedOut { last_seen };
            self.output().answer_look_up(ticket, answer);
        } else if let Some(bundle) = self.awaiting_members.leave(ticket) {
            let last_seen = bundle.and_then(last_seen);
            let answer = Answer::TimedOut { last_seen };
            self.output().answer_command(ticket, answer);
        }
    }

    /// The session is over: the commands in flight may or may not have happened.
    pub(super) fn on_session_lost(&mut self) {
        let view = self.look_ups.commands.view;
        let last_seen = |bundle| view.table.get(&bundle).cloned();
        for (namespace, key) in self.look_ups.waiting.located() {
            self.look_ups.wanted.add_key(view, namespace, key);
        }
        for subject in self.look_ups.commands.operations.unconfirmed() {
            self.look_ups.wanted.add_operation(view, subject);
        }
        for (ticket, bundle) in self.look_ups.commands.operations.drain() {
            let last_seen = bundle.and_then(last_seen);
            let answer = Answer::Unknown { last_seen };
            self.output().answer_command(ticket, answer);
        }
        for (ticket, question) in self.look_ups.waiting.drain() {
            let last_seen = last_seen(question.bundle(view));
            let answer = Answer::Unknown { last_seen };
            self.output().answer_look_up(ticket, answer);
        }
        // Nothing was appended for these.
        for ticket in self.awaiting_members.drain() {
            let answer = Answer::Refused(Refused::NotReady);
            self.output().answer_command(ticket, answer);
        }
    }

    /// The broker has closed: answers all that wait.
    pub(super) fn on_closed(&mut self) {
        for (ticket, _) in self.look_ups.commands.operations.drain() {
            self.output().answer_command(ticket, Answer::Closed);
        }
        for (ticket, _) in self.look_ups.waiting.drain() {
            self.output().answer_look_up(ticket, Answer::Closed);
        }
        for ticket in self.awaiting_members.drain() {
            self.output().answer_command(ticket, Answer::Closed);
        }
    }

    const fn output(&mut self) -> &mut Output {
        self.look_ups.commands.output
    }
}
