//! Checks that the answers to commands match the log: a successful command has an accepted entry,
//! and the entry of a failed command is never accepted, however late it arrives. An answer that
//! leaves the outcome open is always allowed.

use super::Violation;
use crate::ids::{BrokerId, BundleId, EntryId, Namespace};
use crate::protocol::{self, Action, Answer, Ask, Event, Merge, Request, Ticket};
use crate::state::{Body, Change, Entry, Record, Rejection};
use crate::table::{Applied, Destination, Table};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of commands whose log entries the checker remembers.
const KEPT: usize = 1 << 16;

/// Links commands to the log entries that they wrote, to check that each answer matches the entry's
/// outcome.
#[derive(Debug, Default)]
pub(in crate::sim) struct Outcomes {
    entries: BTreeMap<Ticket, EntryId>,
    tickets: BTreeMap<EntryId, Written>,
    /// The rejected entries whose commands have no answer yet. Their broker may send them again.
    rejected: BTreeSet<EntryId>,
}

/// A command that has sent an entry to the log, with what is known of the entry's outcome and the
/// command's answer.
#[derive(Debug)]
struct Written {
    command: TrackedCommand,
    /// The bundle that the entry assigns or transfers, or `None` for any other kind of entry.
    moves: Option<BundleId>,
    /// Whether the command's entry is in the log and was accepted.
    is_accepted: bool,
    /// Whether the command may succeed although its own entry was rejected, because another entry
    /// can do its work: another deletion of the namespace, a retry by the same session, or the
    /// owner's cancellation of a split.
    is_shared: bool,
    /// The broker that reported the command as failed, and the label of its answer. `None` if no
    /// failure was reported.
    failed: Option<(BrokerId, &'static str)>,
}

/// A command whose answer will be checked against the log: its ticket, and the bundle or namespace
/// that it changes.
#[derive(Debug)]
pub(in crate::sim) struct TrackedCommand {
    ticket: Ticket,
    target: CommandTarget,
}

#[derive(Debug)]
enum CommandTarget {
    Bundle(BundleId),
    Created(Namespace),
    Deleted(Namespace),
}

impl TrackedCommand {
    /// Extracts the command from a protocol event. Returns `None` if the event is not a command
    /// that maps to a single log entry.
    pub(in crate::sim) fn from_event(input: &Event, table: &Table) -> Option<Self> {
        let Event::Ask {
            ticket, request, ..
        } = input
        else {
            return None;
        };
        let request = match request {
            Ask::Request(request) => request,
            Ask::Place(_) | Ask::Intervene { .. } | Ask::ReportTask { .. } => return None,
            Ask::Merge(Merge { bundle, .. }) | Ask::MoveAway { bundle, .. } => {
                let ticket = *ticket;
                let target = CommandTarget::Bundle(bundle.clone());
                return Some(Self { ticket, target });
            }
        };
        let target = match request {
            // An assignment writes an entry only for a free bundle. Otherwise it waits for the
            // owner.
            Request::Bundle {
                bundle,
                action: Action::Assign { .. },
                ..
            } if table
                .get(bundle)
                .is_some_and(|row| row.record != Record::Free) =>
            {
                return None;
            }
            Request::Bundle { bundle, .. } => CommandTarget::Bundle(bundle.clone()),
            Request::CreateNamespace { namespace, .. } => CommandTarget::Created(namespace.clone()),
            Request::DeleteNamespace { namespace, .. } => CommandTarget::Deleted(namespace.clone()),
            Request::Drain { .. } | Request::Owner { .. } | Request::Locate { .. } => return None,
        };
        let ticket = *ticket;
        Some(Self { ticket, target })
    }

    fn is_done_by(&self, entry: &Entry) -> bool {
        match (&self.target, &entry.body) {
            (CommandTarget::Bundle(bundle), Body::Changes(changes)) => {
                // A command that finds its work done may only send a probe.
                let is_own = |change: &Change| {
                    let to = change.next.as_ref().and_then(Record::destination);
                    change.bundle == *bundle
                        && to.map(Destination::from_name) != Some(Destination::Probe)
                };
                entry.epoch.is_none() && changes.iter().any(is_own)
            }
            (CommandTarget::Created(name), Body::CreateNamespace { namespace, .. })
            | (CommandTarget::Deleted(name), Body::DeleteNamespace { namespace, .. }) => {
                name == namespace
            }
            _ => false,
        }
    }
}

impl Outcomes {
    /// Records the entry that a broker appended immediately for a command, if it wrote one.
    pub(in crate::sim) fn on_request(
        &mut self,
        command: TrackedCommand,
        effects: &[protocol::Command],
    ) {
        let written = effects.iter().find_map(|effect| match effect {
            protocol::Command::Append { entry, .. } if command.is_done_by(entry) => Some(entry),
            _ => None,
        });
        let Some(entry) = written else { return };
        let id = entry.id();
        let moves = entry.changes().iter().find(|change| {
            matches!(&command.target, CommandTarget::Bundle(bundle) if *bundle == change.bundle)
                && change.next.as_ref().and_then(Record::destination).is_some()
        });
        if self.tickets.len() >= KEPT {
            self.tickets.pop_first();
        }
        let ticket = command.ticket;
        self.entries.insert(ticket, id);
        let written = Written {
            moves: moves.map(|change| change.bundle.clone()),
            is_accepted: false,
            is_shared: matches!(command.target, CommandTarget::Deleted(_)),
            failed: None,
            command,
        };
        self.tickets.insert(id, written);
    }

    /// Records whether a log entry was accepted, and fails if it was accepted after its command had
    /// been reported as failed.
    pub(in crate::sim) fn check_entry(
        &mut self,
        entry: &Entry,
        applied: &Applied,
    ) -> Result<(), Violation> {
        let id = entry.id();
        for earlier in self
            .rejected
            .iter()
            .filter(|earlier| earlier.session == id.session)
        {
            if let Some(written) = self.tickets.get_mut(earlier) {
                written.is_shared |= applied.outcome.is_ok() && written.command.is_done_by(entry);
            }
        }
        let Some(written) = self.tickets.get_mut(&id) else {
            return Ok(());
        };
        written.is_accepted |= applied.outcome.is_ok();
        // A request to cancel a split, which only the holder can carry out.
        written.is_shared |= matches!(applied.outcome, Err(Rejection::WrongAuthor { .. }));
        if !written.is_accepted && self.entries.contains_key(&written.command.ticket) {
            self.rejected.insert(id);
        }
        match &written.failed {
            Some((broker, answer)) if written.is_accepted => Err(Violation::WrongOutcome {
                ticket: written.command.ticket,
                broker: broker.clone(),
                answer,
                what: "then its entry was accepted",
            }),
            _ => Ok(()),
        }
    }

    /// Returns the bundle that the unanswered command `ticket` assigns or transfers, or `None` if
    /// no such command is tracked.
    pub(in crate::sim) fn moved_by(&self, ticket: Ticket) -> Option<&BundleId> {
        self.tickets.get(self.entries.get(&ticket)?)?.moves.as_ref()
    }

    /// Checks a command's answer against the log: success needs an accepted entry that does the
    /// command's work, and after a conflict or refusal its entry must not be accepted.
    pub(in crate::sim) fn on_answer(
        &mut self,
        broker: &BrokerId,
        ticket: Ticket,
        answer: &Answer,
    ) -> Result<(), Violation> {
        let id = self
            .entries
            .remove(&ticket)
            .inspect(|id| _ = self.rejected.remove(id));
        let Some(written) = id.and_then(|id| self.tickets.get_mut(&id)) else {
            return Ok(());
        };
        let what = match answer {
            Answer::Done { .. } => (!written.is_accepted && !written.is_shared)
                .then_some("no entry of it was accepted"),
            Answer::Conflict { .. } | Answer::Refused(_) => {
                written.failed = Some((broker.clone(), answer.outcome()));
                written.is_accepted.then_some("its entry was accepted")
            }
            _ => None,
        };
        what.map_or(Ok(()), |what| {
            Err(Violation::WrongOutcome {
                ticket,
                broker: broker.clone(),
                answer: answer.outcome(),
                what,
            })
        })
    }
}
