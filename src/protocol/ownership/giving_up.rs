//! This broker gives a bundle up: because it leaves, or because the bundle's hook does not end.

use super::{Ownership, Want, releasing};
use crate::ids::{BrokerId, BundleId};
use crate::protocol::io::timers::Timer;
use crate::state::{Offer, Record, Row};

/// The most intervals between two offers of a bundle that no broker takes.
const BACK_OFF_MAX: u32 = 30;

impl Ownership<'_> {
    /// Hands an owned bundle over to another broker. What is served is offered first. Bundles of
    /// system namespaces go last. If no other broker may have it, a closing broker frees it, and a
    /// drained one keeps serving it, also while no other broker can acquire it.
    pub(super) fn hand_over(&mut self, bundle: &BundleId, row: &Row) {
        let view = self.view;
        let is_early = |holder| view.config.is_system(bundle) && view.holds_ordinary(holder);
        if row.record.holder().is_some_and(is_early) {
            return;
        }
        if !view.is_live(bundle.namespace()) {
            return self.append_step(bundle, row, releasing(row, None));
        }
        let is_served = self.bundles.serves(bundle, row.fence);
        let needs_owner = !view.leaving.is_closing() && view.needs_owner(bundle);
        let may_stay = is_served && needs_owner;
        let offered = view.table.offer(bundle).and_then(Offer::destination);
        if may_stay && offered.is_none() && self.destinations.would_strand(view, bundle) {
            self.reconcile_later(bundle);
        } else if !view.has_offers() || view.leaving.hurries() || !is_served {
            let handovers = &self.destinations.handovers;
            let offered = offered.filter(|broker| {
                view.is_destination(broker) && handovers.verdict(view.now, broker).is_none()
            });
            match offered.cloned().or_else(|| self.place_elsewhere(bundle)) {
                // A new session has taken the bundle over from the previous one.
                None if needs_owner && self.bundles.stage(bundle).is_none() => {
                    self.acquire(bundle, row, view.now);
                }
                None if needs_owner => self.reconcile_later(bundle),
                destination => self.append_step(bundle, row, releasing(row, destination)),
            }
        } else if offered.is_some() {
            // Each member list brings the broker back to its offers.
            if let Some(destination) = self.destinations.redirect(view, bundle) {
                self.append_step(bundle, row, Record::Assigning { destination });
            }
        } else if self.may_try(bundle) {
            match self.try_elsewhere(bundle) {
                Some(destination) => {
                    self.append_step(bundle, row, Record::Assigning { destination })
                }
                None if may_stay => {
                    // Nothing was tried, so a later close need not wait for a backoff.
                    self.bundles.tried.remove(bundle);
                    self.reconcile_later(bundle);
                }
                None => self.append_step(bundle, row, releasing(row, None)),
            }
        }
    }

    /// Withdraws the offers that a drain has made.
    pub(crate) fn cancel_handovers(&mut self) {
        let table = &self.view.table;
        for (bundle, _) in table.offers() {
            if let Some(row) = table.get(bundle)
                && self.bundles.tried.contains_key(bundle)
            {
                self.cancel_change(bundle, row);
            }
        }
    }

    /// The bundle's hook has sent no heartbeat for too long. The broker continues without it, as
    /// if it had failed: it does not say "mine" of what it gives up, and the fence stops late
    /// writes. The bundle's next hook here still waits for this one.
    pub(super) fn while_overdue(&mut self, bundle: &BundleId, row: &Row, want: Want) {
        let is_served = self.bundles.serves(bundle, row.fence);
        match want {
            Want::Release(destination) => self.finish_release(bundle, row, destination),
            Want::Divide(_) if self.view.has_offers() => self.cancel_change(bundle, row),
            // Protocol version 1 has no way out of a split but the end of the session.
            Want::Divide(_) if !is_served && self.bundles.runs.may_cost_session(bundle) => {
                let session = self.view.session.token().unwrap_or_default();
                self.output.set(self.view.now, Timer::GiveUp(session));
            }
            Want::Serve if self.view.leaving.hands_over() => self.hand_over(bundle, row),
            Want::Serve | Want::Take if !is_served => self.pass_on_overdue(bundle, row),
            // The leader takes what an earlier session holds.
            Want::Nothing | Want::TakeOver(_) | Want::Serve | Want::Take | Want::Divide(_) => {}
        }
    }

    /// Whether the last try to give the bundle away was long enough ago. If not, comes back then.
    fn may_try(&mut self, bundle: &BundleId) -> bool {
        let last = self.bundles.tried.get(bundle);
        let due = last.map(|last| last.next_at);
        let due = due.filter(|due| self.view.now < *due);
        if let Some(due) = due {
            self.output.set(due, Timer::Reconcile(bundle.clone()));
        }
        due.is_none()
    }

    /// A broker for the bundle, if possible another one than at the last try.
    fn try_elsewhere(&mut self, bundle: &BundleId) -> Option<BrokerId> {
        let last = self.bundles.tried.entry(bundle.clone()).or_default();
        last.destination =
            self.destinations
                .place_elsewhere(self.view, bundle, last.destination.as_ref());
        last.count = last.count.saturating_add(1);
        last.next_at = self.view.now.after(
            self.view
                .config
                .retry_interval
                .saturating_mul(last.count.min(BACK_OFF_MAX)),
        );
        last.destination.clone()
    }
}
