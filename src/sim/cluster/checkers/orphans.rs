//! I11: the bundles of a dead broker, and those stuck in flight, find a live owner in bounded time.

use super::Violation;
use crate::clock::Tick;
use crate::ids::BundleId;
use crate::log::Members;
use crate::protocol::Config;
use crate::state::{Record, Row};
use crate::table::{Destination, Table};
use std::collections::BTreeMap;
use std::time::Duration;

/// Since when each bundle has had no live owner.
#[derive(Debug, Default)]
pub(in crate::sim) struct Orphans {
    since: BTreeMap<BundleId, Tick>,
    /// The last time at which a member joined or left, the leader changed, or there was a fault.
    disturbed: Tick,
    /// The last time at which hooks were broken. The availability checker applies meanwhile.
    suspended: Tick,
}

impl Orphans {
    /// Records a disturbance that lasts until this time. The leader may have to start over after
    /// it.
    pub(in crate::sim) fn disturb(&mut self, until: Tick) {
        self.disturbed = self.disturbed.max(until);
    }

    /// Records that hooks are broken, so that a bundle may find no broker that can acquire it.
    pub(in crate::sim) const fn suspend(&mut self, now: Tick) {
        self.suspended = now;
    }

    /// The end of the last disturbance.
    pub(in crate::sim) const fn stable_since(&self) -> Tick {
        self.disturbed
    }

    /// Whether there was no disturbance since then.
    pub(in crate::sim) fn is_stable_since(&self, moment: Tick) -> bool {
        self.disturbed < moment
    }

    /// Checks all bundles.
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

    /// The longest time without a live owner: the sum of the configured times by a slow clock, and
    /// some seconds for messages.
    pub(in crate::sim) fn bound(config: &Config) -> Duration {
        let bound = config.session_ttl
            + config.takeover_delay()
            + config.reclaim_grace
            + config.monitor_interval
            + config.in_flight_limit;
        bound.mul_f64(1.0 + config.drift) + Duration::from_secs(5)
    }
}

/// Whether the bundle has no holder, and is being assigned to a broker.
fn is_awaiting_destination(row: &Row) -> bool {
    match &row.record {
        // The availability checker covers a bundle that waits for the leader.
        Record::Assigning { destination } => Destination::from_name(destination).broker().is_some(),
        record => matches!(record, Record::Splitting { source: None, .. }),
    }
}
