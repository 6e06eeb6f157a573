//! Methods that inspect a cluster.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Fence, Position};
use crate::log::{MemberLog, Members};
use crate::protocol::{CloseReport, Mine, Protocol};
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::faults::kinds::FaultKind;
use crate::sim::cluster::runtime::trace::Trace;
use crate::sim::cluster::state::SimulatedCluster;
use crate::state::Record;
use crate::table::Table;
use std::collections::BTreeMap;
use std::sync::Arc;

impl SimulatedCluster {
    /// Returns the ownership table after all entries of the log. A broker's own table may lag
    /// behind it.
    #[must_use]
    pub fn table(&self) -> &Table {
        self.world.table()
    }

    /// Returns the sessions and the leader after all records of the log. A broker's own member list
    /// may lag behind.
    #[must_use]
    pub fn members(&self) -> &Members {
        self.world.members()
    }

    /// The log that all brokers share.
    #[must_use]
    pub fn log(&self) -> &Arc<dyn MemberLog> {
        &self.world.log
    }

    /// Returns the next log position that will be written.
    #[must_use]
    pub fn end(&self) -> Position {
        self.world.history.table.next()
    }

    /// Returns a broker's protocol state machine, or `None` if the broker is down or paused.
    #[must_use]
    pub fn protocol(&self, broker: &BrokerId) -> Option<&Protocol> {
        self.world
            .running(broker)
            .map(|id| &self.world.node(id).protocol)
    }

    /// Returns the time on a broker's own clock, or `None` if the broker is down or paused.
    #[must_use]
    pub fn clock_of(&self, broker: &BrokerId) -> Option<Tick> {
        Some(
            self.world
                .node(self.world.running(broker)?)
                .clock
                .local(self.now()),
        )
    }

    /// Returns the brokers that are neither down nor paused, sorted by name.
    pub fn running_brokers(&self) -> impl Iterator<Item = &BrokerId> {
        self.world.running_brokers()
    }

    /// The fencing token with which a broker currently serves a bundle, or `None` if it does not.
    #[must_use]
    pub fn is_mine(&self, broker: &BrokerId, bundle: &BundleId) -> Option<Fence> {
        let id = self.world.running(broker)?;
        self.world.node(id).is_mine(self.now(), bundle)
    }

    /// How many bundles have an owner, or are being assigned.
    pub(in crate::sim) const fn assigned_count(&self) -> usize {
        self.world.history.assigned
    }

    /// How many bundles the running brokers serve.
    pub(in crate::sim) fn served_count(&self) -> usize {
        let running = self
            .world
            .nodes
            .iter()
            .filter(|node| node.state == ProcessState::Running);
        running.map(|node| node.serves.len()).sum()
    }

    /// The report of the broker's last graceful shutdown, or `None` if its last process did not
    /// close gracefully.
    #[must_use]
    pub fn close_report(&self, broker: &BrokerId) -> Option<&CloseReport> {
        let id = self.world.brokers.get(broker)?;
        self.world.node(*id).closed.as_ref()
    }

    /// Returns the trace, which describes the simulation's events as lines of text.
    #[must_use]
    pub fn trace(&self) -> &Trace {
        &self.world.trace
    }

    /// Returns how many events the simulation has processed.
    #[must_use]
    pub fn event_count(&self) -> u64 {
        self.event_count
    }

    /// Returns two counts of simulated clients' writes: those that storage accepted, and those that
    /// it rejected because they came from a former owner. Increments of counters are not included.
    #[must_use]
    pub fn writes(&self) -> (u64, u64) {
        (self.registers.written, self.registers.refused)
    }

    /// Returns whether a broker is running and accepts commands.
    #[must_use]
    pub fn is_ready(&self, broker: &BrokerId) -> bool {
        self.world.running(broker).is_some_and(|id| {
            let node = self.world.node(id);
            node.protocol.is_ready(node.clock.local(self.now()))
        })
    }

    /// Returns the owner of a bundle after all entries of the log, or `None` if the bundle is not
    /// in the state `Owned`.
    #[must_use]
    pub fn owner(&self, bundle: &BundleId) -> Option<&BrokerId> {
        match &self.table().get(bundle)?.record {
            Record::Owned { owner } => Some(&owner.broker),
            _ => None,
        }
    }

    /// Returns what a broker's [`is_mine`](crate::channel::Channel::is_mine) currently says about
    /// `bundle`, or `None` if the broker is down or paused.
    #[must_use]
    pub fn mine(&self, broker: &BrokerId, bundle: &BundleId) -> Option<Mine> {
        let node = self.world.node(self.world.running(broker)?);
        Some(node.protocol.is_mine(node.clock.local(self.now()), bundle))
    }

    /// Returns how many times each kind of fault was injected at random. Faults that a test injects
    /// through methods are not counted.
    #[must_use]
    pub fn fault_counts(&self) -> &BTreeMap<FaultKind, u64> {
        self.faults.counts()
    }
}
