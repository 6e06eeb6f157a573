//! Three broker processes that serve counters over HTTP.

use super::{Counter, Engine, ProcessCluster};
use crate::{Process, TIMEOUT, eventually, free_address, until_within};
use deedbook::BrokerId;
use deedbook::clock::{BootClock, Clock};
use std::net::TcpStream;
use std::process::{Command, ExitStatus};

pub const BROKERS: usize = 3;

/// Brokers that keep their addresses across restarts, and the counters that clients increment.
pub struct CounterService<E> {
    pub counters: Vec<Counter>,
    /// The names of the brokers, which are also the addresses that they listen on.
    pub names: [BrokerId; BROKERS],
    processes: [Option<Process>; BROKERS],
    pub cluster: ProcessCluster<E>,
}

impl<E: Engine> CounterService<E> {
    /// Chooses the addresses of the brokers, without starting any.
    pub fn new(cluster: ProcessCluster<E>) -> Self {
        Self {
            counters: Vec::new(),
            names: std::array::from_fn(|_| free_address().parse().unwrap()),
            processes: Default::default(),
            cluster,
        }
    }

    pub fn process(&self, index: usize) -> &Process {
        self.processes[index].as_ref().expect("the broker runs")
    }

    pub fn leader(&self) -> usize {
        self.index_of(&self.cluster.leader().broker)
    }

    /// Returns the index of the broker that last incremented a counter. Waits if none has yet.
    pub fn owner(&self, counter: usize) -> usize {
        let counter = &self.counters[counter];
        self.index_of(&eventually("the counter is served", || counter.broker()))
    }

    /// Returns the indexes of the counters that the broker at `index` was the last to increment.
    pub fn counters_of(&self, index: usize) -> Vec<usize> {
        let all = 0..self.counters.len();
        all.filter(|counter| self.owner(*counter) == index)
            .collect()
    }

    /// Waits until this many new requests have succeeded for each counter.
    pub fn wait_for_increments(&self, count: usize) {
        let start = BootClock.now();
        for counter in &self.counters {
            // A takeover by release 0.1.0 takes 25 s even on an idle machine.
            until_within(&counter.path, 2 * TIMEOUT, || {
                counter.increments_since(start) >= count
            });
        }
    }

    /// Starts a broker, and waits until it listens. Returns `false` if it exits instead.
    #[must_use]
    pub fn try_start(&mut self, index: usize, mut command: Command) -> bool {
        assert!(self.processes[index].is_none(), "the broker already runs");
        let name = self.names[index].as_str();
        let listens = |_| TcpStream::connect(name).is_ok();
        self.processes[index] = self.cluster.try_start(name, &mut command, listens);
        self.processes[index].is_some()
    }

    /// Sends a signal to a broker, and waits for its exit.
    pub fn end(&mut self, index: usize, signal: &str) -> ExitStatus {
        let process = self.processes[index].take();
        process.expect("the broker runs").end(signal)
    }

    fn index_of(&self, broker: &BrokerId) -> usize {
        self.names.iter().position(|name| name == broker).unwrap()
    }
}
