//! One number to balance by: a resource, a metric of the application, or the count of bundles.

use crate::ids::{BrokerId, BundleId};
use crate::planner::input::score;
use crate::planner::{
    BrokerLoad, ClusterLoad, MEASURED_METRIC, Metric, Profile, Profiles, ResourceKind, Traffic,
    Weights,
};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of metrics. The first ones by name are used.
const METRICS_MAX: usize = 32;

/// The score that the average broker gets for a metric that has no reported limit, in points.
const AVERAGE_POINTS: f64 = 50.0;

/// The largest valid value in a report. Sums of values up to it stay finite in single precision.
pub(super) const AMOUNT_MAX: f64 = 1e30;

/// The report of one broker.
#[derive(Clone, Copy, Debug)]
pub(in crate::planner) struct Report<'a> {
    pub(in crate::planner) id: &'a BrokerId,
    pub(in crate::planner) load: &'a BrokerLoad,
    pub(in crate::planner) profile: Option<&'a Profile>,
    /// The CPU usage of each bundle, if the broker measures it. It replaces the estimate from
    /// traffic.
    pub(in crate::planner) cpu_by_bundle: Option<&'a Metric>,
}

/// One quantity to balance by: a resource, an application metric, a traffic rate, or the number of
/// bundles.
#[derive(Clone, Debug)]
pub(in crate::planner) struct Dimension {
    pub(in crate::planner) name: String,
    source: Source,
    weight: f64,
    /// The capacity that is assumed for a broker that reports none.
    limit: f64,
    /// Whether any broker reports a limit. Without one, points only compare the brokers.
    pub(in crate::planner) has_limit: bool,
    /// The rates that convert a bundle's traffic into its load in this dimension. `None` if that
    /// load is not inferred, as when brokers report it for each bundle.
    rates: Option<Rates>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Resource(ResourceKind),
    Metric,
    Count,
    Traffic(Rate),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rate {
    MessagesIn,
    MessagesOut,
    BytesIn,
    BytesOut,
    Messages,
    Bytes,
}

impl Rate {
    fn of(self, traffic: &Traffic) -> f64 {
        match self {
            Self::MessagesIn => traffic.message_rate_in,
            Self::MessagesOut => traffic.message_rate_out,
            Self::BytesIn => traffic.throughput_in,
            Self::BytesOut => traffic.throughput_out,
            Self::Messages => traffic.messages(),
            Self::Bytes => traffic.bytes(),
        }
    }
}

/// The estimated usage per message, per incoming byte, per outgoing byte and per bundle, in that
/// order.
#[derive(Clone, Copy, Debug)]
struct Rates([f64; 4]);

impl<'a> Report<'a> {
    /// Returns the reports of all brokers, sorted by name.
    pub(in crate::planner) fn all(load: &'a ClusterLoad, profiles: &'a Profiles) -> Vec<Self> {
        let report = |(id, load)| {
            let profile = profiles.get(id).map(|profile| &**profile);
            let cpu_by_bundle = profile.and_then(Profile::cpu_by_bundle);
            Self {
                id,
                load,
                profile,
                cpu_by_bundle,
            }
        };
        load.brokers.iter().map(report).collect()
    }

    /// Returns the value of the broker's label `key`, or `None` if the broker has no such label.
    pub(in crate::planner) fn label(&self, key: &str) -> Option<&'a str> {
        self.profile?.labels.get(key).map(String::as_str)
    }

    /// Whether the metric `name` is an independent quantity, rather than the breakdown of the CPU
    /// usage by bundle.
    fn is_own_metric(&self, name: &str) -> bool {
        self.cpu_by_bundle.is_none() || name != MEASURED_METRIC
    }

    /// Whether the report has enough data to score its broker. If `dimensions` include metrics of
    /// the application, a broker that owns bundles must report at least one of those metrics, or it
    /// would seem empty. Without such metrics, the usage of any one dimension is enough.
    pub(in crate::planner) fn is_usable(&self, dimensions: &[Dimension]) -> bool {
        let is_known = |dimension: &Dimension| dimension.usage(self).is_some();
        let metrics = || {
            dimensions
                .iter()
                .filter(|dimension| dimension.source == Source::Metric)
        };
        if metrics().next().is_some() {
            self.load.bundles.is_empty() || metrics().any(is_known)
        } else {
            dimensions.iter().any(is_known)
        }
    }

    /// Returns the traffic of the broker, or that of its bundles if it reports no usable total.
    fn traffic(&self) -> Traffic {
        let total = self.load.traffic;
        if total.is_sound() && total != Traffic::default() {
            return total;
        }
        self.load.bundle_traffic()
    }
}

impl Dimension {
    /// Returns a dimension for each reported resource and metric that has a positive weight. If
    /// there is none, the number of bundles is the only dimension.
    pub(in crate::planner) fn all(
        reports: &[Report<'_>],
        weights: Weights,
        metric_weights: &BTreeMap<String, f64>,
    ) -> Vec<Self> {
        let resources = weights.counted();
        let resources =
            resources.map(|(kind, weight)| (kind.to_string(), Source::Resource(kind), weight));
        let mut names = BTreeSet::new();
        for report in reports {
            let reported = report.profile.into_iter().flat_map(|it| it.metrics.keys());
            names.extend(reported.filter(|name| report.is_own_metric(name)));
        }
        let weight = |name| metric_weights.get(name).copied().unwrap_or(1.0);
        let metrics = names.into_iter().filter(|name| weight(*name) > 0.0);
        let metrics = metrics.map(|name| (name.clone(), Source::Metric, weight(name)));
        let wanted = resources.chain(metrics.take(METRICS_MAX));
        let mut all: Vec<_> = wanted
            .filter_map(|dimension| Self::new(dimension, reports))
            .collect();
        if all.is_empty() {
            all.extend(Self::new(("bundles".into(), Source::Count, 1.0), reports));
        }
        all
    }

    /// Returns the dimension of CPU usage, if any broker measures it by bundle.
    pub(in crate::planner) fn measured_cpu(reports: &[Report<'_>]) -> Option<Self> {
        reports.iter().find_map(|report| report.cpu_by_bundle)?;
        let kind = ResourceKind::Cpu;
        Self::new((kind.to_string(), Source::Resource(kind), 1.0), reports)
    }

    /// Returns a dimension for each traffic rate: messages in and out, and bytes in and out. The
    /// estimator tracks them, but they add nothing to a score.
    pub(super) fn of_traffic() -> [Self; 4] {
        [
            Rate::MessagesIn,
            Rate::MessagesOut,
            Rate::BytesIn,
            Rate::BytesOut,
        ]
        .map(|rate| Self {
            name: String::new(),
            source: Source::Traffic(rate),
            weight: 0.0,
            limit: 1.0,
            has_limit: false,
            rates: None,
        })
    }

    /// Returns messages and bytes as dimensions without limits.
    pub(super) fn scored_traffic(reports: &[Report<'_>]) -> Vec<Self> {
        let rates = [("messages", Rate::Messages), ("bytes", Rate::Bytes)].into_iter();
        rates
            .filter_map(|(name, rate)| {
                Self::new((name.into(), Source::Traffic(rate), 1.0), reports)
            })
            .collect()
    }

    /// Returns each broker's capacity relative to the average, from its reported limit for the
    /// cluster's most used resource or metric. Capacity is not inferred from usage, which is mostly
    /// base load if there is no traffic.
    pub(in crate::planner) fn sizes(all: &[Self], reports: &[Report<'_>]) -> Vec<f64> {
        let limited = all.iter().filter(|it| it.has_limit);
        let with_points = limited.map(|dimension| {
            let points = |report| Some(dimension.usage(report)? * dimension.slope(report));
            (reports.iter().filter_map(points).sum::<f64>(), dimension)
        });
        let fullest = with_points.min_by(|a, b| b.0.total_cmp(&a.0));
        let size = |report| fullest.and_then(|(_, it)| Some(it.limit_of(report)? / it.limit));
        reports.iter().map(|it| size(it).unwrap_or(1.0)).collect()
    }

    /// Creates a dimension, and derives its default limit and its cost per bundle from the reports.
    /// Returns `None` if no broker reports it.
    fn new((name, source, weight): (String, Source, f64), reports: &[Report<'_>]) -> Option<Self> {
        let mut new = Self {
            name,
            source,
            weight,
            limit: 0.0,
            has_limit: false,
            rates: None,
        };
        let known = reports
            .iter()
            .filter_map(|report| Some((report, new.usage(report)?)));
        let mut known: Vec<_> = known.collect();
        known.first()?;
        new.limit = score::average(reports.iter().filter_map(|report| new.limit_of(report)));
        new.has_limit = new.limit > 0.0;
        if !new.has_limit {
            let average = known.iter().map(|usage| usage.1).sum::<f64>() / reports.len() as f64;
            new.limit = (average * 100.0 / AVERAGE_POINTS).max(1.0 / AMOUNT_MAX);
        }
        let lists = |report| {
            new.metric(report)
                .is_some_and(|metric| !metric.bundles.is_empty())
        };
        let is_measured = |report| new.measured(report).is_some();
        let is_inferred = !known.iter().all(|it| is_measured(it.0)) && !reports.iter().any(lists);
        // While a cluster changes its meter, the brokers may count their traffic differently.
        let is_guide = |report| !is_measured(report) && report.traffic() != Traffic::default();
        if reports.iter().any(is_measured) && reports.iter().any(is_guide) {
            known.retain(|it| is_guide(it.0));
        }
        new.rates = is_inferred.then(|| Rates::fit(source, &known));
        Some(new)
    }

    /// Returns the resource that this dimension measures; `None` for a metric, a count or traffic.
    pub(in crate::planner) const fn resource(&self) -> Option<ResourceKind> {
        match self.source {
            Source::Resource(kind) => Some(kind),
            Source::Metric | Source::Count | Source::Traffic(_) => None,
        }
    }

    /// Whether this dimension is a metric of the application.
    pub(in crate::planner) fn is_metric(&self) -> bool {
        self.source == Source::Metric
    }

    /// Whether the load of each bundle is inferred from its broker's usage, rather than reported.
    pub(in crate::planner) const fn is_inferred(&self) -> bool {
        self.rates.is_some()
    }

    /// Whether all bundles get the same amount, because nothing tells them apart.
    pub(in crate::planner) fn is_shared_equally(&self) -> bool {
        self.rates.is_some_and(|Rates([.., each])| each > 0.0)
    }

    /// Returns a broker's usage in this dimension; `None` if it is missing or invalid.
    pub(in crate::planner) fn usage(&self, report: &Report<'_>) -> Option<f64> {
        match self.source {
            Source::Resource(kind) => {
                self.limit_of(report)?;
                sound(report.load.resource(kind)?.usage)
            }
            Source::Metric => {
                let metric = self.metric(report)?;
                let sum = || {
                    metric
                        .bundles
                        .values()
                        .filter_map(|amount| sound(*amount))
                        .sum()
                };
                sound(metric.usage.unwrap_or_else(sum))
            }
            Source::Traffic(rate) => sound(rate.of(&report.load.traffic)),
            Source::Count => Some(report.load.bundles.len() as f64),
        }
    }

    /// Returns how many points one unit of usage adds to a broker's score.
    pub(in crate::planner) fn slope(&self, report: &Report<'_>) -> f64 {
        self.weight * 100.0 / self.limit_of(report).unwrap_or(self.limit)
    }

    /// Returns how many points one unit of usage adds to the score of a broker of average capacity.
    pub(in crate::planner) fn average_slope(&self) -> f64 {
        self.weight * 100.0 / self.limit
    }

    /// Returns a bundle's reported or inferred load in this dimension; `None` if it is missing or
    /// invalid.
    // Inlining into a loop over bundles lets the compiler move the branches out of the loop.
    #[inline(always)]
    pub(in crate::planner) fn amount(
        &self,
        report: &Report<'_>,
        bundle: &BundleId,
        traffic: Option<&Traffic>,
    ) -> Option<f64> {
        if let Source::Traffic(rate) = self.source {
            return sound(rate.of(traffic?));
        }
        if let Some(measured) = self.measured(report) {
            return sound(*measured.bundles.get(bundle)?);
        }
        sound(match self.rates {
            Some(Rates([.., each])) if each > 0.0 => each,
            Some(rates) => rates.usage_for(traffic?, 1),
            None => *self.metric(report)?.bundles.get(bundle)?,
        })
    }

    fn limit_of(&self, report: &Report<'_>) -> Option<f64> {
        let limit = match self.resource() {
            Some(kind) => report.load.resource(kind)?.limit,
            None => self.metric(report)?.limit?,
        };
        sound(limit).filter(|limit| *limit >= 1.0 / AMOUNT_MAX)
    }

    fn metric<'a>(&self, report: &Report<'a>) -> Option<&'a Metric> {
        let profile = report.profile.filter(|_| self.source == Source::Metric)?;
        let metric = profile.metrics.get(&self.name);
        metric.filter(|_| report.is_own_metric(&self.name))
    }

    /// Returns the CPU usage of each of a broker's bundles, if this is the CPU dimension and the
    /// broker measures it.
    pub(in crate::planner) fn measured<'a>(&self, report: &Report<'a>) -> Option<&'a Metric> {
        let is_cpu = self.source == Source::Resource(ResourceKind::Cpu);
        report.cpu_by_bundle.filter(|_| is_cpu)
    }
}

impl Rates {
    /// Estimates the usage per unit of traffic from the median broker, so that other programs on a
    /// few machines do not count. Bandwidth is attributed to bytes in its direction, and everything
    /// else to messages and bytes in equal parts.
    fn fit(source: Source, usages: &[(&Report<'_>, f64)]) -> Self {
        let traffics: Vec<_> = usages.iter().map(|(report, _)| report.traffic()).collect();
        let all: Traffic = traffics.iter().copied().sum();
        let per = |all: f64| if all > 0.0 { 1.0 / all } else { 0.0 };
        let shape = Self(match source {
            _ if source == Source::Count || all == Traffic::default() => [0.0, 0.0, 0.0, 1.0],
            Source::Resource(ResourceKind::BandwidthIn) => [0.0, 1.0, 0.0, 0.0],
            Source::Resource(ResourceKind::BandwidthOut) => [0.0, 0.0, 1.0, 0.0],
            _ => [per(all.messages()), per(all.bytes()), per(all.bytes()), 0.0],
        });
        let costs = usages
            .iter()
            .zip(&traffics)
            .filter_map(|((report, usage), traffic)| {
                let work = shape.usage_for(traffic, report.load.bundles.len());
                (work > 0.0).then(|| (usage / work, work))
            });
        let mut costs: Vec<_> = costs.collect();
        costs.sort_by(|a, b| a.0.total_cmp(&b.0));
        // Weighted by work: a nearly idle broker reveals little about the cost of a message.
        let mut half = costs.iter().map(|cost| cost.1).sum::<f64>() / 2.0;
        let median = costs.iter().find(|(_, work)| {
            half -= work;
            half <= 0.0
        });
        Self(shape.0.map(|rate| rate * median.map_or(0.0, |cost| cost.0)))
    }

    fn usage_for(self, traffic: &Traffic, bundles: usize) -> f64 {
        let Self([message, byte_in, byte_out, bundle]) = self;
        message * traffic.messages()
            + byte_in * traffic.throughput_in
            + byte_out * traffic.throughput_out
            + bundle * bundles as f64
    }
}

fn sound(amount: f64) -> Option<f64> {
    (0.0..=AMOUNT_MAX).contains(&amount).then_some(amount.abs())
}
