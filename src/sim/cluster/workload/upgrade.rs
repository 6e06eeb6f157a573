//! A rolling upgrade: brokers of an older version run together with upgraded ones.
//!
//! An older broker announces protocol version 1, and all apply that version until the leader raises
//! it. An older broker that was down at that moment stops reading and gives up its session.

use crate::ids::BrokerId;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::state::RULES_VERSION;

impl SimulatedCluster {
    /// Upgrades the next broker, and schedules the one after it.
    pub(in crate::sim) fn upgrade_next(&mut self) {
        let Some(every) = self.upgrade.every else {
            return;
        };
        let interval = self.rng.between(every);
        self.queue.schedule(interval, Event::Upgrade);
        let older: Vec<BrokerId> = self.upgrade.older.iter().cloned().collect();
        let Some(broker) = self.rng.pick(&older).cloned() else {
            return;
        };
        self.upgrade.older.remove(&broker);
        self.trace_operator(format_args!("upgrades {broker}"));
        if self.rng.per_mille(300) {
            return self.restart(&broker);
        }
        let limit = self.rng.between(every);
        self.close(&broker, limit);
        self.queue.schedule(limit, Event::Start(broker));
    }

    pub(in crate::sim) fn rules_are_raised(&self) -> bool {
        self.table().facts().rules_version == RULES_VERSION
    }

    /// Whether a process is too old for the log's protocol version.
    pub(in crate::sim) fn is_outdated(&self, id: NodeId) -> bool {
        self.node(id).is_old_version && self.rules_are_raised()
    }

    /// Whether any running process is too old for the log's protocol version.
    pub(in crate::sim) fn any_is_outdated(&self) -> bool {
        let mut ids = (0..self.nodes.len()).map(NodeId);
        ids.any(|id| self.node(id).state != ProcessState::Ended && self.is_outdated(id))
    }

    /// Upgrades the brokers that are too old for the log's protocol version. Others may stay older:
    /// brokers of two versions must work together for any length of time.
    pub(in crate::sim) fn end_upgrade(&mut self) {
        self.upgrade.every = None;
        if !self.rules_are_raised() {
            return;
        }
        self.upgrade.older.clear();
        for id in (0..self.nodes.len()).map(NodeId) {
            if self.is_outdated(id) {
                self.end_node(id, "is killed");
            }
        }
    }
}
