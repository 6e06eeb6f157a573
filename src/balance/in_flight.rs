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
    /// `None` for an assignment.
    pub(super) from: Option<BrokerId>,
    pub(super) to: BrokerId,
    /// Whether plans count on it. They do not if its destination is presumed broken.
    pub(super) is_expected: bool,
    /// The version of its row, if it is an offer to a broker that answers none.
    pub(super) stalled: Option<Position>,
}

/// Returns the bundles that are offered, being released to a broker, or assigned, except the
/// `retried` ones.
pub(super) fn in_table(
    table: &Table,
    avoided: &BTreeMap<BrokerId, Avoided>,
    retried: &BTreeSet<BundleId>,
) -> BTreeMap<BundleId, InFlight> {
    let offered = table.offers().map(|(bundle, _)| bundle);
    let changing = offered.chain(table.in_flight().map(|(bundle, _)| bundle));
    changing
        .filter(|bundle| !retried.contains(*bundle))
        .filter_map(|bundle| Some((bundle, table.destination(bundle)?.broker()?)))
        .map(|(bundle, to)| {
            let avoided = avoided.get(to);
            let stall = table
                .offer(bundle)
                .and(avoided)
                .and_then(|avoided| avoided.stall);
            let in_flight = InFlight {
                from: holder(table, bundle).cloned(),
                to: to.clone(),
                is_expected: avoided.is_none_or(Avoided::is_awaited),
                stalled: stall.and(table.get(bundle)).map(|row| row.version),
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
#[derive(Debug, Default)]
pub(super) struct Projection {
    /// The bundles that a round has seen in flight, until the reports have caught up.
    tracked: BTreeMap<BundleId, Tracked>,
}

#[derive(Debug, Default)]
struct Tracked {
    /// As last reported: for a while, neither end of a move may report the bundle.
    footprint: Footprint,
    /// The first round that saw the move ended. Only later reports are sure to show that.
    ended: Option<Tick>,
}

impl Projection {
    /// Tracks the bundles that a broker reports and another one holds. A new leader has not seen
    /// their moves.
    pub(super) fn adopt(&mut self, table: &Table, load: &ClusterLoad) {
        for (broker, reported) in &load.brokers {
            for bundle in reported.bundles.keys() {
                if holder(table, bundle).is_some_and(|holder| holder != broker) {
                    self.tracked.entry(bundle.clone()).or_default();
                }
            }
        }
    }

    /// Counts each bundle of `moving` for its destination, and each one whose move has ended for
    /// its holder.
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
        self.tracked.retain(|bundle, tracked| {
            let is_moving = moving.contains_key(bundle);
            let is_open = is_moving || misplaced.contains(bundle);
            let found = target(bundle).and_then(|to| Some((to, load.brokers.get_mut(to)?)));
            let Some((to, reported)) = found else {
                return is_open;
            };
            // A report from before the end of the move cannot list the bundle yet.
            let may_lag = is_moving || reported.age >= now.since(*tracked.ended.get_or_insert(now));
            let is_missing = (may_lag || is_open) && !reported.bundles.contains_key(bundle);
            if is_missing {
                let profile = profiles.entry(to.clone()).or_default();
                tracked.footprint.add(bundle, reported, profile);
            }
            is_open || is_missing
        });
    }
}
