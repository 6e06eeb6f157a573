//! Faults that never end: some brokers become healthy, and the others stay broken.

use super::broken_hooks::NEVER;
use super::hook_fault::{HookFault, HookKind};
use super::kinds::FaultKind;
use crate::ids::BrokerId;
use crate::sim::cluster::broker::network::Link;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::state::SimulatedCluster;
use std::collections::BTreeSet;

impl SimulatedCluster {
    /// Ends the faults of the `healthy` brokers and of the log's disk, and makes all others
    /// permanent. Each other broker also gets a new fault of one of the `kinds`.
    pub(in crate::sim) fn make_faults_permanent(
        &mut self,
        healthy: BTreeSet<BrokerId>,
        kinds: &[FaultKind],
    ) {
        let now = self.now();
        let broken = self.brokers.keys().filter(|name| !healthy.contains(*name));
        let broken: Vec<(BrokerId, Link)> = broken
            .map(|broker| {
                let link = self.running(broker).map(|id| &self.node(id).link);
                let permanent = link.map(|link| link.made_permanent(now));
                (broker.clone(), permanent.unwrap_or_default())
            })
            .collect();
        self.end_cluster_faults();
        let spares_healthy = |fault: &HookFault| healthy.iter().all(|name| fault.spares(name));
        self.make_hook_faults_permanent(spares_healthy, 500);
        (self.permanent.healthy, self.permanent.since) = (healthy, now);
        for (broker, mut link) in broken {
            let kind = self.rng.pick(kinds).copied();
            self.add_permanent_fault(&broker, kind, &mut link);
            if !link.is_healthy(now) {
                let what = format_args!("{broker} permanently loses {}", link.missing(now));
                self.trace.line(now, format_args!("fault"), what);
            }
            if let Some(id) = self.running(&broker) {
                self.node_mut(id).link = link.clone();
            }
            self.permanent.links.insert(broker, link);
        }
    }

    fn add_permanent_fault(&mut self, broker: &BrokerId, kind: Option<FaultKind>, link: &mut Link) {
        let fault = match kind {
            Some(FaultKind::CutLog | FaultKind::LogOutage) => {
                return (link.tail_cut, link.appends_cut) = (NEVER, NEVER);
            }
            Some(FaultKind::SlowTail | FaultKind::RepeatedTail) => return link.tail_cut = NEVER,
            Some(FaultKind::LostAppends) => return link.appends_cut = NEVER,
            Some(FaultKind::FullDisk) => return link.appends_refused = NEVER,
            Some(FaultKind::CutRegistry) => return link.registry_cut = NEVER,
            Some(
                FaultKind::Crash | FaultKind::Death | FaultKind::Pause | FaultKind::KilledHost,
            ) => {
                return self.take_down(broker);
            }
            Some(FaultKind::FailingHooks | FaultKind::BadHooks | FaultKind::StorageOutage) => {
                HookFault::fails()
            }
            Some(FaultKind::PanickingHooks) => HookFault::panics(),
            Some(FaultKind::HangingHooks | FaultKind::StuckHooks) => HookFault::hangs(),
            Some(FaultKind::RetryingHooks) => HookFault::retries(),
            _ => return,
        };
        // A broker that prepares successfully and then fails to acquire is the harder one to avoid.
        let fault = match self.rng.below(2) {
            0 => fault.in_hook(HookKind::Acquire),
            _ => fault,
        };
        self.break_hooks(fault.on_broker(broker.clone()));
    }

    /// Kills all processes of a broker, which does not start again.
    pub(in crate::sim) fn take_down(&mut self, broker: &BrokerId) {
        for id in (0..self.nodes.len()).map(NodeId) {
            if self.node(id).broker == *broker {
                self.end_node(id, "is killed permanently");
            }
        }
        self.permanent.down.insert(broker.clone());
    }
}
