//! Answers to commands are true: a command that is done has its entry in the log, and the entry of
//! one that failed is never accepted, however late it arrives. An answer that leaves the outcome
//! open is always allowed.

use super::Violation;
use crate::ids::{BrokerId, BundleId, EntryId, Namespace};
use crate::protocol::{self, Answer, Ask, Event, Merge, Request, Ticket};
use crate::state::{Body, Change, Entry, Record, Rejection};
use crate::table::{Applied, Destination, Table};
use std::collections::{BTreeMap, BTreeSet};

/// The number of commands that are kept.
const KEPT: usize = 1 << 16;

/// The commands whose entries are known.
#[derive(Debug, Default)]
pub(in crate::sim) struct Outcomes {
    entries: BTreeMap<Ticket, EntryId>,
    tickets: BTreeMap<EntryId, Written>,
    /// The rejected entries whose commands have no answer yet. Their broker may send them again.
    rejected: BTreeSet<EntryId>,
}

/// The command that wrote an entry.
#[derive(Debug)]
struct Written {
    command: Command,
    /// The bundle to which the entry gives a new destination.
    moves: Option<BundleId>,
    /// Whether the entry is in the log and was accepted.
    counts: bool,
    /// Whether the command may be done although its entry was rejected: another command may have
    /// deleted the namespace, or a later entry of the session has done it.
    is_shared: bool,
    /// The broker that said that the command failed, and its answer.
    failed: Option<(BrokerId, &'static str)>,
}

/// A command that a broker is about to get.
#[derive(Debug)]
pub(in crate::sim) struct Command {
    ticket: Ticket,
    about: About,
}

#[derive(Debug)]
enum About {
    Bundle(BundleId),
    Created(Namespace),
    Deleted(Namespace),
}

impl Command {
    /// The command in an input; none if no single entry stands for it.
    pub(in crate::sim) fn of(input: &Event, table: &Table) -> Option<Self> {
        let Event::Ask {
            ticket, request, ..
        } = input
        else {
            return None;
        };
        let request = match request {
            Ask::Request(request) => request,
            Ask::Intervene { .. } => return None,
            Ask::Merge(Merge { bundle, .. }) | Ask::MoveAway { bundle, .. } => {
                let (ticket, about) = (*ticket, About::Bundle(bundle.clone()));
                return Some(Self { ticket, about });
            }
        };
        let about = match request {
            // It asks the leader, which appends the entry that counts.
            Request::Bundle { bundle, .. }
                if matches!(
                    table.destination(bundle),
                    Some(Destination::Unassigned { .. })
                ) =>
            {
                return None;
            }
            Request::Bundle { bundle, .. } => About::Bundle(bundle.clone()),
            Request::CreateNamespace { namespace, .. } => About::Created(namespace.clone()),
            Request::DeleteNamespace { namespace, .. } => About::Deleted(namespace.clone()),
            Request::Drain { .. } | Request::Owner { .. } | Request::Locate { .. } => return None,
        };
        let ticket = *ticket;
        Some(Self { ticket, about })
    }

    fn is_done_by(&self, entry: &Entry) -> bool {
        match (&self.about, &entry.body) {
            (About::Bundle(bundle), Body::Changes(changes)) => {
                // A command that finds its work done may only send a probe.
                let is_own = |change: &Change| {
                    let to = change.next.as_ref().and_then(Record::destination);
                    change.bundle == *bundle && to.map(Destination::of) != Some(Destination::Probe)
                };
                entry.epoch.is_none() && changes.iter().any(is_own)
            }
            (About::Created(name), Body::CreateNamespace { namespace, .. })
            | (About::Deleted(name), Body::DeleteNamespace { namespace, .. }) => name == namespace,
            _ => false,
        }
    }
}

impl Outcomes {
    /// Notes the entry that a broker wrote at once for a command, if it wrote one.
    pub(in crate::sim) fn asked(&mut self, command: Command, effects: &[protocol::Command]) {
        let written = effects.iter().find_map(|effect| match effect {
            protocol::Command::Append { entry, .. } if command.is_done_by(entry) => Some(entry),
            _ => None,
        });
        let Some(entry) = written else { return };
        let id = entry.id();
        let moves = entry.changes().iter().find(|change| {
            matches!(&command.about, About::Bundle(bundle) if *bundle == change.bundle)
                && change.next.as_ref().and_then(Record::destination).is_some()
        });
        if self.tickets.len() >= KEPT {
            self.tickets.pop_first();
        }
        let ticket = command.ticket;
        self.entries.insert(ticket, id);
        let written = Written {
            moves: moves.map(|change| change.bundle.clone()),
            counts: false,
            is_shared: matches!(command.about, About::Deleted(_)),
            failed: None,
            command,
        };
        self.tickets.insert(id, written);
    }

    /// Checks an entry of the history against the answer to its command.
    pub(in crate::sim) fn judged(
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
        written.counts |= applied.outcome.is_ok();
        // A request to cancel a split, which only the holder can carry out.
        written.is_shared |= matches!(applied.outcome, Err(Rejection::WrongAuthor { .. }));
        if !written.counts && self.entries.contains_key(&written.command.ticket) {
            self.rejected.insert(id);
        }
        match &written.failed {
            Some((broker, answer)) if written.counts => Err(Violation::WrongOutcome {
                ticket: written.command.ticket,
                broker: broker.clone(),
                answer,
                what: "then its entry was accepted",
            }),
            _ => Ok(()),
        }
    }

    /// The bundle that a command without an answer assigns or transfers.
    pub(in crate::sim) fn moved_by(&self, ticket: Ticket) -> Option<&BundleId> {
        self.tickets.get(self.entries.get(&ticket)?)?.moves.as_ref()
    }

    /// Checks the answer to a command.
    pub(in crate::sim) fn answered(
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
            Answer::Done { .. } => {
                (!written.counts && !written.is_shared).then_some("no entry of it was accepted")
            }
            Answer::Conflict { .. } | Answer::Refused(_) => {
                written.failed = Some((broker.clone(), answer.outcome()));
                written.counts.then_some("its entry was accepted")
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
