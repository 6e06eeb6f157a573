//! The estimate in the form of load reports, for the strategies that plan by resources and traffic.

use super::dimension::{Dimension, Report};
use super::estimator::Estimator;
use super::level::Smoothing;
use super::node::Node;
use crate::ids::{BrokerId, BundleId};
use crate::planner::engine::worth::Uncertainty;
use crate::planner::{
    BrokerLoad, ClusterLoad, Context, Mode, Plan, Profiles, Traffic, Weights, score,
};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Levels have single precision. An estimate within this share of a report is that report.
const ROUNDING: f64 = 1e-5;

/// The reports of one round, with the lasting load in place of the present one.
#[derive(Debug)]
pub(crate) struct LastingLoad<'a> {
    pub(crate) load: Cow<'a, ClusterLoad>,
    /// Whether a move may raise the sum of the squared scores if it brings two scores together.
    /// That sum is lowest where large machines are hotter than small ones. A leader therefore
    /// allows this, while callers of `Shedder::plan` are promised that the sum falls.
    pub(crate) equalizes_scores: bool,
    reported: &'a ClusterLoad,
    weights: Weights,
    /// Only of the brokers that have noise.
    uncertainties: BTreeMap<BrokerId, Uncertainty>,
}

impl<'a> LastingLoad<'a> {
    /// Records one round in the estimator. Invalid numbers stay as they were reported.
    pub(in crate::planner) fn observe(
        estimator: &mut Estimator,
        reported: &'a ClusterLoad,
        weights: Weights,
        context: &Context,
    ) -> Self {
        let no_metrics = Profiles::new();
        let reports = Report::all(reported, &no_metrics);
        let mut dimensions = Vec::from(Dimension::of_traffic());
        dimensions.extend(Dimension::all(&reports, weights, &BTreeMap::new()));
        let smoothing = Smoothing::after(context.elapsed);

        let mut load = Cow::Borrowed(reported);
        let mut uncertainties = BTreeMap::new();
        for node in estimator.observe(&reports, &dimensions, smoothing, context.noise) {
            if node.uncertainty().noise > ROUNDING * node.score() {
                uncertainties.insert(node.report.id.clone(), node.uncertainty());
            }
            let mut gauges = node.gauges.iter();
            if gauges.any(|gauge| gauge.surplus.abs() > ROUNDING * gauge.usage)
                && let Some(report) = load.to_mut().brokers.get_mut(node.report.id)
            {
                replace_load(report, &node, &dimensions);
            }
        }
        Self {
            load,
            equalizes_scores: context.observed.is_some(),
            reported,
            weights,
            uncertainties,
        }
    }

    pub(crate) fn uncertainty(&self, broker: &BrokerId) -> Uncertainty {
        self.uncertainties.get(broker).copied().unwrap_or_default()
    }

    /// Returns the reported traffic of a bundle; `None` if it needs no lookup, because all
    /// estimates equal the reports.
    pub(crate) fn present(&self, broker: &BrokerId, bundle: &BundleId) -> Option<Traffic> {
        if matches!(self.load, Cow::Borrowed(_)) {
            return None;
        }
        let load = self.reported.brokers.get(broker)?.bundles.get(bundle)?;
        load.map(|load| load.short_term)
    }

    /// Puts the reported scores and traffic into a plan, and the lasting scores beside them.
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
            replace_traffic(
                &mut load.short_term,
                levels.iter().map(|level| level.value()),
            );
        }
    }
}

/// The first estimates are those of [`Dimension::of_traffic`].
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
