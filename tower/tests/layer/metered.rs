//! A broker with `balance_by_cpu`, and a clock that the test advances.

use crate::setup::until;
use deedbook::channel::Builder;
use deedbook::clock::{Clock, ManualClock};
use deedbook::ids::LogId;
use deedbook::log::MemoryLog;
use deedbook::{BundleId, Channel, Cluster};
use std::sync::Arc;
use std::time::Duration;

/// The default time between two reports. Each covers two of these.
const INTERVAL: Duration = Duration::from_secs(30);

/// Loads are compared in whole units of CPU time, which is far above the error of a measurement.
pub(crate) const UNIT: Duration = Duration::from_millis(40);

pub(crate) struct MeteredBroker<T = ()> {
    clock: Arc<ManualClock>,
    cluster: Cluster,
    pub(crate) channel: Channel<T>,
}

impl<T> MeteredBroker<T> {
    /// Starts a broker that has served the bundles for two intervals. Each is a whole namespace.
    pub(crate) async fn start(bundles: &[BundleId], configure: fn(Builder) -> Builder<T>) -> Self {
        let clock = Arc::new(ManualClock::default());
        let log = Arc::new(MemoryLog::new(LogId::new(7), clock.clone()));
        let cluster = Cluster::embedded(log, clock.clone(), 1_000_000 * INTERVAL);
        let builder = Channel::join(cluster.clone(), "owner:80".parse().unwrap());
        let channel = configure(builder).balance_by_cpu().start().unwrap();
        channel.ready().await.unwrap();
        for bundle in bundles {
            let created = channel.ensure_namespace(bundle.namespace(), None);
            created.result().await.unwrap();
            channel.place(bundle).result().await.unwrap();
        }
        let broker = Self {
            clock,
            cluster,
            channel,
        };
        until(|| {
            broker.clock.advance(INTERVAL / 100);
            broker.wake();
            let reports = broker.cluster.loads().collect();
            reports.iter().any(|it| !it.load.bundles.is_empty())
        })
        .await;
        broker.end_interval().await;
        broker.end_interval().await;
        broker
    }

    /// Makes the broker read the clock, because its threads sleep in real time.
    fn wake(&self) {
        self.channel.constrain(Default::default());
    }

    /// Advances the clock to the next report, and waits for that report.
    pub(crate) async fn end_interval(&self) {
        self.clock.advance(INTERVAL);
        let broker = self.channel.status().broker;
        until(|| {
            self.wake();
            let mut reports = self.cluster.loads().collect().into_iter();
            reports.any(|it| it.broker == broker && it.at == self.clock.now())
        })
        .await;
    }

    /// Returns a bundle's load in the last report, in multiples of [`UNIT`].
    pub(crate) fn units(&self, bundle: &BundleId) -> f64 {
        let profile = &self.cluster.loads().profiles()[&self.channel.status().broker];
        let cores = profile.metrics["load"].bundles[bundle];
        (cores * (2 * INTERVAL).div_duration_f64(UNIT)).round()
    }
}
