//! The expected load of brokers while bundles move, by the resources that are scored.

use deedbook::planner::{
    BrokerLoad, BundleLoad, ClusterLoad, Resource, Settings, Traffic, Weights,
};
use std::cmp::Ordering;

/// Numbers for cpu, direct memory, bandwidth in and bandwidth out.
type ByResource = [f64; 4];

/// What a bundle uses on its broker, in the units of the limits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Needs(ByResource);

/// A broker while bundles come and go.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExpectedLoad {
    /// In the units of the limits.
    used: ByResource,
    /// The points per unit; 0 if the limit is unknown.
    points_per_unit: ByResource,
    bundles: usize,
}

/// The weights that a strategy gives to the resources.
pub(super) fn weights(settings: &Settings) -> Weights {
    match settings {
        Settings::Avg(config) => config.weights,
        Settings::Global(config) => config.avg.weights,
        Settings::Threshold(config) => config.weights,
        Settings::Overload(config) => config.weights,
        Settings::Transfer(config) => config.weights,
        _ => Weights::default(),
    }
}

impl Needs {
    /// CPU and memory follow messages or bytes, whichever is more. A bundle without a known load
    /// counts as an average one.
    pub(super) fn new(bundle: Option<&BundleLoad>, broker: &BrokerLoad) -> Self {
        let average = 1.0 / broker.bundles.len().max(1) as f64;
        let share = |part: fn(&Traffic) -> f64| {
            let all = part(&broker.traffic);
            match bundle {
                None => average,
                Some(stats) if all > 0.0 => part(&stats.short_term) / all,
                Some(_) => 0.0,
            }
        };
        let both = share(Traffic::messages).max(share(Traffic::bytes));
        let (bytes_in, bytes_out) = (
            share(|traffic| traffic.throughput_in),
            share(|traffic| traffic.throughput_out),
        );
        let shares = [both, both, bytes_in, bytes_out];
        let used =
            resources(broker).map(|resource| resource.map_or(0.0, |resource| resource.usage));
        Self(combine(used, shares, |used, share| used * share))
    }
}

impl ExpectedLoad {
    /// The broker as reported.
    pub(super) fn new(broker: &BrokerLoad, weights: Weights) -> Self {
        let (cpu, memory) = (weights.cpu, weights.direct_memory);
        let weights = [cpu, memory, weights.bandwidth_in, weights.bandwidth_out];
        let known = resources(broker);
        let points = known.map(|resource| resource.map_or(0.0, |resource| 100.0 / resource.limit));
        Self {
            used: known.map(|resource| resource.map_or(0.0, |resource| resource.usage)),
            points_per_unit: combine(points, weights, |points, weight| points * weight),
            bundles: broker.bundles.len(),
        }
    }

    /// The same with one more bundle.
    pub(super) fn with(self, Needs(needs): Needs) -> Self {
        let used = combine(self.used, needs, |used, more| used + more);
        let bundles = self.bundles + 1;
        Self {
            used,
            bundles,
            ..self
        }
    }

    /// The same without a bundle.
    pub(super) fn without(self, Needs(needs): Needs) -> Self {
        let used = combine(self.used, needs, |used, less| (used - less).max(0.0));
        let bundles = self.bundles.saturating_sub(1);
        Self {
            used,
            bundles,
            ..self
        }
    }

    /// A bundle's contribution to this broker's score, in points.
    pub(super) fn points(&self, Needs(needs): Needs) -> f64 {
        let points = combine(needs, self.points_per_unit, |needs, points| needs * points);
        points.into_iter().fold(0.0, f64::max)
    }

    /// Compares by the score, and idle brokers by the number of their bundles.
    pub(super) fn compare(&self, other: &Self) -> Ordering {
        let by_score = self.score().total_cmp(&other.score());
        by_score.then(self.bundles.cmp(&other.bundles))
    }

    /// The score in points; infinite if no resource is known, so that such a broker comes last.
    pub(super) fn score(&self) -> f64 {
        if self.points_per_unit.iter().all(|points| *points == 0.0) {
            return f64::INFINITY;
        }
        self.points(Needs(self.used))
    }
}

/// The resources that are scored, as far as their reports are usable.
fn resources(broker: &BrokerLoad) -> [Option<Resource>; 4] {
    let (cpu, memory) = (broker.cpu, broker.direct_memory);
    let all = [cpu, memory, broker.bandwidth_in, broker.bandwidth_out];
    all.map(|resource| resource.filter(|resource| resource.ratio().is_some()))
}

fn combine(a: ByResource, b: ByResource, with: impl Fn(f64, f64) -> f64) -> ByResource {
    let ([a0, a1, a2, a3], [b0, b1, b2, b3]) = (a, b);
    [with(a0, b0), with(a1, b1), with(a2, b2), with(a3, b3)]
}

/// Whether any broker reports the usage of a resource.
pub(super) fn has_resources(load: &ClusterLoad) -> bool {
    load.brokers.values().any(|broker| {
        let bandwidth = broker.bandwidth_in.or(broker.bandwidth_out);
        broker.cpu.or(broker.direct_memory).or(bandwidth).is_some()
    })
}
