//! Tells the other brokers how an attempt to open a bundle goes.
//!
//! A confirmation normally means that the bundle is served. If it does not, this broker first
//! writes a [`Notice`], and reports the outcome with another one.

use super::{Ownership, assigning};
use crate::clock::Tick;
use crate::ids::BundleId;
use crate::state::{AttemptState, Record, Row, State};
use crate::table::{Destination, Notice};

impl Ownership<'_> {
    /// Records in the log that this broker owns a bundle that was assigned to it.
    pub(super) fn confirm(&mut self, bundle: &BundleId, row: &Row) {
        if self.would_erase_failures(bundle, row) {
            self.notify(Notice::Unproven, bundle, row);
        } else if let Some(owner) = self.view.holder().cloned() {
            self.append_step(bundle, row, Record::Owned { owner });
        }
    }

    /// Confirms an assignment before `acquire` has ended, if the leader would soon reassign it.
    /// Returns whether that is due.
    pub(super) fn confirm_if_due(&mut self, bundle: &BundleId, row: &Row, since: Tick) -> bool {
        if self.view.now < self.view.config.confirm_at(since) {
            return false;
        }
        if row.record.state() != State::Assigning {
            self.mark_opening(bundle, row);
        } else if self.view.is_opening(bundle) {
            self.confirm(bundle, row);
        } else {
            self.notify(Notice::Opening, bundle, row);
        }
        true
    }

    /// Marks an owned bundle as still being opened, by offering it to the reserved name `opening`.
    /// The offer keeps the balancer from moving the bundle, and earlier releases understand it.
    /// Returns `false` if the offer cannot be made, for example because a transfer or merge is
    /// already offered.
    pub(super) fn mark_opening(&mut self, bundle: &BundleId, row: &Row) -> bool {
        let view = self.view;
        let table = &view.table;
        let is_possible = row.record.state() == State::Owned
            && view.has_offers()
            && view.needs_owner(bundle)
            && (table.offer(bundle).is_none()
                || table.destination(bundle) == Some(Destination::Probe))
            && table.merge_partner(bundle).is_none();
        if is_possible {
            self.append_step(bundle, row, assigning(Some(Destination::Opening.name())));
        }
        is_possible
    }

    /// Appends a notice for a bundle that this broker serves, if the table still shows a failed or
    /// unfinished attempt. Returns whether the log has yet to catch up, in which case a handover
    /// must wait.
    pub(super) fn report_service(&mut self, bundle: &BundleId, row: &Row) -> bool {
        let table = &self.view.table;
        let Some(record) = table.attempts().of(bundle) else {
            return false;
        };
        if record.failures == 0 && record.current.is_none() {
            return false;
        }
        if bundle.namespace().job().is_some() {
            // Only its task can prove a partition.
            if record.current == Some(AttemptState::Unproven) {
                return false;
            }
            self.notify(Notice::Unproven, bundle, row);
        } else if !table.destination(bundle).is_some_and(Destination::is_probe) {
            // Otherwise the answer to the probe says it.
            self.notify(Notice::Served, bundle, row);
        }
        true
    }

    /// Appends a notice that the bundle has failed on this broker, if giving it up would otherwise
    /// look like a planned move. Returns whether the caller must wait for that notice.
    pub(super) fn report_failure(&mut self, bundle: &BundleId, row: &Row) -> bool {
        let view = self.view;
        let is_unknown = row.record.state() == State::Owned
            && !view.is_opening(bundle)
            && view.table.attempts().current(bundle) != Some(AttemptState::Failed)
            && !view.leaving.is_closing();
        if is_unknown {
            self.notify(Notice::Failed, bundle, row);
        }
        is_unknown
    }

    /// Handles the outcome of a job's task. `Ok` means that it has run long enough to be reported
    /// as served, and an error counts as a failed attempt.
    pub(crate) fn on_task_outcome(&mut self, bundle: &BundleId, outcome: Result<(), String>) {
        let row = self.view.table.get(bundle);
        let Some(row) = row.filter(|row| self.bundles.serves(bundle, row.fence)) else {
            return;
        };
        match outcome {
            Ok(()) => self.notify(Notice::Served, bundle, row),
            Err(error) => {
                self.bundles
                    .count_failure(self.view, bundle, row.fence, self.view.now, error);
                self.bundles.back_off(self.view, bundle, row.fence);
                self.bundles.touch(bundle);
            }
        }
    }

    /// Returns whether confirming the assignment now would wrongly reset the failure count of the
    /// bundle or of this broker. Readers of the log treat a confirmation as a success, even if the
    /// `acquire` hook or the job's task can still fail.
    fn would_erase_failures(&self, bundle: &BundleId, row: &Row) -> bool {
        let attempts = self.view.table.attempts();
        if attempts.is_empty()
            || attempts
                .of(bundle)
                .is_some_and(|record| record.is_pending())
        {
            return false;
        }
        let is_certain =
            self.bundles.serves(bundle, row.fence) && bundle.namespace().job().is_none();
        let mut streaks = attempts.streaks(&self.view.me, bundle.namespace());
        !is_certain && (attempts.failures(bundle) > 0 || streaks.next().is_some())
    }

    pub(super) fn notify(&mut self, notice: Notice, bundle: &BundleId, row: &Row) {
        self.appends
            .append_notice(notice.to_change(bundle, &self.view.me, row.chosen_at()));
    }
}
