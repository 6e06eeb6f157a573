//! The brokers and bundles of a model over time: one moment for each recorded report.

use super::demand::Demands;
use super::machine::Machine;
use super::model::{LoadModel, Moment};
use crate::ids::{BrokerId, BundleId};
use crate::planner::ClusterLoad;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

impl LoadModel {
    /// A model that always returns `reports` for the ownership in them.
    #[must_use]
    pub fn from_reports(reports: &ClusterLoad) -> Self {
        Self::recorded([(Duration::ZERO, reports)])
    }

    /// A model that returns each of several reports from its moment on, until the next one. The
    /// first report also holds before its moment.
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

    /// All brokers of the model, by name.
    pub fn brokers(&self) -> impl Iterator<Item = &BrokerId> {
        self.brokers.iter()
    }

    /// The bundles of all recorded reports. A bundle comes once for each report that has it.
    #[doc(hidden)]
    pub fn recorded_bundles(&self) -> impl Iterator<Item = &BundleId> {
        let owners = self.moments.iter().map(|moment| &moment.owners);
        owners.flat_map(BTreeMap::values).flatten()
    }

    /// The recorded bundles of each broker at two times, if different reports hold at these.
    pub(in crate::sim) fn recorded_change(
        &self,
        earlier: Duration,
        later: Duration,
    ) -> Option<[&BTreeMap<BrokerId, BTreeSet<BundleId>>; 2]> {
        let before = self.moment(earlier)?;
        let after = self.moment(later)?;
        (before.from != after.from).then_some([&before.owners, &after.owners])
    }

    /// Whether the model has this broker.
    #[must_use]
    pub fn has(&self, broker: &BrokerId) -> bool {
        self.brokers.contains(broker)
    }

    pub(super) fn moment(&self, at: Duration) -> Option<&Moment> {
        let after = self.moments.partition_point(|moment| moment.from <= at);
        self.moments.get(after.saturating_sub(1))
    }
}
