//! What a steered command has written so far, and whether it may write again.
//!
//! A command must stop writing once its bundle has reached its goal, or it would undo later
//! commands. It therefore continues only while it has seen every change of the row since its first
//! effect, and none has reached the goal. Otherwise, as after a jump to a snapshot has hidden one, the
//! command can still succeed, but it is superseded as soon as it needs another step.
//!
//! A jump hides nothing if the bundle still has the fencing token that it had at the command's last
//! step, because it has not been freed or assigned since. So a forced command still ends a `release`
//! that hangs, however often the log is compacted. But if a forced transfer ends a `release` that
//! leads elsewhere, and learns of that only from a snapshot, it is superseded and must be repeated.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Fence, Position};
use crate::protocol::appends::Resolution;
use crate::protocol::io::answer::Answer;
use crate::protocol::requests::barrier::conflict;
use crate::protocol::requests::goal::Goal;
use crate::state::{Change, Row, State};
use crate::table::{RowChange, Table, is_notice};
use std::time::Duration;

/// The state of a command that must append several changes, one at a time, before its bundle is on
/// the way to the command's goal.
#[derive(Clone, Debug)]
pub(crate) struct Steering {
    pub(crate) reach: Reach,
    pub(crate) since: Tick,
    /// The broker that is to own the bundle, if the command names one.
    target: Option<BrokerId>,
    /// Whether the table is known to be [at least as new as the call](crate::protocol::requests::barrier).
    pub(crate) is_current: bool,
    /// The version that the caller has made a condition, until the command has replaced it.
    expected: Option<Position>,
    /// The command's last change or notice.
    last: Option<Change>,
    /// The bundle's fencing token before `last`.
    fence: Fence,
    /// When `last` was appended.
    sent_at: Option<Tick>,
    /// Whether the outcome of `last` is still unknown.
    is_in_flight: bool,
    /// Whether the command has had an effect, or has made a request that may have one.
    may_have_acted: bool,
    /// Whether the command has left or withdrawn a stop order.
    has_notified: bool,
    /// Whether the bundle has reached the goal since the command has acted, or a jump may have hidden
    /// that.
    may_have_reached_goal: bool,
}

/// The work on a bundle that a steered command may interrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// The command interrupts nothing, and acts only on a bundle that no broker has.
    Idle,
    /// The command may interrupt anything except a running `release`.
    AfterRelease,
    /// The command may interrupt anything, including a `release`.
    Forced,
}

impl Steering {
    pub(crate) fn new(goal: &Goal, reach: Reach, since: Tick, expected: Option<Position>) -> Self {
        let target = match goal {
            Goal::OwnedBy(broker) => Some(broker.clone()),
            _ => None,
        };
        Self {
            reach,
            since,
            target,
            is_current: false,
            fence: Fence::default(),
            expected,
            last: None,
            sent_at: None,
            is_in_flight: false,
            may_have_acted: false,
            has_notified: false,
            may_have_reached_goal: false,
        }
    }

    pub(crate) const fn has_written(&self) -> bool {
        self.last.is_some()
    }

    pub(super) const fn has_notified(&self) -> bool {
        self.has_notified
    }

    pub(super) fn has_just_sent(&self, change: &Change, now: Tick, interval: Duration) -> bool {
        self.last.as_ref() == Some(change)
            && self.sent_at.is_some_and(|at| now.since(at) < interval)
    }

    /// Returns whether the command must first learn the outcome of its last step. `writes` says
    /// whether its next step is a change or a notice.
    pub(super) fn awaits_outcome(&self, row: Option<&Row>, writes: bool) -> bool {
        // A change in flight is void once the row shows the goal, but a notice could still count.
        let is_notice = self.last.as_ref().is_some_and(is_notice);
        self.is_in_flight
            && (writes || is_notice || !self.is_current || self.unmet_condition(row).is_some())
    }

    /// Returns the version that the bundle must have after a barrier.
    pub(super) fn condition(&self) -> Option<Position> {
        self.expected.filter(|_| !self.may_have_acted)
    }

    /// Returns the answer of a command that may not take its next step.
    pub(super) fn failure(
        &self,
        bundle: &BundleId,
        row: Option<&Row>,
        writes: bool,
    ) -> Option<Answer> {
        let superseded = || Answer::Superseded { row: row.cloned() };
        match self.unmet_condition(row) {
            // A command that has lost a race fails, even if the winner has the same goal.
            Some(expected) if !self.may_have_acted && (writes || self.has_written()) => {
                Some(conflict(bundle, row, expected))
            }
            unmet => (writes && (unmet.is_some() || self.may_have_reached_goal)).then(superseded),
        }
    }

    /// Returns the expected version, if another change has replaced it.
    fn unmet_condition(&self, row: Option<&Row>) -> Option<Position> {
        self.expected
            .filter(|expected| *expected != Row::version_of(row))
    }

    /// Returns whether a bundle with this row cannot have reached the goal since the last step.
    fn is_same_ownership(&self, row: Option<&Row>) -> bool {
        let holder = row.and_then(|row| row.record.holder().filter(|_| row.fence == self.fence));
        holder.is_some_and(|holder| Some(&holder.broker) != self.target.as_ref())
    }

    pub(super) fn on_sent(&mut self, row: &Row, change: Change, now: Tick) {
        self.fence = row.fence;
        self.last = Some(change);
        self.sent_at = Some(now);
        self.is_in_flight = true;
    }

    /// Records that this broker has stopped waiting for its own `release`, and so will append
    /// `change` itself.
    pub(super) fn on_release_cut(&mut self, row: &Row, change: Change) {
        self.fence = row.fence;
        self.last = Some(change);
        self.sent_at = None;
        self.may_have_acted = true;
    }

    /// Records the outcome of the last step. `row` is the bundle's current row.
    pub(super) fn on_resolved(&mut self, row: Option<&Row>, resolution: &Resolution) {
        self.is_in_flight = false;
        self.is_current |= !matches!(resolution, Resolution::Refused(_));
        let Some(last) = &self.last else { return };
        let version = Row::version_of(row);
        match resolution {
            Resolution::Accepted { position } => {
                self.expected = None;
                self.may_have_acted = true;
                self.may_have_reached_goal = version != *position && !self.is_same_ownership(row);
            }
            // Only a row that is older than the skipped entry shows that it changed nothing.
            Resolution::Skipped { position } if row.is_none() || Some(version) >= *position => {
                self.may_have_acted = true;
                self.may_have_reached_goal |=
                    is_notice(last) || version != last.expected && !self.is_same_ownership(row);
            }
            // A request or a notice counts if it names the current version.
            Resolution::Rejected(_) | Resolution::Skipped { .. } if version == last.expected => {
                self.may_have_acted = true;
                self.has_notified |= is_notice(last);
            }
            _ => {}
        }
    }

    /// Handles a change of the bundle's row, which may be the one that the command has requested.
    pub(crate) fn on_change(&mut self, change: &RowChange, reaches_goal: bool) {
        // A command that waits for its notice or barrier does not look at the row meanwhile. A
        // release that leads to the goal may still need a stop order.
        let state = change.after.as_ref().map(|row| row.record.state());
        self.may_have_reached_goal |=
            reaches_goal && self.may_have_acted && state != Some(State::Releasing);
        let is_requested = self.last.as_ref().is_some_and(|last| {
            last.expected == Row::version_of(change.before.as_ref())
                && last.next.as_ref() == change.after.as_ref().map(|row| &row.record)
        });
        if is_requested && self.may_have_acted {
            self.expected = None;
        }
    }

    /// Handles a jump from the table `before` to the table `after`.
    pub(crate) fn on_jump(&mut self, before: &Table, after: &Table) {
        let Some(last) = self.last.as_ref().filter(|_| self.may_have_acted) else {
            return;
        };
        // Notices change no row, so equal rows do not show that none was skipped.
        let row = after.get(&last.bundle);
        self.may_have_reached_goal |=
            is_notice(last) || before.get(&last.bundle) != row && !self.is_same_ownership(row);
    }
}
