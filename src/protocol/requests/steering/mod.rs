//! Commands that work in any state of their bundle. Such a command *steers* the bundle: it appends
//! one change after another, until the ordinary protocol can finish the work.
//!
//! A release, an assignment or a split can be ended only by the broker that is responsible for it.
//! A command on another broker appends that change anyway. The entry is rejected, but the
//! responsible broker reads it as a request, and appends the change itself. So a live owner always
//! stops serving before its bundle moves. If no broker is running, none could act on a request, so
//! `suspend` and a forced unload leave a [`StopOrder`] in the table instead.
//!
//! A command takes its first step at once, so that a broker's commands keep their order. If its table
//! calls for none, it waits for a [barrier](super::barrier). [`state`] decides whether it may still
//! write.
//!
//! A notice changes no version, which leaves two limits:
//!
//! - Only the log keeps a notice that is sent again from counting twice, and only until it has trimmed
//!   the first copy. If the answer is lost, and the caller reads nothing until that trim, its notice can
//!   undo a later one (chaos seed 20517). Never sending a notice again would fail the command at every
//!   lost answer instead.
//! - A process that has lost its session during `acquire` can join again, and confirm the assignment
//!   before it has read the order. That confirmation ends the order.

pub(super) mod state;

use crate::ids::{BrokerId, BundleId, Position};
use crate::protocol::appends::Resolution;
use crate::protocol::appends::lane::OperationId;
use crate::protocol::destinations::Rank;
use crate::protocol::io::answer::{Answer, Refused};
use crate::protocol::io::ask::Intervention;
use crate::protocol::io::timers::Timer;
use crate::protocol::ownership::{assigning, releasing};
use crate::protocol::requests::Requests;
use crate::protocol::requests::goal::{Goal, Subject};
use crate::protocol::requests::operations::Awaited;
use crate::state::{Change, OFFERS_SINCE, Record, Row, State, StopOrder};
use crate::table::{Destination, Notice, is_notice, is_stopped};
use state::{Reach, Steering};

/// The next action of a command that moves its bundle towards a goal one change at a time.
enum Step {
    Append(Record),
    Notify(Notice),
    Wait,
    /// No broker is running, so the command ends by leaving an order in the table to unload or
    /// suspend the bundle.
    Ordered,
    /// The row is already heading for the goal, so the command only has to wait for it.
    Follow,
    Superseded,
}

impl Step {
    /// Returns what `author` must append for this step, if anything.
    fn to_change(&self, bundle: &BundleId, row: &Row, author: &BrokerId) -> Option<Change> {
        match self {
            Self::Append(next) => Some(Change {
                bundle: bundle.clone(),
                expected: row.version,
                next: Some(next.clone()),
            }),
            Self::Notify(notice) => Some(notice.to_change(bundle, author, row.version)),
            _ => None,
        }
    }
}

impl Requests<'_> {
    /// Begins an operator's intervention.
    pub(super) fn intervene(
        &mut self,
        bundle: &BundleId,
        expected: Option<Position>,
        intervention: Intervention,
    ) -> Result<OperationId, Refused> {
        let view = self.view;
        let row = self.row(bundle, expected)?;
        let bundle = bundle.clone();
        let state = row.record.state();
        if state == State::Deleted {
            return Err(Refused::WrongState { bundle, state });
        }
        if state == State::Splitting && !view.has_offers() {
            let needed = OFFERS_SINCE;
            return Err(Refused::OlderRules { needed });
        }
        let (goal, reach) = match intervention {
            Intervention::Transfer(broker) => {
                let broker = self.destinations.check(view, &bundle, broker)?;
                (Goal::OwnedBy(broker), Reach::Forced)
            }
            Intervention::Unload => (Goal::Unloaded, Reach::Forced),
            Intervention::Suspend => (Goal::Suspended, Reach::AfterRelease),
            Intervention::Resume => (Goal::Served, Reach::AfterRelease),
        };
        let steering = Steering::new(&goal, reach, view.now, expected);
        Ok(self.begin_steering(bundle, goal, steering))
    }

    pub(super) fn begin_steering(
        &mut self,
        bundle: BundleId,
        goal: Goal,
        steering: Steering,
    ) -> OperationId {
        let subject = Subject::Bundle(bundle, goal);
        let id = self.operations.add(subject, Awaited::Steps);
        self.operations.begin_steering(id, steering);
        self.operations.touch_operation(id);
        id
    }

    /// Takes the next step of each command for this bundle that needs several changes, such as a
    /// forced transfer or a suspension.
    pub(crate) fn steer(&mut self, bundle: &BundleId) {
        let view = self.view;
        for (id, goal, steering) in self.operations.steered(bundle) {
            let row = view.table.get(bundle);
            let step = row.map_or(Step::Superseded, |row| {
                self.next_step(bundle, row, &goal, &steering)
            });
            let writes = matches!(step, Step::Append(_) | Step::Notify(_));
            if steering.awaits_outcome(row, writes) {
                continue;
            }
            if let Some(answer) = steering.failure(bundle, row, writes) {
                self.operations.finish(self.output, id, &answer);
                continue;
            }
            let change = row.and_then(|row| Some((row, step.to_change(bundle, row, &view.me)?)));
            if change.is_some_and(|(row, change)| self.take_step(id, row, change)) {
                continue;
            }
            match step {
                _ if !steering.is_current => {
                    // `take_step` may have cut a `release` short, which meets the condition.
                    let steering = self.operations.steering_mut(id);
                    let condition = steering.and_then(|steering| steering.condition());
                    self.await_barrier(id, condition);
                }
                Step::Ordered => {
                    let position = view.table.next().previous();
                    self.operations.finish_done(self.output, id, position);
                }
                Step::Append(_) | Step::Notify(_) | Step::Wait => {}
                Step::Follow => self.operations.end_steering(id),
                Step::Superseded => {
                    let row = row.cloned();
                    self.operations
                        .finish(self.output, id, &Answer::Superseded { row });
                }
            }
        }
    }

    /// Appends a change or notice of a steered command, if that is possible now, and returns whether
    /// it did. If the change would end a `release` that runs on this broker, this stops waiting for
    /// that `release` instead.
    fn take_step(&mut self, id: OperationId, row: &Row, change: Change) -> bool {
        let view = self.view;
        // A request is repeated at intervals, because the responsible broker may miss it.
        let steering = self.operations.steering_mut(id);
        let Some(steering) =
            steering.filter(|it| !it.has_just_sent(&change, view.now, view.config.retry_interval))
        else {
            return false;
        };
        let ends_own_release = row.record.state() == State::Releasing
            && row.record.holder() == view.holder()
            && !is_notice(&change);
        // The bundle is then given up as after a timeout, which other commands report.
        if ends_own_release
            && (self.bundles.runs.is_unreported(&change.bundle)
                || self.bundles.cut_release_short(view, &change.bundle))
        {
            steering.on_release_cut(row, change);
            return false;
        }
        let is_appended = self.appends.append_steering(id, row, change.clone());
        if is_appended {
            steering.on_sent(row, change, view.now);
        }
        is_appended
    }

    /// Handles the outcome of a steered command's change or notice.
    pub(crate) fn on_step(&mut self, id: OperationId, bundle: &BundleId, resolution: &Resolution) {
        let Some(steering) = self.operations.steering_mut(id) else {
            return;
        };
        steering.on_resolved(self.view.table.get(bundle), resolution);
        self.operations.touch(bundle);
        if matches!(resolution, Resolution::Skipped { .. }) {
            let again = self.view.now.after(self.view.config.retry_interval);
            self.output.set(again, Timer::Reconcile(bundle.clone()));
        }
    }

    fn next_step(
        &mut self,
        bundle: &BundleId,
        row: &Row,
        goal: &Goal,
        steering: &Steering,
    ) -> Step {
        if let Some(step) = self.stop_order_step(bundle, row, goal, steering) {
            return step;
        }
        let view = self.view;
        let target = match goal {
            Goal::OwnedBy(broker) => Some(broker.clone()),
            Goal::Suspended => Some(Destination::Suspended.name()),
            Goal::Served => return self.step_to_serve(bundle, row, steering.reach),
            _ => None,
        };
        let arrival = assigning(target.clone());
        match &row.record {
            record if *record == arrival => Step::Follow,
            // Only `resume` and a transfer end a suspension.
            Record::Assigning { destination }
                if target.is_none()
                    && Destination::from_name(destination) == Destination::Suspended =>
            {
                Step::Follow
            }
            Record::Owned { owner } if Some(&owner.broker) == target.as_ref() => {
                let is_offered = view
                    .table
                    .destination(bundle)
                    .is_some_and(|to| !to.is_probe())
                    || view.table.merge_partner(bundle).is_some();
                if is_offered && steering.reach == Reach::Forced {
                    Step::Append(row.record.clone())
                } else {
                    Step::Follow
                }
            }
            Record::Deleted => Step::Superseded,
            _ if target.is_some() && !view.is_live(bundle.namespace()) => Step::Superseded,
            Record::Free => Step::Append(arrival),
            _ if steering.reach == Reach::Idle => match view.table.destination(bundle) {
                Some(Destination::Unassigned { .. }) if row.record.holder().is_none() => {
                    Step::Append(arrival)
                }
                _ => Step::Superseded,
            },
            Record::Assigning { destination }
                if *destination == view.me && !self.bundles.may_reassign(bundle, &arrival) =>
            {
                Step::Wait
            }
            Record::Assigning { .. } => Step::Append(arrival),
            Record::Owned { .. } => Step::Append(releasing(row, target)),
            Record::Splitting { source, .. } => {
                let owner = source.clone();
                owner.map_or(Step::Wait, |owner| Step::Append(Record::Owned { owner }))
            }
            Record::Releasing { .. } if steering.reach != Reach::Forced => Step::Wait,
            // A healthy `release` gets some time to flush.
            Record::Releasing { destination, .. } => {
                let due = steering.since.after(view.config.close_reserve);
                if view.now >= due {
                    return Step::Append(assigning(destination.clone()));
                }
                self.output.set(due, Timer::Reconcile(bundle.clone()));
                Step::Wait
            }
        }
    }

    /// Returns the step that writes, awaits or withdraws an order to unload or suspend the bundle,
    /// if the command needs one. Such orders are for the next broker, when none is running.
    fn stop_order_step(
        &self,
        bundle: &BundleId,
        row: &Row,
        goal: &Goal,
        steering: &Steering,
    ) -> Option<Step> {
        let view = self.view;
        let standing = view.stop_order(bundle);
        // A later command has undone this one's notice, and a second notice would undo that command.
        let stops = matches!(goal, Goal::Unloaded | Goal::Suspended);
        if steering.has_notified() && standing.is_some() != stops && !is_stopped(&row.record) {
            return Some(Step::Superseded);
        }
        let is_suspending = view.table.destination(bundle) == Some(Destination::Suspended);
        let (order, notice) = match goal {
            _ if steering.reach == Reach::Idle => return None,
            Goal::Unloaded if !is_suspending => (StopOrder::Unload, Notice::Unload),
            Goal::Unloaded | Goal::Suspended => (StopOrder::Suspend, Notice::Suspend),
            _ => return standing.map(|_| Step::Notify(Notice::Resume)),
        };

        // The list must be newer than the row, or it could lack the broker that the row names.
        let needs_order = view.has_no_broker()
            && view.members.is_newer_than(row.version)
            && view.is_live(bundle.namespace())
            && !is_stopped(&row.record);
        // Under protocol version 1, the next broker may well be too old to know such orders.
        if !needs_order || !view.has_offers() {
            // A broker that has started obeys the order. A change by this command would still apply
            // after a later command has withdrawn that order, because a notice changes no version.
            let is_ordered = steering.has_notified() && !is_stopped(&row.record);
            return is_ordered.then_some(Step::Wait);
        }
        if standing < Some(order) {
            return Some(Step::Notify(notice));
        }

        // A holder can serve on its lease after its session has ended. Each member list checks again.
        let holder = row.record.holder();
        let waited = view.now.since(steering.since);
        let may_serve = holder.is_some_and(|holder| waited < view.takeover_delay(holder));
        Some(if may_serve { Step::Wait } else { Step::Ordered })
    }

    /// Returns the next step of a command whose goal is that the bundle is served, by whichever
    /// broker.
    fn step_to_serve(&mut self, bundle: &BundleId, row: &Row, reach: Reach) -> Step {
        let view = self.view;
        match (&row.record, view.table.destination(bundle)) {
            _ if !view.is_live(bundle.namespace()) => Step::Superseded,
            (Record::Free, _) => {
                let chosen = self.destinations.choose(view, bundle, None, Rank::Standby);
                Step::Append(assigning(view.or_unassigned(bundle, chosen)))
            }
            (_, Some(Destination::Suspended)) if reach == Reach::Idle => Step::Superseded,
            (Record::Assigning { .. }, Some(Destination::Suspended)) => {
                Step::Append(assigning(Some(Destination::UNASSIGNED.name())))
            }
            (Record::Releasing { .. }, None | Some(Destination::Suspended)) => Step::Wait,
            _ => Step::Follow,
        }
    }
}
