//! The load reports of brokers, and their faults.
//!
//! A planner may derive any moves from a report: they are requests like any others, with the
//! version of the row that the planner saw. So a wrong report can do no harm.

use crate::balance::Reported;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::planner::{BrokerLoad, Resource};
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::faults::kinds::FaultKind;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::load::broker_load;
use crate::sim::rng::Rng;
use std::time::Duration;

impl SimulatedCluster {
    /// Publishes a load report for every running process.
    pub(in crate::sim) fn report_loads(&mut self) {
        let now = self.now();
        for index in 0..self.nodes.len() {
            let node = self.node(NodeId(index));
            if node.state != ProcessState::Running {
                continue;
            }
            let broker = node.broker.clone();
            let fault = self.reports.faults.get(&broker);
            let fault = fault
                .filter(|(_, until)| *until > now)
                .map(|(kind, _)| *kind);
            let bundles: Vec<BundleId> = match fault {
                Some(FaultKind::LostReports) => {
                    self.reports.arrived.remove(&broker);
                    continue;
                }
                Some(FaultKind::LateReports) => continue,
                Some(FaultKind::StaleReports) => {
                    let last = self.reports.arrived.get_mut(&broker);
                    last.into_iter().for_each(|(at, _)| *at = now);
                    continue;
                }
                // It claims the bundles of others.
                Some(FaultKind::WrongReports) => {
                    let rows = self.history.table.rows();
                    rows.map(|(bundle, _)| bundle.clone()).collect()
                }
                _ => node
                    .protocol
                    .held()
                    .map(|(bundle, _)| bundle.clone())
                    .collect(),
            };
            let mut load = draw_load(&mut self.rng, bundles);
            if fault == Some(FaultKind::WrongReports) {
                let impossible = [f64::NAN, f64::INFINITY, -1.0, 1e300];
                let usage = self.rng.pick(&impossible).copied();
                load.cpu = usage.map(|usage| Resource::new(usage, 100.0));
            }
            self.reports.arrived.insert(broker, (now, load));
        }
    }

    /// The reports of all brokers, as a process sees them by its own clock.
    pub(in crate::sim) fn reports_at(&self, id: NodeId) -> Vec<Reported> {
        let clock = self.node(id).clock;
        let arrived = self.reports.arrived.iter();
        let reported = |(broker, (at, load)): (&BrokerId, &(Tick, BrokerLoad))| Reported {
            broker: broker.clone(),
            load: load.clone(),
            at: clock.local(*at),
        };
        arrived.map(reported).collect()
    }

    /// A process's report of its own load.
    pub(in crate::sim) fn own_report(&self, id: NodeId) -> Option<(BrokerId, BrokerLoad)> {
        let broker = &self.node(id).broker;
        let (_, load) = self.reports.arrived.get(broker)?;
        Some((broker.clone(), load.clone()))
    }

    /// Injects a temporary fault into a broker's reports.
    pub(in crate::sim) fn inject_report_fault(
        &mut self,
        broker: &BrokerId,
        kind: FaultKind,
        time: Duration,
    ) {
        let until = self.now().after(time);
        self.reports.faults.insert(broker.clone(), (kind, until));
    }
}

/// Draws a load that is independent of the previous one.
fn draw_load(rng: &mut Rng, bundles: Vec<BundleId>) -> BrokerLoad {
    let percent = rng.below(100) as f64;
    let messages = |bundle| (bundle, 2.0 * rng.below(10_000) as f64);
    broker_load(percent, bundles.into_iter().map(messages))
}
