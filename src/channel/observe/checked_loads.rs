//! Notices a load store that drops the profiles of reports, as one with only the required methods
//! does. The numbers of `balance_by` are in the profile, so nothing would be balanced.
//!
//! The check uses the reads that the broker makes anyway. The leader reads in every round; other
//! brokers may read too rarely to notice.

use super::failures::{Failures, Source};
use crate::balance::{LoadStore, Reported};
use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::planner::{BrokerLoad, LoadReport, Profile, Profiles};
use crate::sync::Mutex;
use std::sync::Arc;

/// The maximum number of load reports that can be read back without their profile before that is
/// listed as a problem. A few are expected, because earlier reports that never had a profile can
/// still be in the store or on their way to it.
const BARE_REPORTS_MAX: u32 = 3;

const PROBLEM: &str = "the load store drops the metrics and labels of load reports, such as the \
    numbers of `balance_by`; build it on `RemoteLoads` and store `LoadReport::profile`, or implement \
    `LoadStore::publish_report` and `LoadStore::profiles`";

/// One broker's view of the load store, which compares what it publishes with what it reads back.
#[derive(Debug)]
pub(crate) struct CheckedLoads {
    store: Arc<dyn LoadStore>,
    broker: BrokerId,
    failures: Arc<Failures>,
    /// Guards the state of the check. Held to update that state and the listed problem together,
    /// but never during a call to the store.
    check: Mutex<Check>,
}

#[derive(Debug)]
enum Check {
    /// No check is needed, because the broker's last load report had no profile that the store
    /// could drop.
    Unneeded,
    /// The check is waiting for a profile. `bare_reports` reports were read back without one, and
    /// `last_at` is the timestamp of the latest.
    Running {
        bare_reports: u32,
        last_at: Option<Tick>,
    },
    /// The store has returned this broker's profile, so it keeps profiles.
    Passed,
}

impl CheckedLoads {
    pub(crate) fn new(
        store: Arc<dyn LoadStore>,
        broker: BrokerId,
        failures: Arc<Failures>,
    ) -> Self {
        let check = Mutex::new(Check::Unneeded);
        Self {
            store,
            broker,
            failures,
            check,
        }
    }

    fn on_publish(&self, broker: &BrokerId, has_profile: bool) {
        // Health reports have other names, and balancing works without them.
        if *broker != self.broker {
            return;
        }
        let mut check = self.check.lock();
        match *check {
            Check::Unneeded if has_profile => {
                *check = Check::Running {
                    bare_reports: 0,
                    last_at: None,
                }
            }
            Check::Running { .. } if !has_profile => {
                *check = Check::Unneeded;
                self.failures.set(Source::LoadStore, None);
            }
            _ => {}
        }
    }

    fn on_collect(&self, reports: &[Reported]) {
        if !matches!(*self.check.lock(), Check::Running { .. }) {
            return;
        }
        let Some(own) = reports.iter().find(|report| report.broker == self.broker) else {
            return;
        };
        let profile = self.store.profiles().remove(&self.broker);
        let mut check = self.check.lock();
        if profile.is_some_and(|profile| *profile != Profile::default()) {
            *check = Check::Passed;
            self.failures.set(Source::LoadStore, None);
        } else if let Check::Running {
            bare_reports,
            last_at,
        } = &mut *check
            && *last_at < Some(own.at)
        {
            *last_at = Some(own.at);
            *bare_reports = bare_reports.saturating_add(1);
            if *bare_reports > BARE_REPORTS_MAX {
                self.failures
                    .set(Source::LoadStore, Some(PROBLEM.to_owned()));
            }
        }
    }
}

impl LoadStore for CheckedLoads {
    fn publish(&self, broker: &BrokerId, load: BrokerLoad) {
        self.on_publish(broker, false);
        self.store.publish(broker, load);
    }

    fn publish_report(&self, broker: &BrokerId, report: LoadReport) {
        self.on_publish(broker, report.profile != Profile::default());
        self.store.publish_report(broker, report);
    }

    fn profiles(&self) -> Profiles {
        self.store.profiles()
    }

    fn collect(&self) -> Vec<Reported> {
        let reports = self.store.collect();
        self.on_collect(&reports);
        reports
    }

    fn collect_now(&self) -> Option<Vec<Reported>> {
        self.store
            .collect_now()
            .inspect(|reports| self.on_collect(reports))
    }

    fn collect_uncached(&self) -> Option<Vec<Reported>> {
        self.store
            .collect_uncached()
            .inspect(|reports| self.on_collect(reports))
    }
}
