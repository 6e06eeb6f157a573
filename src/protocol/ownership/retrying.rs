//! After a failure on this broker, a bundle goes to the next broker until one serves it.

use super::{Ownership, releasing};
use crate::ids::{BrokerId, BundleId};
use crate::protocol::destinations::failures::Backoff;
use crate::protocol::io::timers::Timer;
use crate::protocol::ownership::bundles::Stage;
use crate::state::{Row, State};
use crate::table::Destination;

impl Ownership<'_> {
    /// `acquire` has failed, or storage has rejected the fence and the bundle is released.
    pub(super) fn after_failure(&mut self, bundle: &BundleId, row: &Row, backoff: Backoff) {
        let view = self.view;
        let is_splitting = row.record.state() == State::Splitting;
        if is_splitting && view.has_offers() {
            return self.cancel_change(bundle, row);
        }
        let must_go = view.table.is_ending(bundle.namespace())
            || view.leaving.hands_over() && !self.is_last_resort(bundle);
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
            self.pass_on(bundle, row, Some(Destination::UNASSIGNED.name()));
        } else {
            // The bundle stays assigned here. If it were freed, a crash would end the retries.
            self.bundles.failures.end_backoff(bundle);
            self.bundles.touch(bundle);
        }
    }

    /// An overdue hook keeps this broker from serving the bundle. If the bundle has come back while
    /// that hook still runs, this is another failed attempt: it may hang on every broker.
    pub(super) fn pass_on_overdue(&mut self, bundle: &BundleId, row: &Row) {
        let (view, fence) = (self.view, row.fence);
        let has_just_hung = matches!(self.bundles.stage(bundle),
            Some(Stage::Acquiring { fence: own, .. }) if *own == fence);
        let failures = &mut self.bundles.failures;
        if !has_just_hung && failures.backoff(bundle, fence).is_none() {
            let error = "an earlier hook of the bundle is overdue".to_owned();
            failures.on_failed(view, bundle, (fence, view.now), error);
        }
        let until = failures.backoff(bundle, fence).map(|backoff| backoff.until);
        let may_stay = self.may_take(bundle) || self.is_last_resort(bundle);
        if let Some(until) = until.filter(|until| view.now < *until && may_stay) {
            return self.output.set(until, Timer::Reconcile(bundle.clone()));
        }
        match self.next_to_try(bundle) {
            // No other broker may have it, so it waits for the hook.
            None if may_stay => self.reconcile_later(bundle),
            next => self.pass_on(bundle, row, next),
        }
    }

    /// The broker that tries the bundle after this one.
    fn next_to_try(&mut self, bundle: &BundleId) -> Option<BrokerId> {
        let is_live = self.view.is_live(bundle.namespace());
        let attempts = self
            .bundles
            .failures
            .get(bundle)
            .map_or(0, |failure| failure.attempts);
        is_live.then(|| self.destinations.next_in_ring(self.view, bundle, attempts))?
    }

    /// Passes on a bundle that this broker is assigned or owns, but does not serve.
    fn pass_on(&mut self, bundle: &BundleId, row: &Row, next: Option<BrokerId>) {
        match row.record.holder() {
            Some(_) => self.append_step(bundle, row, releasing(row, next)),
            None => self.reassign(bundle, row, next),
        }
    }
}
