//! Declines bundles that this broker's constraints do not admit. No hook is called for them.

use super::{Ownership, assigning};
use crate::ids::BundleId;
use crate::state::{AttemptState, Row};
use crate::table::{Destination, Notice};

impl Ownership<'_> {
    /// Passes an assignment on to a broker that may have the bundle.
    pub(super) fn decline_assignment(&mut self, bundle: &BundleId, row: &Row) {
        let view = self.view;
        if self.appends.has_step(bundle, row) {
            return;
        }
        // Without the notice, the other brokers would count a failed attempt.
        if view.table.attempts().current(bundle) != Some(AttemptState::Excused) {
            let notice = Notice::Declined.to_change(bundle, &view.me, row.chosen_at());
            return self.appends.append_notice(notice);
        }
        // An outdated list could send the bundle back to an owner that has just died.
        if !view.members.is_current() || self.must_delay(bundle) {
            return self.reconcile_later(bundle);
        }
        let next = self.next_to_try(bundle, Some(&view.me));
        self.pass_on(bundle, row, next);
    }

    /// Ends an offer, so that the owner keeps the bundle.
    pub(super) fn decline_offer(&mut self, bundle: &BundleId, row: &Row) {
        // Withdrawing the offer would count as a failed `prepare`, and an operator's mistake must
        // not close this broker's windows. So a probe replaces it, which the owner then ends.
        self.append_step(bundle, row, assigning(Some(Destination::Probe.name())));
    }

    /// A bundle that no broker accepts keeps coming back. Without a delay, it would fill the log.
    fn must_delay(&self, bundle: &BundleId) -> bool {
        let view = self.view;
        let attempts = view.table.attempts().of(bundle);
        let incoming = self.destinations.incoming.get(bundle);
        attempts.is_some_and(|attempts| attempts.tried.contains(&view.me))
            && incoming.is_some_and(|incoming| view.now < view.config.confirm_at(incoming.since))
            && !self.destinations.has_untried_destination(view, bundle)
    }
}
