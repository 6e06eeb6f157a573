//! Where brokers publish their load, and the leader reads it.

use crate::clock::{Clock, Tick};
use crate::ids::BrokerId;
use crate::planner::{BrokerLoad, LoadReport, Profile, Profiles};
use crate::sync::Mutex;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

/// The newest report of one broker.
#[derive(Clone, Debug, PartialEq)]
pub struct Reported {
    /// The broker that published the report.
    pub broker: BrokerId,
    /// The load that the broker reported.
    pub load: BrokerLoad,
    /// When the report arrived, by the clock of the reader.
    pub at: Tick,
}

/// Where the brokers of a cluster publish their load.
///
/// For a store on a server, use [`RemoteLoads`](super::remote_loads::RemoteLoads), which follows
/// these rules. Any other implementation must
///
/// - keep the newest report of each broker, and no other;
/// - give the arrival time of each report by the clock of the reader, never by that of the writer;
/// - accept a report without blocking, because the caller may be an async task;
/// - implement [`publish_report`](Self::publish_report) and [`profiles`](Self::profiles), if reports
///   have metrics or labels, as those of `balance_by` do. Otherwise these are ignored, and the
///   leader lists a [problem](crate::Status::problems).
pub trait LoadStore: Debug + Send + Sync {
    /// Replaces the report of a broker.
    fn publish(&self, broker: &BrokerId, load: BrokerLoad);

    /// Replaces the report of a broker, with its profile. Default: drops the profile.
    fn publish_report(&self, broker: &BrokerId, report: LoadReport) {
        self.publish(broker, report.load);
    }

    /// Returns the profiles of the reports that were collected last, or newer ones. Never waits.
    /// Default: there are none.
    fn profiles(&self) -> Profiles {
        Profiles::new()
    }

    /// Returns the newest report of each broker, however old.
    fn collect(&self) -> Vec<Reported>;

    /// Returns the newest report of each broker, if the store can do so without waiting for
    /// anything outside this process. Default: `None`; then [`collect`](Self::collect) is called on
    /// a thread that may block.
    fn collect_now(&self) -> Option<Vec<Reported>> {
        None
    }

    /// Returns the newest report of each broker, for a caller that reads too rarely to justify the
    /// memory of a cache. Returns `None` if the reports are unavailable.
    #[doc(hidden)]
    fn collect_uncached(&self) -> Option<Vec<Reported>> {
        Some(self.collect())
    }
}

/// The load store of a cluster within one process.
///
/// # Examples
///
/// ```
/// use deedbook::balance::{LoadStore, MemoryLoadStore};
/// use deedbook::clock::BootClock;
/// use deedbook::planner::BrokerLoad;
/// use std::sync::Arc;
///
/// let store = MemoryLoadStore::new(Arc::new(BootClock));
/// store.publish(&"broker-1:8080".parse()?, BrokerLoad::default());
/// store.publish(&"broker-1:8080".parse()?, BrokerLoad::default());
/// assert_eq!(store.collect().len(), 1);
/// # Ok::<(), deedbook::ids::Error>(())
/// ```
#[derive(Debug)]
pub struct MemoryLoadStore {
    clock: Arc<dyn Clock>,
    /// Guards the reports, for as long as it takes to copy them.
    reports: Mutex<BTreeMap<BrokerId, StoredReport>>,
}

#[derive(Debug)]
struct StoredReport {
    reported: Reported,
    profile: Arc<Profile>,
}

impl MemoryLoadStore {
    /// Creates an empty store.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            reports: Mutex::default(),
        }
    }
}

impl LoadStore for MemoryLoadStore {
    fn publish(&self, broker: &BrokerId, load: BrokerLoad) {
        self.publish_report(broker, load.into());
    }

    fn publish_report(&self, broker: &BrokerId, report: LoadReport) {
        let reported = Reported {
            broker: broker.clone(),
            load: report.load,
            at: self.clock.now(),
        };
        let stored = StoredReport {
            reported,
            profile: Arc::new(report.profile),
        };
        self.reports.lock().insert(broker.clone(), stored);
    }

    fn profiles(&self) -> Profiles {
        let reports = self.reports.lock();
        reports
            .iter()
            .map(|(broker, stored)| (broker.clone(), Arc::clone(&stored.profile)))
            .collect()
    }

    fn collect(&self) -> Vec<Reported> {
        self.reports
            .lock()
            .values()
            .map(|stored| stored.reported.clone())
            .collect()
    }

    fn collect_now(&self) -> Option<Vec<Reported>> {
        Some(self.collect())
    }
}
