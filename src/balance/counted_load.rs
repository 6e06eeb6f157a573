//! Synthetic load reports, derived from bundle counts.

use super::load_store::Reported;
use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::planner::{BrokerLoad, BundleLoad, Profiles, Resource, Traffic};
use crate::table::Table;
use std::collections::BTreeMap;

/// Returns the reports that `brokers` would publish if all bundles were equally busy.
pub(super) fn count(now: Tick, table: &Table, brokers: &[BrokerId]) -> Vec<Reported> {
    let traffic_of = |count| Traffic {
        message_rate_in: count,
        ..Traffic::default()
    };
    let unit_load = BundleLoad {
        short_term: traffic_of(1.0),
        ..BundleLoad::default()
    };
    let mut reports = list(now, table, brokers);
    let total: usize = reports.iter().map(|report| report.load.bundles.len()).sum();
    for Reported { load, .. } in &mut reports {
        let count = load.bundles.len() as f64;
        // Strategies compare resource usage, so a broker's share of the bundles stands in for it.
        load.cpu = Some(Resource::new(count, total.max(1) as f64));
        load.traffic = traffic_of(count);
        for bundle_load in load.bundles.values_mut() {
            *bundle_load = Some(unit_load);
        }
    }
    reports
}

/// Returns a report for each of `brokers` that lists its bundles without any load.
pub(super) fn list(now: Tick, table: &Table, brokers: &[BrokerId]) -> Vec<Reported> {
    let mut loads: BTreeMap<&BrokerId, BrokerLoad> = BTreeMap::new();
    for holder in table.holders() {
        let held = table
            .held_by(holder)
            .map(|(bundle, _)| (bundle.clone(), None));
        let load = loads.entry(&holder.broker).or_default();
        load.bundles.extend(held);
    }
    let report = |broker: &BrokerId| Reported {
        broker: broker.clone(),
        load: loads.remove(broker).unwrap_or_default(),
        at: now,
    };
    brokers.iter().map(report).collect()
}

/// Whether some broker reports a resource or a metric.
pub(super) fn has_numbers<'a>(
    mut loads: impl Iterator<Item = &'a BrokerLoad>,
    profiles: &Profiles,
) -> bool {
    let resource = |load: &BrokerLoad| {
        load.cpu
            .or(load.direct_memory)
            .or(load.bandwidth_in)
            .or(load.bandwidth_out)
    };
    loads.any(|load| resource(load).is_some())
        || profiles.values().any(|profile| !profile.metrics.is_empty())
}
