//! Lets a strategy that plans by resource usage and traffic balance a single number: a metric of
//! the application, or the CPU time that brokers measure by bundle.
//!
//! The number replaces both: it scores the brokers, and it sizes the bundles.

use crate::planner::common::model::{Dimension, Report, substitute_metric};
use crate::planner::{
    BrokerLoad, BrokerVerdict, BundleLoad, ClusterLoad, Findings, KeepReason, Plan, Profiles,
    Resource, Score, StopReason, Traffic, Weights,
};

/// A cluster with one metric in place of CPU usage and message rates.
pub(in crate::planner) struct MetricLoad {
    pub(in crate::planner) load: ClusterLoad,
    /// The score of every broker if all were equally loaded, in points.
    level: f64,
    name: String,
    pub(in crate::planner) has_limit: bool,
}

impl MetricLoad {
    /// Converts the reports so that the [substitute metric](substitute_metric) takes the place of
    /// CPU usage and traffic. Returns `None` if there is no such metric.
    pub(in crate::planner) fn new(
        load: &ClusterLoad,
        profiles: &Profiles,
        weights: Weights,
    ) -> Option<Self> {
        let reports = Report::all(load, profiles);
        let metric = substitute_metric(&reports, weights)?;
        Some(Self::convert(load, &reports, metric))
    }

    /// Converts the reports so that the CPU time of each bundle takes the place of its traffic.
    /// Returns `None` if no broker measures that time.
    pub(in crate::planner) fn of_cpu(load: &ClusterLoad, profiles: &Profiles) -> Option<Self> {
        let reports = Report::all(load, profiles);
        let cpu = Dimension::measured_cpu(&reports)?;
        Some(Self::convert(load, &reports, cpu))
    }

    fn convert(load: &ClusterLoad, reports: &[Report<'_>], metric: Dimension) -> Self {
        let convert = |report: &Report<'_>| (report.id.clone(), convert(report, &metric));
        let mut converted: ClusterLoad = reports.iter().map(convert).collect();
        converted.recently_moved.clone_from(&load.recently_moved);
        let gauges = || converted.brokers.values().filter_map(|broker| broker.cpu);
        let usage: f64 = gauges().map(|gauge| gauge.usage).sum();
        let limit: f64 = gauges().map(|gauge| gauge.limit).sum();
        Self {
            level: 100.0 * usage / limit,
            load: converted,
            name: metric.name,
            has_limit: metric.has_limit,
        }
    }

    /// Replaces the metric's values in a plan with the reported traffic, so that the plan shows no
    /// rates that nobody reported. Returns the brokers' scores by the metric.
    pub(in crate::planner) fn restore(&self, plan: &mut Plan, reported: &ClusterLoad) -> Findings {
        for planned in &mut plan.moves {
            let owner = reported.brokers.get(&planned.from);
            let bundle = owner.and_then(|owner| *owner.bundles.get(&planned.bundle)?);
            planned.load = bundle.unwrap_or_default().short_term;
        }
        for pair in &mut plan.pairs {
            pair.amount = None;
        }
        let mut findings = Findings::default();
        for (broker, verdict) in &mut plan.brokers {
            let Some(points) = verdict.score.as_ref().map(|score| score.points) else {
                continue;
            };
            verdict.score = Some(Score::from_points(points));
            let scores = [(self.name.clone(), points)];
            findings.scores.insert(broker.clone(), scores.into());
            self.reword(verdict, points);
        }
        findings
    }

    /// Replaces the reasons in a verdict that mention message rates, which mean nothing for a
    /// metric.
    fn reword(&self, verdict: &mut BrokerVerdict, points: f64) {
        verdict.amount = None;
        if let Some(
            StopReason::BelowMinimum { .. }
            | StopReason::NoBundleFits { .. }
            | StopReason::WouldNotGain { .. },
        ) = verdict.stopped
        {
            let level = self.level;
            verdict.stopped = Some(StopReason::NothingHelps { points, level });
        }
        for (_, reason) in &mut verdict.kept {
            match reason {
                KeepReason::TooBig { .. } => *reason = KeepReason::NoRoom,
                KeepReason::Idle => *reason = KeepReason::Weightless,
                _ => {}
            }
        }
    }
}

/// Returns a report with the metric as CPU usage and as message rate.
///
/// A broker that owns bundles and does not report the metric gets no score: it would seem empty.
fn convert(report: &Report<'_>, metric: &Dimension) -> BrokerLoad {
    let traffic = |amount| Traffic {
        message_rate_in: amount,
        ..Traffic::default()
    };
    let bundles = report.load.bundles.iter().map(|(bundle, load)| {
        let amount = metric.amount(report, bundle, load.as_ref().map(|load| &load.short_term));
        let converted = amount.map(|amount| BundleLoad {
            short_term: traffic(amount),
            ..load.unwrap_or_default()
        });
        (bundle.clone(), converted)
    });
    // `transfer` needs the report's `age` and `since_unload` for measured CPU time. A metric of the
    // application has none.
    let times = metric.resource().map(|_| report.load);
    let usage = metric.usage(report);
    let usage = usage.or(report.load.bundles.is_empty().then_some(0.0));
    BrokerLoad {
        cpu: usage.map(|usage| Resource::new(usage, 100.0 / metric.slope(report))),
        traffic: traffic(usage.unwrap_or(0.0)),
        bundles: bundles.collect(),
        age: times.map(|load| load.age).unwrap_or_default(),
        since_unload: times.and_then(|load| load.since_unload),
        ..BrokerLoad::default()
    }
}
