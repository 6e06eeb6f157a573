//! The moves in flight, and the load as it will be when they have ended.
//!
//! They are read from the table, so they outlive a command's timeout and a change of leader, and
//! include drains and manual transfers.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Position};
use crate::planner::{Avoided, ClusterLoad, Footprint, Profiles};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// A move that the table shows.
#[derive(Debug)]
pub(super) struct InFlight {
    /// The broker that holds the bundle, or `None` if the bundle is being assigned.
    pub(super) from: Option<BrokerId>,
    pub(super) to: BrokerId,
    /// Whether plans assume that the move will complete. They do not if its destination seems
    /// broken.
    pub(super) is_expected: bool,
    /// The version of the bundle's row, if the move is an offer to a broker that has stopped
    /// answering offers.
    pub(super) stalled: Option<Position>,
}

/// Returns the moves that the table shows: the bundles that are offered, being released or being
/// assigned to a broker. The `retried` bundles are left out.
pub(super) fn in_table(
    table: &Table,
    avoided: &BTreeMap<BrokerId, Avoided>,
    retried: &BTreeSet<BundleId>,
) -> BTreeMap<BundleId, InFlight> {
    let offered = table.unsorted_offers().map(|(bundle, _)| bundle);
    let changing = offered.chain(table.destined_to_brokers().map(|(bundle, _)| bundle));
    changing
        .filter(|bundle| !retried.contains(*bundle))
        .filter_map(|bundle| Some((bundle, table.destination(bundle)?.broker()?)))
        .map(|(bundle, to)| {
            let avoided = avoided.get(to);
            // Only an offer can be withdrawn. After that, the owner has begun to release.
            let is_stalled = table.offer(bundle).is_some()
                && avoided.is_some_and(|avoided| avoided.stall.is_some());
            let version = table.get(bundle).map(|row| row.version);
            let in_flight = InFlight {
                from: holder(table, bundle).cloned(),
                to: to.clone(),
                is_expected: avoided.is_none_or(Avoided::is_awaited),
                stalled: version.filter(|_| is_stalled),
            };
            (bundle.clone(), in_flight)
        })
        .collect()
}

/// Returns the broker that holds a bundle.
pub(super) fn holder<'a>(table: &'a Table, bundle: &BundleId) -> Option<&'a BrokerId> {
    Some(&table.get(bundle)?.record.holder()?.broker)
}

/// Moves load in the reports from the sources of moves to their destinations.
///
/// Reports lag behind the table. Without this correction, the next round would see the same
/// imbalance and move more bundles to fix it a second time.
#[derive(Debug, Default)]
pub(super) struct Projection {
    /// The bundles that a round has seen in flight, until the reports have caught up.
    tracked: BTreeMap<BundleId, Tracked>,
}

#[derive(Debug, Default)]
struct Tracked {
    /// The bundle's last reported load. It is kept because, for a while, neither the source nor the
    /// destination may report the bundle.
    footprint: Footprint,
    /// The time of the first round after the move ended. Only later reports are sure to show the
    /// move.
    ended: Option<Tick>,
}

impl Projection {
    /// Starts tracking the bundles that appear in one broker's load report although another broker
    /// holds them. A new leader needs this, because it has not seen those bundles move.
    pub(super) fn adopt(&mut self, table: &Table, load: &ClusterLoad) {
        for (broker, reported) in &load.brokers {
            for bundle in reported.bundles.keys() {
                if holder(table, bundle).is_some_and(|holder| holder != broker) {
                    self.tracked.entry(bundle.clone()).or_default();
                }
            }
        }
    }

    /// Rewrites the reports so that the load of each bundle in `moving` is listed at its
    /// destination. Once a move has ended, the load is listed at the bundle's holder until the
    /// reports catch up.
    pub(super) fn apply(
        &mut self,
        now: Tick,
        table: &Table,
        moving: &BTreeMap<&BundleId, &BrokerId>,
        load: &mut ClusterLoad,
        profiles: &mut Profiles,
    ) {
        for bundle in moving.keys() {
            self.tracked.entry((*bundle).clone()).or_default().ended = None;
        }
        if self.tracked.is_empty() {
            return;
        }

        // Otherwise the traffic of a moving bundle would become its destination's whole total.
        load.fill_in_totals();

        // First take each tracked bundle out of the reports that list it at the wrong broker.
        let target = |bundle: &_| moving.get(bundle).copied().or(holder(table, bundle));
        let is_misplaced = |broker: &BrokerId, bundle: &BundleId| {
            self.tracked.contains_key(bundle) && target(bundle) != Some(broker)
        };
        let mut misplaced = BTreeSet::new();
        for (broker, bundle, footprint) in Footprint::measure(load, profiles, is_misplaced) {
            if let Some(reported) = load.brokers.get_mut(&broker) {
                footprint.remove(&bundle, reported, profiles.get_mut(&broker));
            }
            self.tracked.entry(bundle.clone()).or_default().footprint = footprint;
            misplaced.insert(bundle);
        }

        // Then add it to the right broker, and stop tracking it once no report needs correcting.
        self.tracked.retain(|bundle, tracked| {
            let is_moving = moving.contains_key(bundle);
            let is_unsettled = is_moving || misplaced.contains(bundle);
            let Some(to) = target(bundle) else {
                return is_unsettled;
            };
            let Some(reported) = load.brokers.get_mut(to) else {
                return is_unsettled;
            };
            if !is_moving {
                tracked.ended.get_or_insert(now);
            }
            // A report from before the end of the move cannot list the bundle yet.
            let may_lag = tracked
                .ended
                .is_none_or(|ended| reported.age >= now.since(ended));
            let is_missing = (may_lag || is_unsettled) && !reported.bundles.contains_key(bundle);
            if is_missing {
                let profile = profiles.entry(to.clone()).or_default();
                tracked.footprint.add(bundle, reported, profile);
            }
            is_unsettled || is_missing
        });
    }
}
