//! The part of a broker's report that moves with one bundle.

use super::dimension::{Dimension, Report};
use super::series::INFERENCE_FACTOR_MAX;
use crate::ids::{BrokerId, BundleId};
use crate::planner::{
    BrokerLoad, BundleLoad, ClusterLoad, MEASURED_METRIC, Profile, Profiles, ResourceKind, Traffic,
    Weights,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What one bundle adds to the report of its broker. The default is a bundle of unknown load.
#[derive(Clone, Debug, Default)]
pub(crate) struct Footprint {
    load: Option<BundleLoad>,
    resources: Vec<(ResourceKind, f64)>,
    metrics: Vec<MetricAmount>,
}

#[derive(Clone, Debug)]
struct MetricAmount {
    name: String,
    amount: f64,
    /// Whether brokers list the metric by bundle.
    is_listed: bool,
}

impl Footprint {
    /// Estimates the footprint of each bundle that `is_selected` accepts. Returns each footprint
    /// with its bundle and the broker that reports that bundle.
    pub(crate) fn measure(
        load: &ClusterLoad,
        profiles: &Profiles,
        is_selected: impl Fn(&BrokerId, &BundleId) -> bool,
    ) -> Vec<(BrokerId, BundleId, Self)> {
        let weights = Weights {
            direct_memory: 1.0,
            ..Weights::default()
        };
        let reports = Report::all(load, profiles);
        let dimensions = Dimension::all(&reports, weights, &BTreeMap::new());
        let mut measured = Vec::new();
        for report in &reports {
            let mut factors: Option<Vec<f64>> = None;
            let bundles = report.load.bundles.iter();
            for (bundle, &load) in bundles.filter(|(bundle, _)| is_selected(report.id, bundle)) {
                let factor = |dimension| factor(dimension, report);
                let factors =
                    factors.get_or_insert_with(|| dimensions.iter().map(factor).collect());
                let mut footprint = Self {
                    load,
                    ..Self::default()
                };
                let traffic = load.map(|load| load.short_term);
                for (dimension, factor) in dimensions.iter().zip(factors) {
                    if let Some(amount) = dimension.amount(report, bundle, traffic.as_ref()) {
                        footprint.note(dimension, amount * *factor);
                    }
                }
                measured.push((report.id.clone(), bundle.clone(), footprint));
            }
        }
        measured
    }

    fn note(&mut self, dimension: &Dimension, amount: f64) {
        if let Some(kind) = dimension.resource() {
            self.resources.push((kind, amount));
        } else if dimension.is_metric() {
            self.metrics.push(MetricAmount {
                name: dimension.name.clone(),
                amount,
                is_listed: !dimension.is_inferred(),
            });
        }
    }

    /// Removes the bundle from a broker's report.
    pub(crate) fn remove(
        &self,
        bundle: &BundleId,
        load: &mut BrokerLoad,
        profile: Option<&mut Arc<Profile>>,
    ) {
        load.bundles.remove(bundle);
        self.change_totals(load, -1.0);
        if let Some(profile) = profile {
            self.change_metrics(bundle, profile, -1.0);
        }
    }

    /// Adds the bundle to a broker's report.
    pub(crate) fn add(&self, bundle: &BundleId, load: &mut BrokerLoad, profile: &mut Arc<Profile>) {
        load.bundles.insert(bundle.clone(), self.load);
        self.change_totals(load, 1.0);
        self.change_metrics(bundle, profile, 1.0);
    }

    fn change_totals(&self, load: &mut BrokerLoad, sign: f64) {
        for (kind, amount) in &self.resources {
            if let Some(resource) = load.resource_mut(*kind) {
                change(&mut resource.usage, sign * amount);
            }
        }
        let Some(moved) = self.load else { return };
        change_traffic(&mut load.traffic, &moved.short_term, sign);
        if let Some(total) = &mut load.long_term {
            change_traffic(total, &moved.long_term.unwrap_or(moved.short_term), sign);
        }
    }

    fn change_metrics(&self, bundle: &BundleId, profile: &mut Arc<Profile>, sign: f64) {
        let cpu = self.resources.iter().find(|it| it.0 == ResourceKind::Cpu);
        let cpu = profile.cpu_by_bundle().and(cpu).map(|it| MetricAmount {
            name: MEASURED_METRIC.to_owned(),
            amount: it.1,
            is_listed: true,
        });
        for moved in self.metrics.iter().chain(&cpu) {
            let metrics = &mut Arc::make_mut(profile).metrics;
            let metric = metrics.entry(moved.name.clone()).or_default();
            if !moved.is_listed {
                metric.usage.get_or_insert(0.0);
            } else if sign > 0.0 {
                metric.bundles.insert(bundle.clone(), moved.amount);
            } else {
                metric.bundles.remove(bundle);
            }
            if let Some(usage) = &mut metric.usage {
                change(usage, sign * moved.amount);
            }
        }
    }
}

/// Returns the factor that scales the inferred loads of a broker's bundles so that they add up to
/// its usage. The factor is capped as in the estimator, and the remaining usage is attributed to
/// other programs.
fn factor(dimension: &Dimension, report: &Report<'_>) -> f64 {
    let amount = |(bundle, load): (_, &Option<BundleLoad>)| {
        dimension.amount(report, bundle, load.as_ref().map(|load| &load.short_term))
    };
    let bundles: f64 = report.load.bundles.iter().filter_map(amount).sum();
    let usage = dimension.usage(report);
    let usage = usage.filter(|_| dimension.is_inferred() && bundles > 0.0);
    usage.map_or(1.0, |usage| (usage / bundles).min(INFERENCE_FACTOR_MAX))
}

fn change_traffic(total: &mut Traffic, by: &Traffic, sign: f64) {
    if by.is_sound() {
        change(&mut total.message_rate_in, sign * by.message_rate_in);
        change(&mut total.message_rate_out, sign * by.message_rate_out);
        change(&mut total.throughput_in, sign * by.throughput_in);
        change(&mut total.throughput_out, sign * by.throughput_out);
    }
}

/// Adds `by` to a reported number, stopping at 0. A negative number or NaN is left unchanged, so
/// that it stays invalid.
fn change(number: &mut f64, by: f64) {
    if *number >= 0.0 {
        *number = (*number + by).max(0.0);
    }
}
