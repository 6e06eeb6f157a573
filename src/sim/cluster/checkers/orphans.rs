//! Checks invariant I11: the bundles of a dead broker, and those stuck in flight, get a live owner
//! in bounded time.

use super::Violation;
use crate::clock::Tick;
use crate::ids::BundleId;
use crate::log::Members;
use crate::protocol::Config;
use crate::state::{Record, Row};
use crate::table::{Destination, Table};
use std::collections::BTreeMap;
use std::time::Duration;

/// Tracks since when each orphaned bundle has had no live owner, to check that it gets one in time.
#[derive(Debug, Default)]
pub(in crate::sim) struct Orphans {
    since: BTreeMap<BundleId, Tick>,
    /// The last time at which a member joined or left, the leader changed, or there was a fault.
    disturbed: Tick,
    /// The last time at which faults or missing brokers could have kept a bundle from being
    /// acquired. Waiting before this time is judged only by the availability checker.
    suspended: Tick,
}

impl Orphans {
    /// Records a fault or membership change that lasts until `until`. The time limit for orphaned
    /// bundles restarts then, because the leader may have to start over.
    pub(in crate::sim) fn disturb(&mut self, until: Tick) {
        self.disturbed = self.disturbed.max(until);
    }

    /// Restarts the time limit for orphaned bundles at `now`, because there may be no broker that
    /// can acquire them.
    pub(in crate::sim) const fn suspend(&mut self, now: Tick) {
        self.suspended = now;
    }

    /// Returns when the last fault or membership change ended, or will end.
    pub(in crate::sim) const fn stable_since(&self) -> Tick {
        self.disturbed
    }

    /// Returns whether there has been no fault or membership change at or after `moment`.
    pub(in crate::sim) fn is_stable_since(&self, moment: Tick) -> bool {
        self.disturbed < moment
    }

    /// Checks that no bundle has belonged to a dead session, or waited for its next owner, for
    /// longer than [`Self::bound`]. Time before the last fault or membership change does not count.
    pub(in crate::sim) fn check(
        &mut self,
        now: Tick,
        whole: &Table,
        members: &Members,
        config: &Config,
    ) -> Result<(), Violation> {
        let allowed = Self::bound(config);
        let lost = whole
            .holders()
            .filter(|holder| !members.is_alive(holder.session))
            .flat_map(|holder| whole.held_by(holder))
            .chain(
                whole
                    .in_flight()
                    .filter(|(_, row)| is_awaiting_destination(row)),
            );
        let mut since = BTreeMap::new();
        for (bundle, row) in lost {
            let first = self.since.get(bundle).copied().unwrap_or(now);
            since.insert(bundle.clone(), first);
            let waited = now.since(first.max(self.disturbed).max(self.suspended));
            if waited > allowed {
                return Err(Violation::OrphanLeft {
                    bundle: bundle.clone(),
                    row: row.clone(),
                    waited,
                    allowed,
                });
            }
        }
        self.since = since;
        Ok(())
    }

    /// Returns how long a bundle may be without a live owner: the sum of the configured failover
    /// timeouts on the slowest allowed clock, plus five seconds for messages.
    pub(in crate::sim) fn bound(config: &Config) -> Duration {
        let bound = config.session_ttl
            + config.takeover_delay()
            + config.reclaim_grace
            + config.monitor_interval
            + config.in_flight_limit;
        bound.mul_f64(1.0 + config.drift) + Duration::from_secs(5)
    }
}

/// Returns whether the row's bundle is being assigned to a specific broker, or is being split
/// without an owner.
fn is_awaiting_destination(row: &Row) -> bool {
    match &row.record {
        // The availability checker covers a bundle that waits for the leader.
        Record::Assigning { destination } => Destination::from_name(destination).broker().is_some(),
        record => matches!(record, Record::Splitting { source: None, .. }),
    }
}
