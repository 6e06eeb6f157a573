//! The load of a scenario: the true load, and the reports that the leader has received.

use super::reporter::Reporter;
use crate::planner::{ClusterLoad, Placement};
use crate::sim::load::{KeyedRng, LoadModel};
use crate::sim::scenario::Scenario;

/// The true load of all simulated brokers, and the load reports that they send.
#[derive(Debug)]
pub(super) struct Loads {
    pub(super) model: LoadModel,
    pub(super) reporter: Reporter,
}

impl Loads {
    /// Creates the seeded load model of a scenario, with no reports sent yet.
    pub(super) fn new(scenario: &Scenario) -> Self {
        Self {
            model: scenario.load.clone().seeded(scenario.seed),
            reporter: Reporter::new(
                scenario.reporting.clone(),
                KeyedRng::new(scenario.seed),
                scenario.constraints.clone(),
                scenario.owners.keys(),
            ),
        }
    }

    /// Passes the load reports in `known` to `placement`, with the brokers' metrics, labels and
    /// move costs.
    pub(super) fn show(&self, known: &ClusterLoad, placement: &mut dyn Placement) {
        placement.observe_profiles(&self.model.profiles(known));
        // Simulated brokers have no extra load at startup, so all count as established.
        placement.observe_established(&Vec::from_iter(known.brokers.keys().cloned()));
        placement.observe(known);
    }
}
