//! Declines bundles because this broker leaves, or because its constraints do not admit them. No
//! hook is called for them, and no failure is counted.

use super::{Ownership, assigning};
use crate::ids::BundleId;
use crate::protocol::signals;
use crate::state::Row;
use crate::table::Notice;

impl Ownership<'_> {
    /// Declines an assignment because the constraints forbid this broker or prefer another one, and
    /// passes the bundle to the next broker to try.
    pub(super) fn decline_assignment(&mut self, bundle: &BundleId, row: &Row) {
        let view = self.view;
        if !self.announce_decline(bundle, row) {
            return;
        }
        // An outdated list could send the bundle back to an owner that has just died.
        if !view.members.is_current() || self.must_delay(bundle) {
            return self.reconcile_later(bundle);
        }
        let next = self.next_to_try(bundle, Some(&view.me));
        self.pass_on(bundle, row, next);
    }

    /// Appends the notice that this broker declines an assignment, without which other brokers
    /// would count a failed attempt. Returns whether the log already has the notice, so that the
    /// assignment can be passed on.
    pub(super) fn announce_decline(&mut self, bundle: &BundleId, row: &Row) -> bool {
        if self.appends.has_step(bundle, row) {
            return false;
        }
        let is_announced = self.view.is_exempt_from_blame(bundle);
        if !is_announced {
            self.notify(Notice::Declined, bundle, row);
        }
        is_announced
    }

    /// Ends an offer, so that the owner keeps the bundle.
    pub(super) fn decline_offer(&mut self, bundle: &BundleId, row: &Row) {
        // Withdrawing the offer would count as a failed `prepare`, and close this broker's
        // windows. So a probe replaces it, which the owner then ends.
        self.append_step(bundle, row, assigning(Some(signals::probe().clone())));
    }

    /// Returns whether to wait before declining a bundle again. A bundle that no broker accepts
    /// keeps coming back. Without a delay, it would fill the log.
    fn must_delay(&self, bundle: &BundleId) -> bool {
        let view = self.view;
        let attempts = view.table.attempts().of(bundle);
        let incoming = self.destinations.incoming.get(bundle);
        attempts.is_some_and(|attempts| attempts.tried.contains(&view.me))
            && incoming.is_some_and(|incoming| view.now < view.config.confirm_at(incoming.since))
            && !self.destinations.has_untried_destination(view, bundle)
    }
}
