//! After a failure on this broker, a bundle goes to the next broker until one serves it.
//!
//! The broker keeps the assignment during the backoff, so the pending retry is in the log and
//! survives a crash.

use super::Ownership;
use crate::ids::{BrokerId, BundleId};
use crate::protocol::destinations::Rank;
use crate::protocol::io::timers::Timer;
use crate::protocol::ownership::bundles::Backoff;
use crate::protocol::ownership::local::Stage;
use crate::state::{Row, State};

impl Ownership<'_> {
    /// Retries a bundle here or passes it on, once its backoff has elapsed. The bundle is not open,
    /// because its `acquire` or task has failed, or storage has rejected its fencing token.
    pub(super) fn after_failure(&mut self, bundle: &BundleId, row: &Row, backoff: Backoff) {
        let view = self.view;
        let is_splitting = row.record.state() == State::Splitting;
        if is_splitting && view.has_offers() {
            return self.cancel_change(bundle, row);
        }
        // A rejected fence is not this broker's fault.
        if !backoff.needs_new_fence && self.report_failure(bundle, row) {
            return;
        }
        // Under protocol version 1 a splitting bundle cannot change its holder.
        let must_go = !is_splitting && !self.may_keep(bundle);
        if view.now < backoff.until && !must_go {
            return self
                .output
                .set(backoff.until, Timer::Reconcile(bundle.clone()));
        }
        let next = (!is_splitting).then(|| self.next_to_try(bundle, None));
        let next = next.flatten().filter(|next| *next != view.me);
        if next.is_some() || must_go || backoff.needs_new_fence && !is_splitting {
            self.pass_on(bundle, row, next);
        } else {
            self.bundles.backoffs.remove(bundle);
            self.bundles.touch(bundle);
        }
    }

    /// Passes a bundle to another broker, because an overdue hook keeps this one from serving it.
    /// If the bundle has come back while that hook still runs, this is another failed attempt: it
    /// may hang on every broker.
    pub(super) fn pass_on_overdue(&mut self, bundle: &BundleId, row: &Row) {
        let view = self.view;
        let fence = row.fence;
        let has_just_hung = matches!(self.bundles.stage(bundle),
            Some(Stage::Acquiring { fence: own, .. }) if *own == fence);
        if !has_just_hung && self.bundles.backoff(bundle, fence).is_none() {
            let error = "an earlier hook of the bundle is overdue".to_owned();
            self.bundles
                .count_failure(view, bundle, fence, view.now, error);
            self.bundles.back_off(view, bundle, fence);
        }
        if self.report_failure(bundle, row) {
            return;
        }
        let until = self.bundles.backoff(bundle, fence).map(|wait| wait.until);
        let may_keep = self.may_keep(bundle);
        if let Some(until) = until.filter(|until| view.now < *until && may_keep) {
            return self.output.set(until, Timer::Reconcile(bundle.clone()));
        }
        match self.next_to_try(bundle, Some(&view.me)) {
            // No other broker may have it, so it waits for the hook.
            None if may_keep => self.reconcile_later(bundle),
            next => self.pass_on(bundle, row, next),
        }
    }

    /// Chooses the broker, other than `except`, that makes the next attempt to open an unserved
    /// bundle. Returns `None` if no broker is eligible, or the namespace is absent or being
    /// deleted.
    pub(super) fn next_to_try(
        &mut self,
        bundle: &BundleId,
        except: Option<&BrokerId>,
    ) -> Option<BrokerId> {
        let view = self.view;
        if !view.is_live(bundle.namespace()) {
            None
        } else if self.bundles.has_failed_here(view, bundle) {
            self.destinations.choose_after_failure(view, bundle, except)
        } else {
            self.destinations
                .choose(view, bundle, except, Rank::Standby)
        }
    }

    /// Gives up a bundle that this broker is assigned or owns, and sends it to `next`. If `next` is
    /// `None`, the bundle waits for the leader to assign it, or becomes free if it needs no owner.
    pub(super) fn pass_on(&mut self, bundle: &BundleId, row: &Row, next: Option<BrokerId>) {
        let next = if self.view.leaving.was_asked_to_leave() {
            self.view.after_departure(bundle, next)
        } else {
            self.view.or_unassigned(bundle, next)
        };
        self.append_step(bundle, row, super::releasing(row, next));
    }
}
