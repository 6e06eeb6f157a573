//! During a [restart](crate::protocol::destinations::restarts), the leader assigns only the bundles
//! that clients wait for.

use super::cleanup::Cleanup;
use crate::ids::BundleId;
use crate::state::Row;

impl Cleanup<'_> {
    /// Forgets which bundles clients have requested, once the restart is over. Called at the start
    /// of each cleanup round.
    pub(super) fn update_restart(&mut self) {
        if !self.destinations.restarts.has_arrivals() {
            self.leadership.requested.clear();
        }
    }

    /// Returns whether the assignment of a bundle without a live holder must wait for more brokers
    /// to join after a restart. If so, delays the bundle in the backlog until that wait ends.
    pub(super) fn awaits_restart(&mut self, bundle: &BundleId, row: &Row) -> bool {
        let end = self.destinations.restart_ends(self.view, bundle, row);
        let Some(end) = end.filter(|_| !self.is_requested(bundle)) else {
            return false;
        };
        self.leadership.awaits_restart = true;
        self.leadership.backlog.delay(bundle, end);
        true
    }

    /// Whether a client waits for a bundle that would otherwise wait for more brokers.
    pub(super) fn is_urgent(&self, bundle: &BundleId, row: &Row) -> bool {
        let end = self.destinations.restart_ends(self.view, bundle, row);
        end.is_some() && self.is_requested(bundle)
    }

    /// Returns whether a client waits for the bundle. A command counts only if it is the only one
    /// waiting, which excludes a program that places a whole namespace at startup.
    fn is_requested(&self, bundle: &BundleId) -> bool {
        self.lookups.waits_for(bundle)
            || self.operations.waits_only_for(bundle)
            || self.leadership.requested.contains(bundle)
    }
}
