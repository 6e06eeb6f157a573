//! A cluster whose brokers measure their load when the test advances the clock.

use crate::setup::*;
use deedbook::channel::Builder;
use deedbook::clock::{Clock, ManualClock};
use deedbook::ids::LogId;
use deedbook::log::MemoryLog;
use deedbook::planner::BrokerLoad;
use deedbook::{Channel, Cluster, Cuts, KeyRange, balance};
use std::sync::Arc;
use std::time::Duration;

/// The default time between two measurements.
pub(crate) const INTERVAL: Duration = Duration::from_secs(30);

/// Brokers in one process, with a clock that the test advances.
pub(crate) struct TestCluster {
    pub(crate) cluster: Cluster,
    pub(crate) clock: Arc<ManualClock>,
}

impl TestCluster {
    pub(crate) fn new() -> Self {
        let clock = Arc::new(ManualClock::default());
        let log = Arc::new(MemoryLog::new(LogId::new(7), clock.clone()));
        let year = Duration::from_secs(365 * 24 * 3600);
        let cluster = Cluster::embedded(log, clock.clone(), year);
        Self { cluster, clock }
    }

    pub(crate) fn join(&self, broker: &str) -> Builder {
        Channel::join(self.cluster.clone(), name(broker))
    }

    /// Starts a broker that measures its traffic, and waits for its first report.
    pub(crate) fn start(&self, builder: Builder) -> Channel {
        self.start_configured(builder.balance_by_traffic())
    }

    pub(crate) fn start_configured(&self, builder: Builder) -> Channel {
        let broker = start(builder);
        advance_until(&self.clock, &[&broker], || {
            self.last_report(&broker).is_some()
        });
        broker
    }

    pub(crate) fn last_report(&self, broker: &Channel) -> Option<balance::Reported> {
        let name = broker.status().broker;
        let mut reports = self.cluster.loads().collect().into_iter();
        reports.find(|report| report.broker == name)
    }

    /// Advances the clock to the next measurement, and returns the reports.
    pub(crate) fn measure_after<const N: usize>(
        &self,
        time: Duration,
        brokers: [&Channel; N],
    ) -> [BrokerLoad; N] {
        self.clock.advance(time);
        brokers.map(|broker| {
            until(|| {
                catch_up(broker);
                self.last_report(broker).unwrap().at == self.clock.now()
            });
            // This wakes the balancer, which sleeps in real time.
            broker.plan_balancing().wait().unwrap();
            self.last_report(broker).unwrap().load
        })
    }
}

/// Gives the broker 24 bundles.
pub(crate) fn fill(broker: &Channel) {
    let namespace = "acme/events".parse().unwrap();
    let created = broker.ensure_namespace(&namespace, Cuts::even(KeyRange::FULL, 24));
    created.wait_result().unwrap();
    broker.place_namespace(&namespace).wait().unwrap();
}
