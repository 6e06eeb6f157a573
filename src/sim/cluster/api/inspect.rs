//! Methods that inspect a cluster.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Fence, Position};
use crate::log::{MemberLog, Members};
use crate::protocol::{CloseReport, Protocol};
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::runtime::trace::Trace;
use crate::sim::cluster::state::SimulatedCluster;
use crate::table::Table;
use std::sync::Arc;

impl SimulatedCluster {
    /// The ownership table according to the whole log.
    #[must_use]
    pub fn table(&self) -> &Table {
        &self.history.table
    }

    /// The members according to the whole log.
    #[must_use]
    pub fn members(&self) -> &Members {
        &self.history.members
    }

    /// The log that all brokers share.
    #[must_use]
    pub fn log(&self) -> &Arc<dyn MemberLog> {
        &self.log
    }

    /// The next position that will be written.
    #[must_use]
    pub fn end(&self) -> Position {
        self.history.table.next()
    }

    /// The protocol state of a broker, if it is running.
    #[must_use]
    pub fn protocol(&self, broker: &BrokerId) -> Option<&Protocol> {
        self.running(broker).map(|id| &self.node(id).protocol)
    }

    /// The time on the clock of a running broker.
    #[must_use]
    pub fn clock_of(&self, broker: &BrokerId) -> Option<Tick> {
        Some(self.node(self.running(broker)?).clock.local(self.now()))
    }

    /// The running brokers, in order.
    pub fn running_brokers(&self) -> impl Iterator<Item = &BrokerId> {
        self.brokers
            .iter()
            .filter(|(_, id)| self.node(**id).state == ProcessState::Running)
            .map(|(broker, _)| broker)
    }

    /// The fencing token with which a broker currently serves a bundle, or `None` if it does not.
    #[must_use]
    pub fn is_mine(&self, broker: &BrokerId, bundle: &BundleId) -> Option<Fence> {
        let id = self.running(broker)?;
        self.node(id).is_mine(self.now(), bundle)
    }

    /// How many bundles have an owner, or are being assigned.
    pub(in crate::sim) const fn assigned_count(&self) -> usize {
        self.history.assigned
    }

    /// How many bundles the running brokers serve.
    pub(in crate::sim) fn served_count(&self) -> usize {
        let running = self
            .nodes
            .iter()
            .filter(|node| node.state == ProcessState::Running);
        running.map(|node| node.serves.len()).sum()
    }

    /// The report of the broker's last graceful shutdown, or `None` if its last process did not
    /// close gracefully.
    #[must_use]
    pub fn close_report(&self, broker: &BrokerId) -> Option<&CloseReport> {
        let id = self.brokers.get(broker)?;
        self.node(*id).closed.as_ref()
    }

    /// What happened, line by line.
    #[must_use]
    pub fn trace(&self) -> &Trace {
        &self.trace
    }

    /// How many events were processed.
    #[must_use]
    pub fn event_count(&self) -> u64 {
        self.event_count
    }

    /// The number of writes that storage accepted, and of writes from former owners that it
    /// rejected.
    #[must_use]
    pub fn writes(&self) -> (u64, u64) {
        (self.register_storage.written, self.register_storage.refused)
    }
}
