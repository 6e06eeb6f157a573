//! The server behind the load stores of all pods.

use deedbook::balance::Schedule;
use deedbook::balance::remote_loads::{Fetched, Transport};
use deedbook::clock::{Clock, ManualClock, Tick};
use deedbook::ids::BrokerId;
use deedbook::pending::{self, Pending};
use deedbook::planner::LoadReport;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(super) struct Server {
    clock: ManualClock,
    /// Guards the last report of each broker, with the time of its write.
    reports: Arc<Mutex<BTreeMap<BrokerId, (Tick, LoadReport)>>>,
}

impl Server {
    pub(super) fn new(clock: ManualClock) -> Self {
        let reports = Arc::default();
        Self { clock, reports }
    }

    /// The points and the number of bundles in a broker's last report.
    pub(super) fn reported(&self, broker: &BrokerId) -> Option<(f64, usize)> {
        let reports = self.reports.lock();
        let load = &reports.get(broker)?.1.load;
        Some((load.cpu?.percent()?, load.bundles.len()))
    }
}

impl Transport for Server {
    fn send(&self, sent: BTreeMap<BrokerId, LoadReport>) -> Pending<()> {
        let (now, ttl) = (self.clock.now(), Schedule::default().report_ttl);
        let mut reports = self.reports.lock();
        reports.retain(|_, (written, _)| now.since(*written) <= ttl);
        reports.extend(sent.into_iter().map(|(broker, it)| (broker, (now, it))));
        pending::ready(())
    }

    fn fetch(&self, _: &BTreeMap<BrokerId, u64>) -> Option<Vec<Fetched>> {
        let reports = self.reports.lock().clone().into_iter();
        let stamped = reports.map(|(broker, (written, it))| (broker, Some((written.nanos(), it))));
        Some(stamped.collect())
    }
}
