//! Commands that work in any state of their bundle. Such a command *steers* the bundle: it appends
//! one change after another, until the ordinary protocol can finish the work.
//!
//! A release, an assignment or a split can be ended only by the broker that is responsible for it.
//! A command on another broker appends that change anyway. The entry is rejected, but the
//! responsible broker reads it as a request, and appends the change itself. So a live owner always
//! stops serving before its bundle moves. If no broker is running, none could act on a request, so
//! `suspend` and a forced unload leave a [`StopOrder`] in the table instead.
//!
//! A jump to a snapshot can hide that the bundle has already reached the command's goal. The command
//! then continues from the current row, and can undo a change that was made while it was pending.
//! For example, a `suspend` on a lagging broker can undo another broker's `resume`.

use crate::ids::{BundleId, Position};
use crate::protocol::appends::lane::OperationId;
use crate::protocol::destinations::Rank;
use crate::protocol::io::answer::{Answer, Refused};
use crate::protocol::io::ask::Intervention;
use crate::protocol::io::timers::Timer;
use crate::protocol::ownership::{assigning, releasing};
use crate::protocol::requests::Requests;
use crate::protocol::requests::goal::{Goal, Reach, Steering, Subject};
use crate::state::{OFFERS_SINCE, Record, Row, State, StopOrder};
use crate::table::{Destination, Notice, is_stopped};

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
        Ok(self.begin_steering(bundle, goal, reach))
    }

    pub(super) fn begin_steering(
        &mut self,
        bundle: BundleId,
        goal: Goal,
        reach: Reach,
    ) -> OperationId {
        let steering = Steering {
            reach,
            since: self.view.now,
            sent: None,
        };
        let id = self
            .operations
            .add(Subject::Bundle(bundle.clone(), goal), false);
        self.operations.set_steering(id, Some(steering));
        self.operations.touch(&bundle);
        id
    }

    /// Takes the next step of each command for this bundle that needs several changes, such as a
    /// forced transfer or a suspension.
    pub(crate) fn steer(&mut self, bundle: &BundleId) {
        let view = self.view;
        for (id, goal, steering) in self.operations.steered(bundle) {
            let row = view.table.get(bundle);
            let step = row.map_or(Step::Superseded, |row| match steering.sent {
                Some((version, at))
                    if version == row.version
                        && view.now.since(at) < view.config.retry_interval =>
                {
                    Step::Wait
                }
                _ => self.next_step(bundle, row, &goal, steering),
            });
            match (step, row) {
                // A rejection triggers another attempt, because the party may miss the request.
                (Step::Append(next), Some(row)) => {
                    let sent = Some((row.version, view.now));
                    self.operations
                        .set_steering(id, Some(Steering { sent, ..steering }));
                    self.appends.append_step(bundle, row, next);
                }
                (Step::Notify(notice), Some(row)) => {
                    let notice = notice.to_change(bundle, &view.me, row.version);
                    self.appends.append_notice(notice);
                }
                (Step::Ordered, _) => {
                    let position = view.table.next().previous();
                    self.operations.finish_done(self.output, id, position);
                }
                (Step::Wait, _) => {}
                (Step::Follow, _) => self.operations.set_steering(id, None),
                _ => {
                    let row = row.cloned();
                    self.operations
                        .finish(self.output, id, &Answer::Superseded { row });
                }
            }
        }
    }

    fn next_step(&mut self, bundle: &BundleId, row: &Row, goal: &Goal, steering: Steering) -> Step {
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
                let is_holder = row.record.holder() == view.holder();
                if view.now < due {
                    self.output.set(due, Timer::Reconcile(bundle.clone()));
                } else if is_holder && self.bundles.runs.is_unreported(bundle) {
                    // Reading this broker's notice about the `release` resumes the command.
                } else if is_holder && self.bundles.cut_release_short(view, bundle) {
                    // The bundle is now given up as after a timeout, which other commands report.
                } else {
                    return Step::Append(assigning(destination.clone()));
                }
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
        steering: Steering,
    ) -> Option<Step> {
        let view = self.view;
        let standing = view.stop_order(bundle);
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
            return None;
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
