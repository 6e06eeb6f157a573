//! What a strategy balances, so that its placement can measure load in the same way.

use super::dimension::{Dimension, Report};
use crate::planner::{MEASURED_METRIC, Mode, Traffic, Weights, score};
use std::collections::BTreeMap;

/// The score of a broker that has exhausted a resource.
pub(super) const FULL_POINTS: f64 = 100.0;

/// Weights that ignore all resources, so that only application metrics count.
const NO_RESOURCES: Weights = Weights {
    cpu: 0.0,
    direct_memory: 0.0,
    bandwidth_in: 0.0,
    bandwidth_out: 0.0,
};

/// How a strategy scores brokers.
#[derive(Clone, Debug)]
pub(in crate::planner) struct Scoring {
    pub(in crate::planner) weights: Weights,
    /// The weight of each application metric. `None` if a metric counts only as a
    /// [substitute](substitute_metric) for the resources.
    metric_weights: Option<BTreeMap<String, f64>>,
    /// The score that no broker should exceed.
    pub(in crate::planner) limit_points: f64,
}

impl Scoring {
    /// Creates a scoring that measures brokers by their resource usage, and bundles by their
    /// traffic.
    pub(in crate::planner) const fn by_resources(weights: Weights) -> Self {
        Self {
            weights,
            metric_weights: None,
            limit_points: FULL_POINTS,
        }
    }

    /// Includes all application metrics in the score. A metric that `weights` does not list has the
    /// weight 1.
    pub(in crate::planner) fn with_metrics(mut self, weights: BTreeMap<String, f64>) -> Self {
        self.metric_weights = Some(weights);
        self
    }

    pub(in crate::planner) const fn with_limit(mut self, points: f64) -> Self {
        self.limit_points = points;
        self
    }

    /// Whether bundles are measured by their traffic, but no broker reports any. All bundles then
    /// count as idle.
    pub(in crate::planner) fn lacks_traffic(&self, dimensions: &[Dimension]) -> bool {
        let lacks = |it: &Dimension| it.resource().is_some() && it.is_shared_equally();
        self.metric_weights.is_none() && dimensions.iter().any(lacks)
    }

    /// Returns the dimensions that count in these reports.
    pub(in crate::planner) fn dimensions(&self, reports: &[Report<'_>]) -> Vec<Dimension> {
        if let Some(metric_weights) = &self.metric_weights {
            return Dimension::all(reports, self.weights, metric_weights);
        }
        if let Some(metric) = substitute_metric(reports, self.weights) {
            return vec![metric];
        }
        // The strategy cannot plan without scores, but traffic still places better than a count.
        if has_traffic(reports) && !has_scores(reports, self.weights) {
            return Dimension::scored_traffic(reports);
        }
        let without_metrics = Vec::from_iter(reports.iter().map(|report| Report {
            profile: None,
            ..*report
        }));
        Dimension::all(&without_metrics, self.weights, &BTreeMap::new())
    }
}

/// Returns the single quantity to balance in place of resources and traffic, if there is one.
///
/// That is the CPU usage if it is measured by bundle. Otherwise it is the metric `load`, or else
/// the first metric by name, unless the reports have both resource usage and traffic.
pub(in crate::planner) fn substitute_metric(
    reports: &[Report<'_>],
    weights: Weights,
) -> Option<Dimension> {
    if let Some(cpu) = Dimension::measured_cpu(reports) {
        return Some(cpu);
    }
    if has_scores(reports, weights) && has_traffic(reports) {
        return None;
    }
    let dimensions = Dimension::all(reports, NO_RESOURCES, &BTreeMap::new());
    let metrics = dimensions.into_iter().filter(Dimension::is_metric);
    metrics.min_by_key(|metric| metric.name != MEASURED_METRIC)
}

fn has_scores(reports: &[Report<'_>], weights: Weights) -> bool {
    reports
        .iter()
        .any(|report| score(report.load, weights, Mode::Safe).is_some())
}

fn has_traffic(reports: &[Report<'_>]) -> bool {
    reports
        .iter()
        .any(|report| report.load.traffic != Traffic::default())
}
