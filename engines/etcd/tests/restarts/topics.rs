//! The counter service of these tests: twelve topics in a bundle each, on one fenced storage.

use crate::broker::{NAMESPACE, topic};
use crate::kv::{Fences, Storage};
use crate::process::{Program, Settings};
use crate::remote;
use deedbook::BundleId;
use deedbook_test_support::TIMEOUT;
use deedbook_test_support::cluster::{
    BROKERS, Connection, Counter, CounterService, LONG_TTL, Operator, ProcessCluster, Response,
};
use deedbook_test_support::etcd::Etcd;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const TOPICS: usize = 12;

/// How long a client waits after a response. Every measured pause includes this.
const PACE: Duration = Duration::from_millis(5);

pub(crate) struct Topics {
    pub(crate) service: CounterService<Etcd>,
    /// The settings for processes that are started from now on.
    pub(crate) settings: Settings,
    bundles: Vec<BundleId>,
    storage: Arc<Storage>,
    pub(crate) storage_address: SocketAddr,
}

impl Topics {
    /// Starts everything. Each broker serves four topics.
    pub(crate) fn start(settings: Settings) -> Self {
        let storage = Arc::new(Storage::new(Fences::Checked));
        let mut topics = Self {
            service: CounterService::new(ProcessCluster::new(Etcd::one(), settings.session)),
            settings,
            bundles: Vec::new(),
            storage_address: remote::serve(storage.clone()).unwrap(),
            storage,
        };
        topics.bundles =
            topics.operate(|operator| operator.create_bundles(NAMESPACE, TOPICS as u32));
        (0..BROKERS).for_each(|index| topics.start_broker(index));
        for bundle in &topics.bundles {
            let mut paths = (0..10_000).map(|number| format!("/topic-{number}"));
            let path = paths.find(|path| bundle.range().contains(topic(path).key()));
            let counter = Counter::new(&path.unwrap());
            counter.add_client(&topics.service.names, PACE);
            topics.service.counters.push(counter);
        }
        topics.spread();
        topics
    }

    pub(crate) fn start_broker(&mut self, index: usize) {
        let command = self.settings.command(self.storage_address);
        assert!(self.service.try_start(index, command), "the broker exited");
    }

    /// Sends commands over a temporary connection. A connection that has had a session reports
    /// expired leases, which would help brokers of release 0.1.0.
    pub(crate) fn operate<T>(&self, commands: impl FnOnce(&Operator) -> T) -> T {
        let operator = self.service.cluster.operator(LONG_TTL);
        let result = commands(&operator);
        operator.close(TIMEOUT).wait().unwrap();
        result
    }

    pub(crate) fn transfer(&self, operator: &Operator, topic: usize, to: usize) {
        operator.give(&self.bundles[topic], &self.service.names[to]);
    }

    /// Gives the topics to the brokers in turn.
    pub(crate) fn spread(&self) {
        self.wait_served();
        self.operate(|operator| {
            (0..TOPICS).for_each(|topic| self.transfer(operator, topic, topic % BROKERS));
        });
        self.wait_served();
    }

    /// Drains a broker, and returns when it has no bundle left.
    pub(crate) fn drain(&self, index: usize) {
        let mut connection = Connection::open(&self.service.names[index]).unwrap();
        assert_eq!(connection.post("/drain").unwrap(), Response::Value(0));
    }

    pub(crate) fn wait_served(&self) {
        self.service.wait_for_increments(1);
    }

    pub(crate) fn protocol_version(&self) -> u32 {
        self.service
            .cluster
            .read(|table| table.facts().rules_version)
    }

    /// Checks that all topics are served, and that no increment was lost or repeated.
    pub(crate) fn check(self) {
        self.wait_served();
        // The axum example forgets its counts with each move.
        if self.settings.program != Program::Axum {
            assert_eq!(self.storage.violations(), 0);
            for counter in &self.service.counters {
                assert_eq!(counter.violations(), [""; 0]);
            }
        }
    }
}
