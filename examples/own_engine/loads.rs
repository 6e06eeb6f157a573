//! The engine's transport for load reports, which `RemoteLoads` turns into a complete load store.

use super::store::Connection;
use deedbook::balance::remote_loads::{Fetched, Transport};
use deedbook::ids::BrokerId;
use deedbook::pending::{self, Pending};
use deedbook::planner::{BrokerLoad, LoadReport, Profile};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a report is kept, so that those of former brokers do not pile up.
const RETENTION: Duration = Duration::from_secs(600);

impl Transport for Connection {
    fn send(&self, reports: BTreeMap<BrokerId, LoadReport>) -> Pending<()> {
        // Like `append`, this must not wait for I/O. If it fails, the next report replaces this one.
        if let Ok(mut data) = self.transaction() {
            let now = self.store.clock.now();
            data.loads
                .retain(|_, stored| now.since(stored.written_at) < RETENTION);
            for (broker, report) in reports {
                // The profile holds the numbers of `balance_by`, so both parts are needed.
                let bytes = serde_json::to_vec(&(report.load, report.profile));
                data.put_load(broker, bytes.expect("a report can be serialised"), now);
            }
        }
        pending::ready(())
    }

    fn fetch(&self, known: &BTreeMap<BrokerId, u64>) -> Option<Vec<Fetched>> {
        let data = self.transaction().ok()?;
        let fetched = data.loads.iter().map(|(broker, stored)| {
            let is_new = known.get(broker) != Some(&stored.stamp);
            let report = is_new.then(|| decode(&stored.bytes)).flatten();
            (broker.clone(), report.map(|report| (stored.stamp, report)))
        });
        Some(fetched.collect())
    }
}

fn decode(bytes: &[u8]) -> Option<LoadReport> {
    let (load, profile): (BrokerLoad, Profile) = serde_json::from_slice(bytes).ok()?;
    let mut report = LoadReport::from(load);
    report.profile = profile;
    Some(report)
}
