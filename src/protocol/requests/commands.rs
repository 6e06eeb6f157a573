//! Commands: each is checked first, then its entry or a [barrier](super::barrier) is appended, and an
//! operation follows it.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Holder, Position, SessionToken};
use crate::protocol::appends::lane::OperationId;
use crate::protocol::appends::lane::Purpose;
use crate::protocol::destinations::Rank;
use crate::protocol::io::answer::Refused;
use crate::protocol::io::ask::Ask;
use crate::protocol::io::{Action, Merge, Request, Ticket};
use crate::protocol::ownership::{assigning, releasing};
use crate::protocol::requests::Requests;
use crate::protocol::requests::drain;
use crate::protocol::requests::goal::{Goal, Subject};
use crate::protocol::requests::operations::Awaited;
use crate::protocol::requests::steering::state::{Reach, Steering};
use crate::state::{Body, Change, OFFERS_SINCE, Offer, Record, Row, View, merge_changes};
use crate::table::Destination;

/// The way to carry out a command that has been validated.
enum Plan {
    /// Append this record, and then wait until the row reaches the goal.
    Append(Record, Goal),
    /// The change is already in flight, so only wait until the row reaches the goal.
    Follow(Goal),
    /// The command cannot append its change yet. [Steer](super::steering) the bundle towards the
    /// goal when its row allows that.
    Steer(Goal),
}

impl<'a> Requests<'a> {
    /// Begins a command, or joins the same one that is in flight.
    pub(crate) fn begin_command(
        &mut self,
        ticket: Ticket,
        request: Ask,
        deadline: Tick,
    ) -> Result<(), Refused> {
        if let Ask::Place(bundle) = &request
            && let Some(answer) = self.already_placed(bundle)
        {
            self.output.answer_command(ticket, answer);
            return Ok(());
        }
        self.check_accepts_commands()?;
        let id = match request {
            Ask::Request(request) => self.begin_request(request)?,
            Ask::Place(bundle) => return self.place(ticket, &bundle),
            // The machine handles it.
            Ask::ReportTask { .. } => None,
            Ask::Merge(merge) => Some(self.merge(&merge)?),
            Ask::MoveAway { bundle, expected } => {
                self.row(&bundle, expected)?;
                let destination = self.destinations.choose_other(self.view, &bundle);
                let destination = destination.ok_or(Refused::NoDestination)?;
                Some(self.change_bundle(&bundle, expected, Action::Transfer { destination })?)
            }
            Ask::Intervene {
                bundle,
                expected,
                intervention,
            } => Some(self.intervene(&bundle, expected, intervention)?),
        };
        if let Some(id) = id {
            self.operations.join(id, ticket);
            self.watch_deadline(id, deadline);
            self.operations.check(self.view, self.output, id);
            drain::check_all(self.operations, self.view, self.output);
        }
        Ok(())
    }

    /// Refuses new commands while this broker is closing or not ready.
    pub(super) fn check_accepts_commands(&self) -> Result<(), Refused> {
        if self.view.leaving.is_closing() {
            return Err(Refused::Leaving);
        }
        if !self.view.is_ready() {
            return Err(Refused::NotReady);
        }
        Ok(())
    }

    /// Tracks the moves that the operation `id` causes, so that they start in time for its
    /// `deadline`. Does nothing unless the operation gives a bundle an owner, unloads it, or drains
    /// a broker.
    fn watch_deadline(&mut self, id: OperationId, deadline: Tick) {
        match self.operations.subject(id) {
            Some(Subject::Bundle(bundle, Goal::OwnedBy(_) | Goal::Unloaded)) => {
                self.deadlines
                    .add_command(self.view, self.output, bundle, deadline);
            }
            Some(Subject::Drained(broker, _)) => {
                self.deadlines
                    .add_departure(self.view, self.output, broker, deadline);
            }
            _ => {}
        }
    }

    fn begin_request(&mut self, request: Request) -> Result<Option<OperationId>, Refused> {
        let id = match request {
            Request::CreateNamespace {
                namespace,
                cuts,
                expected,
            } => {
                self.check_namespace(&namespace, expected)?;
                self.create(namespace, cuts)
            }
            Request::DeleteNamespace {
                namespace,
                expected,
            } => {
                self.check_namespace(&namespace, expected)?;
                self.delete(namespace, expected)?
            }
            Request::Drain { broker, expected } => self.drain(broker, expected)?,
            Request::Bundle {
                bundle,
                expected,
                action,
            } => self.change_bundle(&bundle, expected, action)?,
            // Lookups do not come here.
            Request::Owner { .. } | Request::Locate { .. } => return Ok(None),
        };
        Ok(Some(id))
    }

    fn drain(
        &mut self,
        broker: BrokerId,
        expected: Option<SessionToken>,
    ) -> Result<OperationId, Refused> {
        let view = self.view;
        let session = drain::validate(self.destinations, view, &broker, expected)?;
        let drained = Holder::new(broker.clone(), session);
        let subject = Subject::Drained(broker, session);
        // A broker knows what it holds itself, and when its drain ends, so the drain of a deploy needs
        // no barrier. A shutdown repeats that drain, and must not fall behind a slow log.
        let is_own = view.holder() == Some(&drained);
        if is_own && let Some(&running) = self.operations.of_subject(&subject).first() {
            return Ok(running);
        }
        // An old table cannot show that an earlier drain has ended.
        let is_repeated = drain::is_marked(view, session);
        let id = self.follow(subject, None, !is_own || is_repeated);
        if !is_repeated {
            self.begin_drain(id, &drained);
        }
        Ok(id)
    }

    pub(super) fn begin_drain(&mut self, id: OperationId, drained: &Holder) {
        drain::begin(self.operations, self.view, id, drained);
        drain::mark_members(self.operations, self.view, self.appends, self.output);
    }

    /// The row of a bundle, if it has the version that the client saw.
    pub(super) fn row(
        &self,
        bundle: &BundleId,
        expected: Option<Position>,
    ) -> Result<&'a Row, Refused> {
        let Some(row) = self.view.table.get(bundle) else {
            return Err(Refused::Absent {
                bundle: bundle.clone(),
                covering: self.view.table.covering(bundle),
            });
        };
        if let Some(expected) = expected.filter(|expected| *expected != row.version) {
            return Err(Refused::StaleVersion {
                bundle: bundle.clone(),
                expected,
                found: row.version,
            });
        }
        Ok(row)
    }

    /// Validates a merge of two adjacent bundles, and appends the offer that asks their owner to
    /// carry it out.
    fn merge(&mut self, merge: &Merge) -> Result<OperationId, Refused> {
        check_resizable(&merge.bundle)?;
        if !self.view.has_offers() {
            return Err(Refused::OlderRules {
                needed: OFFERS_SINCE,
            });
        }
        let mut parts = [
            (&merge.bundle, self.row(&merge.bundle, merge.expected)?),
            (&merge.neighbour, self.row(&merge.neighbour, None)?),
        ];
        parts.sort_unstable_by_key(|(bundle, _)| *bundle);
        let [left, right] = parts.map(|(bundle, _)| bundle.clone());
        if left.merged_with(&right).is_none() {
            return Err(Refused::NotNeighbours { left, right });
        }
        let [owner, other] = parts.map(|(bundle, row)| match &row.record {
            Record::Owned { owner } => Ok(owner),
            record => Err(Refused::WrongState {
                bundle: bundle.clone(),
                state: record.state(),
            }),
        });
        let owner = owner?;
        if owner != other? {
            return Err(Refused::OwnersDiffer { left, right });
        }
        let goal = Goal::Merged(right.clone());
        let is_offered = self.view.table.offer(&left) == Some(&Offer::Merge { right });
        let expected = merge.expected.filter(|_| merge.bundle == left);
        let subject = Subject::Bundle(left, goal);
        if is_offered || self.operations.find(&subject).is_some() {
            return Ok(self.follow(subject, expected, true));
        }
        let destination = owner.broker.clone();
        let changes = merge_changes(parts, &Record::Assigning { destination });
        Ok(self.append(subject, Body::Changes(changes)))
    }

    pub(super) fn change_bundle(
        &mut self,
        bundle: &BundleId,
        expected: Option<Position>,
        action: Action,
    ) -> Result<OperationId, Refused> {
        let row = self.row(bundle, expected)?;
        let is_placement = matches!(action, Action::Assign { destination: None });
        // Like a lookup, an unconditional placement may rely on an old table.
        let needs_barrier = !is_placement || expected.is_some();
        // Two placements might choose two brokers: the first choice counts for all requests.
        if is_placement
            && row.record == Record::Free
            && let Some(subject) = self.operations.assignment_of(bundle)
        {
            return Ok(self.follow(subject.clone(), expected, needs_barrier));
        }
        let (goal, next) = match self.plan(bundle, row, action)? {
            Plan::Append(next, goal) => (goal, Some(next)),
            Plan::Follow(goal) => (goal, None),
            Plan::Steer(goal) => {
                let mut steering = Steering::new(&goal, Reach::Idle, self.view.now, expected);
                steering.is_current = !needs_barrier;
                return Ok(self.begin_steering(bundle.clone(), goal, steering));
            }
        };
        let subject = Subject::Bundle(bundle.clone(), goal);
        if next.is_none() || self.operations.find(&subject).is_some() {
            return Ok(self.follow(subject, expected, needs_barrier));
        }
        let change = Change {
            bundle: bundle.clone(),
            expected: row.version,
            next,
        };
        let id = self.operations.add(subject, Awaited::Entry(row.version));
        // Commands for one bundle are sent in order, and the log decides between them.
        if let Some(earlier) = self.bundles.take_queued_command(bundle) {
            self.appends
                .append_change(earlier.change, Purpose::Operation(earlier.id));
        }
        if let Some(Record::Releasing { .. }) = change.next {
            self.bundles.queue_command(id, change);
        } else {
            self.appends.append_change(change, Purpose::Operation(id));
        }
        Ok(id)
    }

    /// Appends the entry of a new operation.
    pub(super) fn append(&mut self, subject: Subject, body: Body) -> OperationId {
        let id = self.operations.add(subject, Awaited::Entry(Position::ZERO));
        let purpose = Purpose::Operation(id);
        self.appends.append(body, None, purpose);
        id
    }

    /// Validates a command against the bundle's row. Returns the record to append, or only the goal
    /// to wait for if the same change is already in flight.
    fn plan(&mut self, bundle: &BundleId, row: &Row, action: Action) -> Result<Plan, Refused> {
        let wrong_state = || Refused::WrongState {
            bundle: bundle.clone(),
            state: row.record.state(),
        };
        match (action, &row.record) {
            (Action::Assign { destination }, _) => {
                (self.plan_assignment(bundle, row, destination)?).ok_or_else(wrong_state)
            }
            (Action::Transfer { destination }, Record::Owned { .. }) => {
                self.plan_transfer(bundle, row, destination)
            }
            (Action::Transfer { destination }, Record::Splitting { source, .. }) => {
                let owner = source.clone().filter(|owner| owner.broker == destination);
                let owner = owner
                    .filter(|_| self.view.has_offers())
                    .ok_or_else(wrong_state)?;
                let goal = Goal::SplitCancelled(destination);
                Ok(Plan::Append(Record::Owned { owner }, goal))
            }
            (
                Action::Transfer {
                    destination: wanted,
                },
                record,
            ) if record.destination() == Some(&wanted) => Ok(Plan::Follow(Goal::OwnedBy(wanted))),
            (Action::Unload, Record::Owned { .. }) => {
                Ok(Plan::Append(releasing(row, None), Goal::Unloaded))
            }
            (
                Action::Unload,
                Record::Releasing {
                    destination: None, ..
                },
            ) => Ok(Plan::Follow(Goal::Unloaded)),
            (Action::Split { cuts }, Record::Owned { owner }) => {
                check_resizable(bundle)?;
                if !cuts.divide(bundle.range()) {
                    return Err(Refused::NotAPartition {
                        bundle: bundle.clone(),
                    });
                }
                let next = Record::Splitting {
                    source: Some(owner.clone()),
                    cuts: cuts.clone(),
                };
                Ok(Plan::Append(next, Goal::Split(cuts)))
            }
            (Action::Split { cuts }, Record::Splitting { cuts: chosen, .. }) if cuts == *chosen => {
                Ok(Plan::Follow(Goal::Split(cuts)))
            }
            _ => Err(wrong_state()),
        }
    }

    /// Plans an assignment, or returns `None` if the bundle's state does not allow one. An
    /// assignment that has already happened succeeds, because a wanted bundle is assigned without a
    /// request after a restart.
    fn plan_assignment(
        &mut self,
        bundle: &BundleId,
        row: &Row,
        named: Option<BrokerId>,
    ) -> Result<Option<Plan>, Refused> {
        let view = self.view;
        let next = row.record.destination().map(Destination::from_name);
        Ok(Some(match (&row.record, next, named) {
            (Record::Free, _, named) => {
                let destination = match named {
                    Some(named) => self.destinations.check(view, bundle, named)?,
                    None => (self
                        .destinations
                        .choose(view, bundle, None, Rank::CannotAcquire))
                    .ok_or(Refused::NoDestination)?,
                };
                let goal = Goal::OwnedBy(destination.clone());
                Plan::Append(Record::Assigning { destination }, goal)
            }
            (_, Some(Destination::Suspended), _) => {
                let bundle = bundle.clone();
                return Err(Refused::Suspended { bundle });
            }
            (Record::Assigning { .. }, Some(Destination::Broker(next)), named)
                if named.as_ref().is_none_or(|named| named == next) =>
            {
                Plan::Follow(Goal::OwnedBy(next.clone()))
            }
            (Record::Assigning { .. }, Some(Destination::Unassigned { .. }), Some(named)) => {
                Plan::Steer(Goal::OwnedBy(self.destinations.check(view, bundle, named)?))
            }
            (Record::Owned { owner }, _, Some(named)) if owner.broker == named => {
                Plan::Steer(Goal::OwnedBy(named))
            }
            (Record::Deleted, ..) | (.., Some(_)) => return Ok(None),
            (.., None) => Plan::Steer(Goal::Served),
        }))
    }

    /// Plans the transfer of an owned bundle.
    fn plan_transfer(
        &self,
        bundle: &BundleId,
        row: &Row,
        destination: BrokerId,
    ) -> Result<Plan, Refused> {
        let offer = self.view.table.offer(bundle);
        let goal = Goal::OwnedBy(destination.clone());
        if row
            .record
            .holder()
            .is_some_and(|owner| owner.broker == destination)
        {
            return match self.view.table.destination(bundle) {
                // A withdrawal by the destination would read as a failure of its `prepare`.
                Some(Destination::Broker(next)) if *next == self.view.me => Ok(Plan::Append(
                    assigning(Some(Destination::Probe.name())),
                    goal,
                )),
                Some(Destination::Broker(_)) => Ok(Plan::Append(row.record.clone(), goal)),
                _ if self.view.table.merge_partner(bundle).is_some() => {
                    Ok(Plan::Append(row.record.clone(), goal))
                }
                // Only the owner may withdraw a probe.
                _ => Err(Refused::OwnerAlready {
                    broker: destination,
                }),
            };
        }
        if offer.and_then(Offer::destination) == Some(&destination) {
            return Ok(Plan::Follow(goal));
        }
        let destination = self.destinations.check(self.view, bundle, destination)?;
        let next = if self.view.has_offers() {
            Record::Assigning { destination }
        } else {
            releasing(row, Some(destination))
        };
        Ok(Plan::Append(next, goal))
    }

    /// Retries the assignment of a free bundle after its request has failed: to `destination` if
    /// possible, and otherwise to the broker that placement chooses.
    pub(crate) fn assign_again(
        &mut self,
        bundle: &BundleId,
        destination: Option<BrokerId>,
    ) -> Result<(), Refused> {
        let assigned = self.change_bundle(bundle, None, Action::Assign { destination });
        assigned
            .map(drop)
            .or_else(|_| self.assign_on_demand(bundle))
    }

    /// Assigns a free bundle for a lookup, unless that is pending; placement chooses the broker.
    pub(crate) fn assign_on_demand(&mut self, bundle: &BundleId) -> Result<(), Refused> {
        let action = Action::Assign { destination: None };
        self.change_bundle(bundle, None, action).map(|_| ())
    }
}

fn check_resizable(bundle: &BundleId) -> Result<(), Refused> {
    let namespace = bundle.namespace().clone();
    if namespace.is_fixed() {
        return Err(Refused::FixedPartitions { namespace });
    }
    Ok(())
}
