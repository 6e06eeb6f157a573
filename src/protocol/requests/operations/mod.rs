//! Commands in flight: shared by all who ask for the same, and followed until they are complete.

use crate::ids::{BrokerId, BundleId, IdMap, Namespace, Position, SessionToken};
use crate::protocol::appends::lane::OperationId;
use crate::protocol::io::Ticket;
use crate::protocol::io::answer::Answer;
use crate::protocol::io::output::Output;
use crate::protocol::io::touched::Touched;
use crate::protocol::ownership::bundles::Bundles;
use crate::protocol::requests::goal::{Goal, Progress, Subject};
use crate::protocol::requests::outgoing::OutgoingBundles;
use crate::protocol::requests::steering::state::Steering;
use crate::protocol::session::view::BrokerView;
use crate::state::{Offer, State};
use crate::table::{Destination, RowChange, Table};
use serving::{Finishing, Wait};
use smallvec::SmallVec;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use tickets::Tickets;

mod serving;
mod steered;
mod tickets;

/// The commands in flight.
#[derive(Debug, Default)]
pub(crate) struct Operations {
    count: u64,
    all: IdMap<OperationId, Operation>,
    by_bundle: IdMap<BundleId, SmallVec<[OperationId; 2]>>,
    /// The operations for each subject that is a namespace or a broker.
    by_subject: IdMap<Subject, SmallVec<[OperationId; 2]>>,
    by_ticket: IdMap<Ticket, OperationId>,
    /// The progress of each operation that drains a broker.
    drains: BTreeMap<OperationId, Drain>,
    /// The state of the operations that take several changes, such as a forced transfer, while they
    /// still have changes to append.
    steered: IdMap<OperationId, Steering>,
    /// For each bundle, the operations that wait until it is served.
    waits: IdMap<BundleId, SmallVec<[Wait; 1]>>,
    /// Bundles whose operations are to be checked.
    touched: Touched,
    /// The operations whose barrier is to be appended again.
    pub(super) refused_barriers: Vec<OperationId>,
}

/// The progress of a command that drains a broker.
#[derive(Debug, Default)]
pub(crate) struct Drain {
    /// Whether a member list has shown the broker as draining. From then on, it gets no new
    /// bundles.
    pub(crate) is_marked: bool,
    /// Whether the broker was already marked as draining when this command began. It may then have
    /// given bundles away long before the command.
    pub(crate) is_repeated: bool,
    /// How far the table had read when the drain began, or `None` until then. A later `undrain`
    /// supersedes the drain.
    pub(crate) since: Option<Position>,
    pub(crate) outgoing: OutgoingBundles,
}

/// What an operation waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Awaited {
    /// The operation waits for its own entry. For a bundle, that entry replaces this row version.
    Entry(Position),
    /// The operation waits for a [barrier](super::barrier). Its subject must then have this version,
    /// if there is one.
    Barrier(Option<Position>),
    /// The operation still appends the changes that [steer](super::steering) its bundle.
    Steps,
    /// The operation waits for its goal. Only now does the table show whether it is complete.
    Goal,
}

#[derive(Debug)]
struct Operation {
    subject: Subject,
    awaited: Awaited,
    tickets: Tickets,
    /// Those of `tickets` that belong to a [`place`](super::placing). Other commands can share the
    /// operation, and must still fail if its entry is rejected.
    places: Tickets,
    /// Whether the operation joined a change that was already in the log, and so does not know how
    /// long ago that change was made.
    joined_late: bool,
    /// Whether the operator has chosen not to wait for `release`.
    is_forced: bool,
    /// The bundles that the operation has moved before their `release` had ended.
    unreleased: BTreeSet<BundleId>,
    finishing: Option<Box<Finishing>>,
}

impl Operations {
    /// Schedules the operations of a bundle to be checked before the current step ends.
    pub(crate) fn touch(&mut self, bundle: &BundleId) {
        if self.by_bundle.contains_key(bundle) || self.waits.contains_key(bundle) {
            self.touched.push(bundle.clone());
        }
    }

    /// Schedules a check of an operation, if it is about a bundle.
    pub(crate) fn touch_operation(&mut self, id: OperationId) {
        let bundle = self.subject(id).and_then(Subject::bundle).cloned();
        self.touched.extend(bundle);
    }

    /// Schedules a check of the operations that a change of their bundle has completed or
    /// superseded.
    #[inline]
    pub(crate) fn on_change(
        &mut self,
        view: &BrokerView,
        change: &RowChange,
        offer: Option<&Offer>,
    ) {
        let bundle = &change.bundle;
        let Some(ids) = self.by_bundle.get(bundle) else {
            return;
        };
        let progress = |operation: &Operation| match &operation.subject {
            Subject::Bundle(_, goal) => {
                goal.progress(&view.table, bundle, change.after.as_ref(), offer)
            }
            _ => Progress::Pending,
        };
        if !self.steered.is_empty() {
            for id in ids {
                if let Some((steering, operation)) = self.steered.get_mut(id).zip(self.all.get(id))
                {
                    steering
                        .on_change(change, matches!(progress(operation), Progress::Complete(_)));
                }
            }
        }
        let needs_check = |operation: &Operation| {
            operation.awaited == Awaited::Goal && !matches!(progress(operation), Progress::Pending)
        };
        if ids
            .iter()
            .filter_map(|id| self.all.get(id))
            .any(needs_check)
        {
            self.touched.push(bundle.clone());
        }
    }

    /// Schedules a check of the operations of a bundle that depend on more than its row: those that
    /// wait until it is served, those that are steered, and those that a failed hook may end.
    #[inline]
    pub(crate) fn touch_waiting(&mut self, bundles: &Bundles, bundle: &BundleId) {
        let is_steered = !self.steered.is_empty() && !self.steered(bundle).is_empty();
        let has_failed = !bundles.backoffs.is_empty() && bundles.backoffs.contains_key(bundle);
        if is_steered || has_failed || self.waits.contains_key(bundle) {
            self.touched.push(bundle.clone());
        }
    }

    pub(crate) fn next_touched(&mut self) -> Option<BundleId> {
        self.touched.pop_first()
    }

    pub(crate) fn has_touched(&self) -> bool {
        !self.touched.is_empty()
    }

    pub(crate) fn has(&self, ticket: Ticket) -> bool {
        self.by_ticket.contains_key(&ticket)
    }

    pub(crate) fn bundle_of(&self, ticket: Ticket) -> Option<&BundleId> {
        self.subject(*self.by_ticket.get(&ticket)?)?.bundle()
    }

    /// Whether exactly one request waits, and it is about this bundle.
    pub(crate) fn waits_only_for(&self, bundle: &BundleId) -> bool {
        self.waiting() == 1
            && (self.by_bundle.contains_key(bundle) || self.waits.contains_key(bundle))
    }

    pub(crate) fn is_about(&self, bundle: &BundleId) -> bool {
        self.by_bundle.contains_key(bundle)
    }

    pub(crate) fn subject(&self, id: OperationId) -> Option<&Subject> {
        self.all.get(&id).map(|operation| &operation.subject)
    }

    /// Returns the number of requests that wait for an operation.
    pub(crate) fn waiting(&self) -> usize {
        self.by_ticket.len()
    }

    /// Returns the operation for this subject that another request can share.
    pub(crate) fn find(&self, subject: &Subject) -> Option<OperationId> {
        match subject {
            Subject::Bundle(bundle, goal) => self.find_for_bundle(bundle, goal),
            _ => {
                let mut ids = self.of_subject(subject).iter().copied();
                ids.find(|id| !self.awaits_barrier(*id))
            }
        }
    }

    /// Returns the operations for a subject that is a namespace or a broker, oldest first.
    pub(crate) fn of_subject(&self, subject: &Subject) -> &[OperationId] {
        self.by_subject.get(subject).map_or(&[], |ids| ids)
    }

    pub(crate) fn find_for_bundle(&self, bundle: &BundleId, goal: &Goal) -> Option<OperationId> {
        self.find_goal(bundle, |other| other == goal)
    }

    /// Returns the subject of the operation in flight whose goal is that a particular broker,
    /// whichever it is, owns the bundle.
    pub(crate) fn assignment_of(&self, bundle: &BundleId) -> Option<&Subject> {
        self.subject(self.find_goal(bundle, |goal| matches!(goal, Goal::OwnedBy(_)))?)
    }

    fn find_goal(
        &self,
        bundle: &BundleId,
        is_match: impl Fn(&Goal) -> bool,
    ) -> Option<OperationId> {
        let mut ids = self.by_bundle.get(bundle)?.iter();
        let found = ids.find(|id| {
            // An operation that is finishing has passed its goal, and the bundle may have changed
            // since.
            self.all.get(id).is_some_and(|operation| {
                operation.finishing.is_none()
                    && matches!(operation.awaited, Awaited::Entry(_) | Awaited::Goal)
                    && matches!(&operation.subject, Subject::Bundle(_, goal) if is_match(goal))
            })
        });
        found.copied()
    }

    pub(crate) fn awaited(&self, id: OperationId) -> Option<Awaited> {
        self.all.get(&id).map(|operation| operation.awaited)
    }

    pub(crate) fn awaits_barrier(&self, id: OperationId) -> bool {
        matches!(self.awaited(id), Some(Awaited::Barrier(_)))
    }

    /// Returns whether a conditional deletion has yet to append its entry.
    pub(crate) fn has_unsent_deletion(&self) -> bool {
        let mut ids = self.by_subject.values().flatten();
        ids.any(|id| self.is_unsent_deletion(*id))
    }

    pub(crate) fn is_unsent_deletion(&self, id: OperationId) -> bool {
        matches!(self.subject(id), Some(Subject::Deleted(_)))
            && matches!(self.awaited(id), Some(Awaited::Barrier(Some(_))))
    }

    /// Returns the operations that will share the one for `subject`, once they have passed their
    /// barrier.
    pub(crate) fn duplicates(&self, subject: &Subject) -> Vec<OperationId> {
        let ids = match subject.bundle() {
            Some(bundle) => self.by_bundle.get(bundle),
            None => self.by_subject.get(subject),
        };
        let is_duplicate = |id: &OperationId| {
            self.awaits_barrier(*id) && !self.is_steered(*id) && self.subject(*id) == Some(subject)
        };
        let ids = ids.into_iter().flatten().copied();
        ids.filter(is_duplicate).collect()
    }

    /// Adds an operation, and returns its ID.
    pub(crate) fn add(&mut self, subject: Subject, awaited: Awaited) -> OperationId {
        self.count += 1;
        let id = OperationId(self.count);
        if let Some(bundle) = subject.bundle() {
            self.by_bundle.entry(bundle.clone()).or_default().push(id);
        } else {
            self.by_subject.entry(subject.clone()).or_default().push(id);
        }
        if let Subject::Drained(..) = subject {
            self.drains.insert(id, Drain::default());
        }
        let operation = Operation {
            subject,
            awaited,
            tickets: Tickets::default(),
            places: Tickets::default(),
            joined_late: false,
            is_forced: false,
            unreleased: BTreeSet::new(),
            finishing: None,
        };
        self.all.insert(id, operation);
        id
    }

    pub(crate) fn set_awaited(&mut self, id: OperationId, awaited: Awaited) {
        if let Some(operation) = self.all.get_mut(&id) {
            operation.awaited = awaited;
        }
    }

    /// Records that an operation waits for a change that was in the log before it began.
    pub(crate) fn set_joined_late(&mut self, id: OperationId) {
        if let Some(operation) = self.all.get_mut(&id) {
            operation.joined_late = true;
        }
    }

    /// Ends the operation `id`, whose requests then wait for the operation `shared`.
    pub(crate) fn merge_into(&mut self, id: OperationId, shared: OperationId) {
        if let Some(operation) = self.remove(id) {
            operation
                .tickets
                .for_each(|ticket| self.join(shared, ticket));
        }
    }

    /// Adds the request with this ticket to those that are answered when the operation `id` ends.
    pub(crate) fn join(&mut self, id: OperationId, ticket: Ticket) {
        if let Some(operation) = self.all.get_mut(&id) {
            operation.tickets.insert(ticket);
            self.by_ticket.insert(ticket, id);
        }
    }

    /// Adds a `place` to the requests that wait for the operation `id`.
    pub(crate) fn join_as_place(&mut self, id: OperationId, ticket: Ticket) {
        self.join(id, ticket);
        if let Some(operation) = self.all.get_mut(&id) {
            operation.places.insert(ticket);
        }
    }

    /// Removes each `place` from the requests that wait for the operation `id`, without answering
    /// it. Returns their tickets.
    pub(crate) fn take_places(&mut self, id: OperationId) -> Vec<Ticket> {
        let mut places = Vec::new();
        if let Some(operation) = self.all.get(&id) {
            operation.places.for_each(|ticket| places.push(ticket));
        }
        for ticket in &places {
            self.leave(*ticket);
        }
        places
    }

    /// Removes a waiting request, and returns its subject. Its operation continues if it is a
    /// drain, or if it only follows a change that has been appended.
    pub(crate) fn leave(&mut self, ticket: Ticket) -> Option<Subject> {
        let id = self.by_ticket.remove(&ticket)?;
        let operation = self.all.get_mut(&id)?;
        operation.tickets.remove(ticket);
        operation.places.remove(ticket);
        let subject = operation.subject.clone();
        let continues = match subject {
            Subject::Drained(..) => true,
            Subject::Bundle(_, Goal::Served) => false,
            _ => matches!(operation.awaited, Awaited::Entry(_) | Awaited::Goal),
        };
        if !continues {
            self.remove(id);
        }
        Some(subject)
    }

    fn remove(&mut self, id: OperationId) -> Option<Operation> {
        let operation = self.all.remove(&id)?;
        if let Some(bundle) = operation.subject.bundle() {
            self.steered.remove(&id);
            self.by_bundle
                .shrink_after(|by_bundle| unlist(by_bundle.entry(bundle.clone()), id));
        } else {
            self.drains.remove(&id);
            let subject = operation.subject.clone();
            self.by_subject
                .shrink_after(|by_subject| unlist(by_subject.entry(subject), id));
        }
        operation
            .tickets
            .for_each(|ticket| _ = self.by_ticket.remove(&ticket));
        Some(operation)
    }

    /// Ends all operations. Returns the requests that wait, and the bundle of each.
    pub(crate) fn drain(&mut self) -> Vec<(Ticket, Option<BundleId>)> {
        let tickets: BTreeSet<Ticket> = self.by_ticket.keys().copied().collect();
        let waiting = tickets
            .into_iter()
            .filter_map(|ticket| Some((ticket, self.leave(ticket)?.bundle().cloned())));
        let waiting = waiting.collect();
        *self = Self {
            count: self.count,
            ..Self::default()
        };
        waiting
    }

    /// Returns the subjects of the operations whose entry has not been read yet, oldest first. Each
    /// comes with the version that its entry replaces.
    pub(crate) fn unconfirmed(&self) -> impl Iterator<Item = (&Subject, Position)> {
        let open = self.all.iter();
        let open = open.filter_map(|(id, operation)| match operation.awaited {
            Awaited::Entry(version) => Some((id, (&operation.subject, version))),
            _ => None,
        });
        BTreeMap::from_iter(open).into_values()
    }

    pub(crate) fn has_drains(&self) -> bool {
        !self.drains.is_empty()
    }

    pub(crate) fn drain_mut(&mut self, id: OperationId) -> Option<&mut Drain> {
        self.drains.get_mut(&id)
    }

    /// Returns the drains in progress, each with its broker and session. Omits those that have
    /// emptied their broker, and only wait for other brokers to serve the bundles.
    pub(crate) fn drains(
        &self,
    ) -> impl Iterator<Item = (OperationId, BrokerId, SessionToken)> + use<'_> {
        let drains = self.drains.keys();
        drains.filter_map(|id| match self.all.get(id)? {
            Operation {
                subject: Subject::Drained(broker, session),
                finishing: None,
                ..
            } => Some((*id, broker.clone(), *session)),
            _ => None,
        })
    }

    /// Returns the drains that have begun, and whose session has not been seen as draining yet. Each
    /// comes with that session.
    pub(crate) fn unmarked_drains(&self) -> impl Iterator<Item = (&Drain, SessionToken)> {
        let drains = self.drains();
        let drains = drains.filter_map(|(id, _, session)| Some((self.drains.get(&id)?, session)));
        drains.filter(|(drain, _)| drain.since.is_some() && !drain.is_marked)
    }

    /// Answers the operations of a bundle that are complete.
    pub(crate) fn check_bundle(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        bundle: &BundleId,
    ) {
        let Some(ids) = self.by_bundle.get(bundle).cloned() else {
            return;
        };
        for id in ids {
            self.check(view, output, id);
        }
    }

    /// Answers an operation on a bundle, or a deletion, if the table shows that it is complete or
    /// superseded.
    pub(crate) fn check(&mut self, view: &BrokerView, output: &mut Output, id: OperationId) {
        let Some(operation) = self.all.get(&id) else {
            return;
        };
        let (bundle, goal) = match &operation.subject {
            _ if operation.awaited != Awaited::Goal || operation.finishing.is_some() => return,
            Subject::Bundle(bundle, goal) => (bundle, goal),
            // The operation has seen the deletion in progress, so a live namespace is a new one.
            Subject::Deleted(namespace) if !view.table.is_being_deleted(namespace) => {
                return self.finish_done(output, id, view.table.next().previous());
            }
            _ => return,
        };
        let row = view.table.get(bundle);
        let offer = view.table.offer_for(bundle, row);
        match goal.progress(&view.table, bundle, row, offer) {
            Progress::Pending => {}
            Progress::Complete(position) => {
                // If the row is gone, the last entry read has completed it.
                let read = view.table.next().previous();
                let position = if position == Position::ZERO {
                    read
                } else {
                    position
                };
                let owned = row.filter(|row| row.record.state() == State::Owned);
                let fence = owned.map(|row| row.fence);
                // The answer to a probe would conflict with the caller's next command.
                let offered = offer
                    .and_then(Offer::destination)
                    .map(Destination::from_name);
                let is_probed = offered.is_some_and(Destination::is_probe);
                let opened = match goal {
                    Goal::OwnedBy(owner)
                        if operation.joined_late
                            || view.is_opening(bundle)
                            || *owner == view.me && view.confirms_first()
                            || is_probed =>
                    {
                        vec![bundle.clone()]
                    }
                    Goal::Served => vec![bundle.clone()],
                    Goal::Split(cuts) => bundle.children(cuts).collect(),
                    Goal::Merged(right) => Vec::from_iter(bundle.merged_with(right)),
                    _ => Vec::new(),
                };
                self.finish_when_served(output, id, Answer::Done { position, fence }, opened);
            }
            Progress::Superseded => {
                let row = row.cloned();
                self.finish(output, id, &Answer::Superseded { row });
            }
        }
    }

    /// Records that an owner gives a bundle up before its `release` has ended. The commands that
    /// have asked for that release will say so in their answers.
    pub(crate) fn on_unreleased(&mut self, view: &BrokerView, bundle: &BundleId, owner: &BrokerId) {
        let of_bundle = self.by_bundle.get(bundle).into_iter().flatten();
        // A merge is listed under its left part only, but by now it waits for the merged bundle.
        let successor = view
            .table
            .at_key(bundle.namespace(), bundle.range().lower());
        let waits = successor.and_then(|(successor, _)| self.waits.get(successor));
        let waiting = waits.into_iter().flatten().map(|wait| &wait.operation);
        for id in of_bundle.chain(waiting).chain(self.drains.keys()) {
            let Some(operation) = self.all.get_mut(id) else {
                continue;
            };
            let has_asked = match &operation.subject {
                Subject::Bundle(_, Goal::Served | Goal::SplitCancelled(_)) => false,
                Subject::Bundle(left, Goal::Merged(right)) => left == bundle || right == bundle,
                Subject::Bundle(changed, _) => changed == bundle,
                Subject::Drained(broker, _) => broker == owner,
                _ => false,
            };
            if has_asked && !operation.is_forced {
                operation.unreleased.insert(bundle.clone());
            }
        }
    }

    /// Completes the command that deletes a namespace, now that the namespace is gone.
    pub(crate) fn on_namespace_ended(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        namespace: Namespace,
    ) {
        let ids = self.by_subject.get(&Subject::Deleted(namespace));
        for id in ids.cloned().into_iter().flatten() {
            self.check(view, output, id);
        }
    }

    /// Handles a jump from the table `before` to a snapshot. It may have skipped the end of a
    /// deletion, or the effect of a steered operation.
    pub(crate) fn on_jump(&mut self, view: &BrokerView, output: &mut Output, before: &Table) {
        for id in BTreeSet::from_iter(self.by_subject.values().flatten().copied()) {
            self.check(view, output, id);
        }
        for steering in self.steered.values_mut() {
            steering.on_jump(before, &view.table);
        }
        self.touch_steered();
    }

    /// Completes an operation successfully, without a fencing token.
    pub(crate) fn finish_done(&mut self, output: &mut Output, id: OperationId, position: Position) {
        let fence = None;
        self.finish(output, id, &Answer::Done { position, fence });
    }

    /// Ends an operation, and answers all requests that wait for it.
    pub(crate) fn finish(&mut self, output: &mut Output, id: OperationId, answer: &Answer) {
        let Some(operation) = self.remove(id) else {
            return;
        };
        let answer = match answer {
            &Answer::Done { position, fence } if !operation.unreleased.is_empty() => {
                &Answer::ReleaseTimedOut {
                    position,
                    fence,
                    bundles: operation.unreleased.iter().cloned().collect(),
                }
            }
            _ => answer,
        };
        operation
            .tickets
            .for_each(|ticket| output.answer_command(ticket, answer.clone()));
    }
}

/// Removes an operation from its list in an index, and the list if it is then empty.
fn unlist<Key>(entry: Entry<'_, Key, SmallVec<[OperationId; 2]>>, id: OperationId) {
    if let Entry::Occupied(mut ids) = entry {
        ids.get_mut().retain(|other| *other != id);
        if ids.get().is_empty() {
            ids.remove();
        }
    }
}
