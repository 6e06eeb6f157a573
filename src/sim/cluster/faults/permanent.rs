//! Faults that never end: some brokers become healthy, and the others stay broken.

use super::broken_hooks::NEVER;
use super::hook_fault::{HookFault, HookKind};
use super::injection::Injector;
use super::kinds::FaultKind;
use crate::ids::BrokerId;
use crate::sim::cluster::broker::network::Link;
use std::collections::BTreeSet;

impl Injector<'_> {
    /// Ends the faults of the `healthy` brokers and of the log's disk, and makes the connection and
    /// hook faults of the other brokers permanent. Each of those also gets a random fault from
    /// `kinds`, if that kind has a permanent form.
    pub(in crate::sim) fn make_faults_permanent(
        &mut self,
        healthy: BTreeSet<BrokerId>,
        kinds: &[FaultKind],
    ) {
        let now = self.cluster.now();
        let broken = self
            .cluster
            .world
            .brokers
            .keys()
            .filter(|name| !healthy.contains(*name));
        let broken: Vec<(BrokerId, Link)> = broken
            .map(|broker| {
                let link = self
                    .cluster
                    .world
                    .running(broker)
                    .map(|id| &self.cluster.world.node(id).link);
                let permanent = link.map(|link| link.made_permanent(now));
                (broker.clone(), permanent.unwrap_or_default())
            })
            .collect();
        self.end_cluster_faults();
        let spares_healthy = |fault: &HookFault| healthy.iter().all(|name| fault.spares(name));
        self.cluster.faults.make_hook_faults_permanent(
            &mut self.cluster.world,
            spares_healthy,
            500,
        );
        self.cluster.faults.begin_permanent(healthy, now);
        for (broker, mut link) in broken {
            let kind = self.cluster.world.rng.pick(kinds).copied();
            self.add_permanent_fault(&broker, kind, &mut link);
            if !link.is_healthy(now) || !link.passes_health_check(now) {
                let what = format_args!("{broker} permanently loses {}", link.missing(now));
                self.cluster.world.trace_fault(what);
            }
            if let Some(id) = self.cluster.world.running(&broker) {
                self.cluster.world.node_mut(id).link = link.clone();
            }
            self.cluster.faults.set_permanent_link(broker, link);
        }
    }

    fn add_permanent_fault(&mut self, broker: &BrokerId, kind: Option<FaultKind>, link: &mut Link) {
        let fault = match kind {
            Some(FaultKind::CutLog | FaultKind::LogOutage) => {
                link.tail_cut = NEVER;
                link.appends_cut = NEVER;
                return;
            }
            Some(FaultKind::SlowTail | FaultKind::RepeatedTail) => return link.tail_cut = NEVER,
            Some(FaultKind::LostAppends) => return link.appends_cut = NEVER,
            Some(FaultKind::FullDisk) => return link.appends_refused = NEVER,
            Some(FaultKind::CutRegistry) => return link.registry_cut = NEVER,
            Some(FaultKind::FailingHealthCheck) => return link.check_fails = NEVER,
            Some(FaultKind::HangingHealthCheck) => return link.check_hangs = NEVER,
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
        let fault = match self.cluster.world.rng.below(2) {
            0 => fault.in_hook(HookKind::Acquire),
            _ => fault,
        };
        self.cluster.break_hooks(fault.on_broker(broker.clone()));
    }

    /// Kills all processes of a broker, which does not start again.
    fn take_down(&mut self, broker: &BrokerId) {
        let cluster = &mut *self.cluster;
        for id in cluster.world.node_ids() {
            if cluster.world.node(id).broker == *broker {
                cluster.end_node(id, "is killed permanently");
            }
        }
        cluster.faults.keep_down(broker.clone());
    }

    /// Kills a random running broker permanently, unless only one is running.
    pub(in crate::sim) fn take_down_random_broker(&mut self) {
        let running: Vec<BrokerId> = self.cluster.running_brokers().cloned().collect();
        let lost = self.cluster.world.rng.pick(&running).cloned();
        let Some(broker) = lost.filter(|_| running.len() > 1) else {
            return;
        };
        self.take_down(&broker);
    }
}
