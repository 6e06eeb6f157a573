//! Builds a load model from recorded reports, and finds the brokers and bundles that it has at a
//! given time.

use super::demand::Demands;
use super::machine::Machine;
use super::model::{LoadModel, Moment};
use crate::ids::{BrokerId, BundleId};
use crate::planner::ClusterLoad;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

impl LoadModel {
    /// Creates a model with constant load from one set of reports. The model reproduces `reports`
    /// while bundles stay with their reported owners, and predicts the usage if they move.
    #[must_use]
    pub fn from_reports(reports: &ClusterLoad) -> Self {
        Self::recorded([(Duration::ZERO, reports)])
    }

    /// Creates a model that replays a series of reports, each given with its time since the start.
    /// A report applies until the next one, and the first also applies before its time.
    #[must_use]
    pub fn recorded<'a>(history: impl IntoIterator<Item = (Duration, &'a ClusterLoad)>) -> Self {
        let history = Vec::from_iter(history);
        let reports = history.iter().flat_map(|(_, load)| load.brokers.values());
        let mut cpus = reports.filter_map(|report| report.cpu);
        let exceeds_limit = cpus.any(|cpu| cpu.limit > 0.0 && cpu.usage > cpu.limit);
        let moments = history.into_iter().map(|(from, reports)| Moment {
            from,
            machines: Machine::all_from(reports),
            demands: Demands::reported(reports),
            owners: (reports.brokers.iter())
                .map(|(broker, load)| (broker.clone(), load.bundles.keys().cloned().collect()))
                .collect(),
        });
        let mut model = Self::new(moments.collect(), Vec::new());
        model.enforces_cpu_limit = !exceeds_limit;
        model
    }

    /// Returns every broker that the model has at any time, sorted by name.
    pub fn brokers(&self) -> impl Iterator<Item = &BrokerId> {
        self.brokers.iter()
    }

    /// Returns the bundles of all recorded reports. A bundle occurs once for each report that lists
    /// it.
    #[doc(hidden)]
    pub fn recorded_bundles(&self) -> impl Iterator<Item = &BundleId> {
        let owners = self.moments.iter().map(|moment| &moment.owners);
        owners.flat_map(BTreeMap::values).flatten()
    }

    /// Returns the recorded bundles of each broker at the times `earlier` and `later`, or `None` if
    /// the same report applies at both.
    pub(in crate::sim) fn recorded_change(
        &self,
        earlier: Duration,
        later: Duration,
    ) -> Option<[&BTreeMap<BrokerId, BTreeSet<BundleId>>; 2]> {
        let before = self.moment(earlier)?;
        let after = self.moment(later)?;
        (before.from != after.from).then_some([&before.owners, &after.owners])
    }

    /// Returns whether the model has this broker at any time.
    #[must_use]
    pub fn has(&self, broker: &BrokerId) -> bool {
        self.brokers.contains(broker)
    }

    pub(super) fn moment(&self, at: Duration) -> Option<&Moment> {
        let after = self.moments.partition_point(|moment| moment.from <= at);
        self.moments.get(after.saturating_sub(1))
    }
}
