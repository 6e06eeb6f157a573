//! The application's part of a scenario: its metrics, labels and move costs.

use super::metric::SyntheticMetric;
use super::model::LoadModel;
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::planner::{ClusterLoad, Profile, Profiles};
use std::sync::Arc;
use std::time::Duration;

impl LoadModel {
    /// Adds a metric, which brokers report and which counts in their scores.
    pub fn set_metric(&mut self, name: &str, metric: SyntheticMetric) {
        self.metrics.insert(name.into(), metric);
    }

    /// Returns the usage of a broker's fullest application metric at time `at`, in percent of its
    /// limit, if the broker serves the bundles that `served` yields. Returns 0 without metrics.
    pub(in crate::sim) fn metric_points<'a, I: Iterator<Item = &'a BundleId>>(
        &self,
        served: impl Fn() -> I,
        at: Duration,
    ) -> f64 {
        let points = self.metrics.values().map(|metric| {
            let amounts = served().map(|bundle| metric.amount(bundle, &self.bundle(bundle, at)));
            amounts.sum::<f64>() * metric.slope()
        });
        points.fold(0.0, f64::max)
    }

    /// Gives a broker a label, which it reports.
    pub fn set_label(&mut self, broker: BrokerId, key: &str, value: &str) {
        self.labels
            .entry(broker)
            .or_default()
            .insert(key.into(), value.into());
    }

    /// Sets the extra time for which a bundle of `namespace` is unavailable when the strategy moves
    /// it. Brokers include this cost in their load reports.
    pub fn set_move_cost(&mut self, namespace: Namespace, cost: Duration) {
        self.move_costs.insert(namespace, cost);
    }

    pub(in crate::sim) fn longest_move_cost(&self) -> Duration {
        self.move_costs.values().copied().max().unwrap_or_default()
    }

    pub(in crate::sim) fn move_cost(&self, bundle: &BundleId) -> Option<Duration> {
        self.move_costs.get(bundle.namespace()).copied()
    }

    /// Returns the profile of each broker in `load`: its application metrics, its labels and the
    /// move costs of its bundles.
    pub(in crate::sim) fn profiles(&self, load: &ClusterLoad) -> Profiles {
        let cost = |bundle: &BundleId| {
            self.move_cost(bundle)
                .map(|cost| (bundle.clone(), cost.as_secs_f64()))
        };
        let profiles = load.brokers.iter().map(|(broker, report)| {
            let metrics = self.metrics.iter();
            let profile = Profile {
                labels: self.labels.get(broker).cloned().unwrap_or_default(),
                move_seconds: report.bundles.keys().filter_map(cost).collect(),
                metrics: metrics
                    .map(|(name, it)| (name.clone(), it.reported(report)))
                    .collect(),
            };
            (broker.clone(), Arc::new(profile))
        });
        profiles.collect()
    }
}
