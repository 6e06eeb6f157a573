//! The load reports of brokers, and their faults.
//!
//! A planner may derive any moves from a report: they are requests like any others, with the
//! version of the row that the planner saw. So a wrong report can do no harm.

use crate::balance::Reported;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::planner::{BrokerLoad, LoadReport, Profiles, Resource};
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::faults::active::ActiveFaults;
use crate::sim::cluster::faults::kinds::FaultKind;
use crate::sim::cluster::world::World;
use crate::sim::load::broker_load;
use crate::sim::rng::Rng;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The load reports that have arrived.
#[derive(Debug, Default)]
pub(in crate::sim) struct LoadReports {
    /// The newest load report of each broker, with its timestamp on the simulation's clock.
    arrived: BTreeMap<BrokerId, (Tick, BrokerLoad)>,
}

impl LoadReports {
    /// Publishes a random load report for every running process, subject to its broker's report
    /// faults.
    pub(in crate::sim) fn report_loads(&mut self, world: &mut World, faults: &ActiveFaults) {
        let now = world.now();
        for index in 0..world.nodes.len() {
            let node = world.node(NodeId(index));
            if node.state != ProcessState::Running {
                continue;
            }
            let broker = node.broker.clone();
            let fault = faults.report_fault(&broker, now);
            let bundles: Vec<BundleId> = match fault {
                Some(FaultKind::LostReports) => {
                    self.arrived.remove(&broker);
                    continue;
                }
                Some(FaultKind::LateReports) => continue,
                Some(FaultKind::StaleReports) => {
                    let last = self.arrived.get_mut(&broker);
                    last.into_iter().for_each(|(at, _)| *at = now);
                    continue;
                }
                // The faulty broker also claims the bundles of others.
                Some(FaultKind::WrongReports) => {
                    let rows = world.history.table.rows();
                    rows.map(|(bundle, _)| bundle.clone()).collect()
                }
                _ => node
                    .protocol
                    .held()
                    .map(|(bundle, _)| bundle.clone())
                    .collect(),
            };
            let mut load = draw_load(&mut world.rng, bundles);
            if fault == Some(FaultKind::WrongReports) {
                let impossible = [f64::NAN, f64::INFINITY, -1.0, 1e300];
                let usage = world.rng.pick(&impossible).copied();
                load.cpu = usage.map(|usage| Resource::new(usage, 100.0));
            }
            self.arrived.insert(broker, (now, load));
        }
    }

    /// Returns the newest load report of each broker, with timestamps converted to the clock of the
    /// process `id`.
    pub(in crate::sim) fn reports_at(&self, world: &World, id: NodeId) -> Vec<Reported> {
        let clock = world.node(id).clock;
        let arrived = self.arrived.iter();
        let reported = |(broker, (at, load)): (&BrokerId, &(Tick, BrokerLoad))| Reported {
            broker: broker.clone(),
            load: load.clone(),
            at: clock.local(*at),
        };
        arrived.map(reported).collect()
    }

    /// Returns the name and the newest load report of a process's own broker, or `None` if it has
    /// no report.
    pub(in crate::sim) fn own_report(
        &self,
        world: &World,
        id: NodeId,
    ) -> Option<(BrokerId, BrokerLoad)> {
        let broker = &world.node(id).broker;
        let (_, load) = self.arrived.get(broker)?;
        Some((broker.clone(), load.clone()))
    }

    /// Returns a profile for each broker with a report. It has one of two `zone` labels, and a
    /// `queue` metric that copies the CPU usage, including invalid values.
    pub(in crate::sim) fn profiles(&self) -> Profiles {
        let zones = ["0", "1"].into_iter().cycle();
        let reports = self.arrived.iter().zip(zones);
        let profiles = reports.map(|((broker, (_, load)), zone)| {
            let usage = load.cpu.map_or(0.0, |cpu| cpu.usage);
            let report = LoadReport::new().label("zone", zone).usage("queue", usage);
            (broker.clone(), Arc::new(report.profile))
        });
        profiles.collect()
    }
}

/// Draws a load report with random resource usage, and random traffic for each of `bundles`.
fn draw_load(rng: &mut Rng, bundles: Vec<BundleId>) -> BrokerLoad {
    let percent = rng.below(100) as f64;
    let messages = |bundle| (bundle, 2.0 * rng.below(10_000) as f64);
    broker_load(percent, bundles.into_iter().map(messages))
}
