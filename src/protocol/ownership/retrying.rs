//! After a failure on this broker, a bundle goes to the next broker until one serves it.

use super::{Ownership, releasing};
use crate::ids::{BrokerId, BundleId};
use crate::protocol::failures::Backoff;
use crate::protocol::timers::Timer;
use crate::state::{Row, State};

impl Ownership<'_> {
    /// `acquire` has failed, or storage has rejected the fence and the bundle is released.
    pub(super) fn after_failure(&mut self, bundle: &BundleId, row: &Row, backoff: Backoff) {
        let view = self.view;
        let is_splitting = row.record.state() == State::Splitting;
        if is_splitting && view.has_offers() {
            return self.call_off(bundle, row);
        }
        let must_go = view.leaving.hands_over() || view.table.is_ending(bundle.namespace());
        if view.now < backoff.until && (is_splitting || !must_go) {
            return self
                .output
                .set(backoff.until, Timer::Reconcile(bundle.clone()));
        }
        // Under protocol version 1 a splitting bundle cannot change its holder.
        let next = (!is_splitting).then(|| self.next_to_try(bundle)).flatten();
        if next.is_some() || must_go && !is_splitting {
            self.pass_on(bundle, row, next);
        } else if backoff.needs_new_fence && !is_splitting {
            self.bundles.renew(bundle);
            self.pass_on(bundle, row, None);
        } else {
            // The bundle stays assigned here. If it were freed, a crash would end the retries.
            self.bundles.failures.end_backoff(bundle);
            self.bundles.touch(bundle);
        }
    }

    /// The broker that tries the bundle after this one.
    pub(super) fn next_to_try(&mut self, bundle: &BundleId) -> Option<BrokerId> {
        let is_live = self.view.is_live(bundle.namespace());
        let attempts = self
            .bundles
            .failures
            .get(bundle)
            .map_or(0, |failure| failure.attempts);
        is_live.then(|| self.destinations.next_in_ring(self.view, bundle, attempts))?
    }

    /// Passes on a bundle that this broker is assigned or owns, but does not serve.
    pub(super) fn pass_on(&mut self, bundle: &BundleId, row: &Row, next: Option<BrokerId>) {
        match row.record.holder() {
            Some(_) => self.append_step(bundle, row, releasing(row, next)),
            None => self.promise(bundle, row, next),
        }
    }
}
