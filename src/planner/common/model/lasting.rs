//! The estimate in the form of load reports, for the strategies that plan by resources and traffic.

use super::amounts::Amounts;
use super::dimension::{Dimension, Report};
use super::estimator::Estimator;
use super::level::{ROUNDING, Smoothing};
use super::node::Node;
use super::scoring::FULL_POINTS;
use crate::ids::{BrokerId, BundleId};
use crate::planner::common::idle_spread::IdleSpread;
use crate::planner::common::worth::Uncertainty;
use crate::planner::{
    BrokerLoad, ClusterLoad, Context, Mode, Plan, Profiles, Traffic, Weights, score,
};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

static NO_METRICS: Profiles = Profiles::new();

/// The reports of one round, with the estimate of sustained load in place of the reported load.
#[derive(Debug)]
pub(crate) struct LastingLoad<'a> {
    /// The reports with the estimated load; `None` if all estimates equal the reported load.
    estimated: Option<Arc<ClusterLoad>>,
    /// Whether a move that narrows a gap may raise the sum of the squared scores. See
    /// [`Context::equalizes_scores`].
    pub(crate) equalizes_scores: bool,
    /// Whether thresholds and amounts adapt to the cluster's overall load. See
    /// [`Context::uses_level`].
    pub(crate) uses_level: bool,
    /// The score that no broker should exceed; infinite if scores only compare the brokers.
    pub(crate) limit_points: f64,
    reported: Cow<'a, ClusterLoad>,
    weights: Weights,
    /// The uncertainty of each broker's score. Empty if no broker's load is noisy.
    uncertainties: BTreeMap<BrokerId, Uncertainty>,
}

impl<'a> LastingLoad<'a> {
    /// Records one round of reports in the estimator, and returns the sustained load. Invalid
    /// numbers stay as they were reported.
    pub(in crate::planner) fn observe(
        estimator: &mut Estimator,
        reported: &'a ClusterLoad,
        weights: Weights,
        context: &Context,
    ) -> Self {
        estimator.follow_meter(&Report::all(reported, &context.profiles));
        let reported = reported.with_totals();
        let reports = Report::all(&reported, &NO_METRICS);
        let mut dimensions = Vec::from(Dimension::of_traffic());
        dimensions.extend(Dimension::all(&reports, weights, &BTreeMap::new()));
        let smoothing = Smoothing::after(context.elapsed);

        let previous = std::mem::take(&mut estimator.lasting_reports);
        let nodes = estimator.observe(&reports, &dimensions, smoothing, context.noise);
        let mut uncertainties = BTreeMap::new();
        if nodes
            .iter()
            .any(|node| node.uncertainty().noise > ROUNDING * node.score())
        {
            uncertainties.extend(
                nodes
                    .iter()
                    .map(|node| (node.report.id.clone(), node.uncertainty())),
            );
        }
        let mut estimated = None;
        if nodes.iter().any(differs_from_report) {
            let spare = Arc::into_inner(previous).unwrap_or_default();
            let load = Arc::new(estimate_reports(&reported, &nodes, &dimensions, spare));
            estimator.lasting_reports = Arc::clone(&load);
            estimated = Some(load);
        }
        Self {
            estimated,
            equalizes_scores: context.equalizes_scores,
            uses_level: context.uses_level(),
            limit_points: FULL_POINTS,
            reported,
            weights,
            uncertainties,
        }
    }

    pub(crate) fn load(&self) -> &ClusterLoad {
        self.estimated.as_deref().unwrap_or(&self.reported)
    }

    pub(in crate::planner) fn idle_spread(&self) -> IdleSpread<'_> {
        let reports = Report::all(self.load(), &NO_METRICS);
        let dimensions = Dimension::all(&reports, self.weights, &BTreeMap::new());
        IdleSpread::new(
            &reports,
            &dimensions,
            &Amounts::reported(&reports, &dimensions),
        )
    }

    pub(crate) fn uncertainty(&self, broker: &BrokerId) -> Uncertainty {
        self.uncertainties.get(broker).copied().unwrap_or_default()
    }

    /// Returns a bundle's traffic as `broker` reported it, rather than its estimate. Returns `None`
    /// if that traffic is unknown, or if all estimates equal the reports, so that there is nothing
    /// to correct.
    pub(crate) fn present(&self, broker: &BrokerId, bundle: &BundleId) -> Option<Traffic> {
        self.estimated.as_ref()?;
        let load = self.reported.brokers.get(broker)?.bundles.get(bundle)?;
        load.map(|load| load.short_term)
    }

    /// Replaces the estimated scores and traffic in `plan` with the reported ones. An estimated
    /// score that differs is kept in the verdict's `smoothed`, unless that field is already set.
    pub(crate) fn restore_reported(&self, plan: &mut Plan) {
        for planned in &mut plan.moves {
            planned.load = self
                .present(&planned.from, &planned.bundle)
                .unwrap_or(planned.load);
        }
        for (verdict, report) in plan
            .brokers
            .values_mut()
            .zip(self.reported.brokers.values())
        {
            let reported = score(report, self.weights, Mode::Safe);
            if reported != verdict.score {
                let lasting = std::mem::replace(&mut verdict.score, reported);
                verdict.smoothed = verdict.smoothed.or(lasting.map(|score| score.points));
            }
        }
    }
}

impl Estimator {
    /// Records one round of reports for planning splits or merges, and returns the sustained load.
    /// Each round counts as one minute, whatever the real interval.
    pub(crate) fn lasting<'a>(&mut self, reported: &'a ClusterLoad) -> LastingLoad<'a> {
        LastingLoad::observe(self, reported, Weights::default(), &Context::default())
    }
}

fn differs_from_report(node: &Node<'_>) -> bool {
    node.gauges
        .iter()
        .any(|gauge| gauge.surplus.abs() > ROUNDING * gauge.usage)
}

/// Returns a copy of the reports in which the estimated sustained loads from `nodes` replace the
/// reported loads. Reuses the memory of `spare`.
fn estimate_reports(
    reported: &ClusterLoad,
    nodes: &[Node<'_>],
    dimensions: &[Dimension],
    mut spare: ClusterLoad,
) -> ClusterLoad {
    let mut nodes = nodes
        .iter()
        .filter(|node| differs_from_report(node))
        .peekable();
    let brokers = reported.brokers.iter().map(|(id, report)| {
        let mut copy = copy_report(report, spare.brokers.remove(id).unwrap_or_default());
        if let Some(node) = nodes.next_if(|node| node.report.id == id) {
            replace_load(&mut copy, node, dimensions);
        }
        (id.clone(), copy)
    });
    ClusterLoad {
        brokers: brokers.collect(),
        recently_moved: reported.recently_moved.clone(),
    }
}

fn copy_report(report: &BrokerLoad, spare: BrokerLoad) -> BrokerLoad {
    let mut bundles = spare.bundles;
    if bundles.len() != report.bundles.len() {
        return report.clone();
    }
    for ((known, copy), (bundle, load)) in bundles.iter_mut().zip(&report.bundles) {
        if known != bundle {
            return report.clone();
        }
        *copy = *load;
    }
    BrokerLoad {
        bundles,
        preallocated: report.preallocated.clone(),
        smoothed: report.smoothed.clone(),
        ..*report
    }
}

fn replace_load(report: &mut BrokerLoad, node: &Node<'_>, dimensions: &[Dimension]) {
    for (dimension, gauge) in dimensions.iter().zip(&node.gauges) {
        if dimension.usage(&node.report).is_some()
            && let Some(resource) = dimension
                .resource()
                .and_then(|kind| report.resource_mut(kind))
        {
            replace(&mut resource.usage, gauge.usage);
        }
    }
    let totals = node.gauges.iter().map(|gauge| gauge.usage);
    replace_traffic(&mut report.traffic, totals);
    let rows = node.levels.chunks_exact(dimensions.len());
    for (load, levels) in report.bundles.values_mut().zip(rows) {
        if let Some(load) = load {
            // While all load pauses, the average is 0 and the levels do not count.
            let estimates = levels.iter().zip(&node.gauges).map(|(level, gauge)| {
                if gauge.average > 0.0 {
                    level.value()
                } else {
                    0.0
                }
            });
            replace_traffic(&mut load.short_term, estimates);
        }
    }
}

/// Overwrites valid traffic with the first four `estimates`, which are in the order of
/// [`Dimension::of_traffic`].
fn replace_traffic(traffic: &mut Traffic, estimates: impl Iterator<Item = f64>) {
    if traffic.is_sound() {
        let Traffic {
            message_rate_in,
            message_rate_out,
            throughput_in,
            throughput_out,
        } = traffic;
        let rates = [
            message_rate_in,
            message_rate_out,
            throughput_in,
            throughput_out,
        ];
        for (rate, estimate) in rates.into_iter().zip(estimates) {
            replace(rate, estimate);
        }
    }
}

fn replace(reported: &mut f64, estimate: f64) {
    if (estimate - *reported).abs() > ROUNDING * *reported {
        *reported = estimate.max(0.0);
    }
}
