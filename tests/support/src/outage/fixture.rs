//! Starts the processes of the service, and checks their journal.

use super::service::{BUNDLES, NAMESPACE, Writes};
use crate::cluster::{BROKERS, Engine, ProcessCluster};
use crate::postgres::Postgres;
use crate::{Process, TIMEOUT, child_test, until};
use deedbook::BundleId;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Stdio;
use std::time::Duration;

/// Brokers named 0, 1 and 2, each on a host of its own and with a third of the bundles.
pub struct Fixture<E> {
    processes: Vec<Process>,
    bundles: Vec<BundleId>,
    /// The byte offset of the journal's end at the moment when the setup had placed all bundles.
    settled_at: usize,
    pub cluster: ProcessCluster<E>,
}

impl<E: Engine> Fixture<E> {
    /// Starts the brokers, each with its own address of the engine, and waits until every bundle is
    /// written to. The test program must have a test `broker_process` that runs the
    /// [service](super::service::run).
    pub fn start(engine: E, ttl: Duration, addresses: [String; BROKERS], writes: Writes) -> Self {
        let cluster = ProcessCluster::new(engine, ttl);
        let mut processes = Vec::new();
        for (index, address) in addresses.iter().enumerate() {
            let name = index.to_string();
            let mut command = child_test("broker_process");
            command
                .env(E::ADDRESS_VARIABLE, address)
                .env("TMPDIR", cluster.temp_dir(&name));
            writes.pass_to(&mut command);
            processes.push(cluster.start(&name, command.stdin(Stdio::piped())));
        }

        let operator = cluster.operator(TIMEOUT);
        let bundles = operator.create_bundles(NAMESPACE, BUNDLES);
        for (index, bundle) in bundles.iter().enumerate() {
            operator.give(bundle, &(index % BROKERS).to_string().parse().unwrap());
        }
        operator.close(TIMEOUT).wait().unwrap();

        let mut fixture = Self {
            processes,
            bundles,
            settled_at: 0,
            cluster,
        };
        fixture.await_writes();
        fixture.settled_at = fixture.cluster.journal.end();
        fixture
    }

    /// Returns the journal's lines that begin with `prefix` and were added after the setup.
    pub fn events(&self, prefix: &str) -> Vec<String> {
        let mut lines = self.cluster.journal.lines_from(self.settled_at);
        lines.retain(|line| line.starts_with(prefix));
        lines
    }

    pub fn await_event(&self, prefix: &str) {
        until(prefix, || !self.events(prefix).is_empty());
    }

    pub fn await_from_all(&self, event: &str) {
        for broker in 0..BROKERS {
            self.await_event(&format!("{event} {broker}"));
        }
    }

    pub(super) fn await_for_bundles_of_first(&self, event: &str) {
        for bundle in self.bundles.iter().step_by(BROKERS) {
            self.await_event(&format!("{event} 0 {}", bundle.range().lower()));
        }
    }

    /// Waits until each bundle has another acknowledged write.
    pub fn await_writes(&self) {
        let start = self.cluster.journal.end();
        until("each bundle is written to", || {
            self.writes_from(start).len() == self.bundles.len()
        });
    }

    /// How many bundles have been written to by several brokers, since they were in place.
    pub fn moved_bundles(&self) -> usize {
        let writes = self.writes_from(self.settled_at).into_values();
        let brokers = writes.map(|writes| BTreeSet::from_iter(writes.iter().map(|it| it.broker)));
        brokers.filter(|brokers| brokers.len() > 1).count()
    }

    /// Closes the brokers, and checks that no acknowledged write was lost.
    pub fn stop_and_check(&mut self, data: &Postgres) {
        for process in &mut self.processes {
            // `wait` first closes the process's standard input, which makes the broker close.
            assert!(process.wait().unwrap().success());
        }
        let mut acknowledged = 0;
        for (key, writes) in self.writes_from(0) {
            let totals = BTreeSet::from_iter(writes.iter().map(|write| write.total));
            assert_eq!(totals.len(), writes.len(), "{key} has repeated a total");
            let stored = data.admin(&format!("select total from totals where key = {key}"));
            assert!(
                Some(&stored.parse().unwrap()) >= totals.last(),
                "{key} has only {stored}"
            );
            acknowledged += writes.len();
        }
        println!("all {acknowledged} acknowledged writes are stored");
    }

    /// The acknowledged writes, by the first key of their bundle.
    fn writes_from(&self, offset: usize) -> BTreeMap<String, Vec<Write>> {
        let mut writes = BTreeMap::<_, Vec<_>>::new();
        for line in self.cluster.journal.lines_from(offset) {
            if let ["write", broker, key, total] = Vec::from_iter(line.split(' '))[..] {
                let write = Write {
                    broker: broker.parse().unwrap(),
                    total: total.parse().unwrap(),
                };
                writes.entry(key.to_owned()).or_default().push(write);
            }
        }
        writes
    }
}

struct Write {
    broker: usize,
    total: i64,
}
