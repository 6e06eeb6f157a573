//! The load of a cluster, as its brokers report it: the input of every strategy.
//!
//! Plain data without history. The numbers come from outside and may be wrong: [`Resource::ratio`]
//! and [`Traffic::is_sound`] are the two places that decide which of them are usable.

use crate::ids::{BrokerId, BundleId, deserialize_bundle_map};
use crate::planner::Traffic;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// The load of all brokers that take part, at one moment.
///
/// A broker that is not listed has left the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterLoad {
    /// All brokers, by name.
    pub brokers: BTreeMap<BrokerId, BrokerLoad>,
    /// Bundles that moved recently and must stay for now, because their reported load and that of
    /// their brokers have not settled yet.
    pub recently_moved: BTreeSet<BundleId>,
}

/// The load of one broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerLoad {
    /// CPU usage. Apache Pulsar reports percent of one core, so four cores have the limit 400.
    pub cpu: Option<Resource>,
    /// Heap memory. No strategy scores it: garbage makes it a poor measure of load.
    pub memory: Option<Resource>,
    /// Memory outside of the heap.
    pub direct_memory: Option<Resource>,
    /// Incoming network traffic, in bytes per second.
    pub bandwidth_in: Option<Resource>,
    /// Outgoing network traffic, in bytes per second.
    pub bandwidth_out: Option<Resource>,
    /// Messages and bytes per second, summed over all bundles. If you leave it at zero, the
    /// strategies add up [`bundles`](Self::bundles) themselves, except in reference mode.
    pub traffic: Traffic,
    /// The broker's total traffic, averaged over many samples; `None` if it keeps no such average.
    pub long_term: Option<Traffic>,
    /// The bundles that the broker owns, with their loads. `None` stands for a bundle whose load is
    /// unknown.
    #[serde(deserialize_with = "deserialize_bundle_map")]
    pub bundles: BTreeMap<BundleId, Option<BundleLoad>>,
    /// Bundles assigned to the broker that its report does not show yet, with their long-term
    /// traffic.
    pub preallocated: BTreeMap<BundleId, Traffic>,
    /// The moving average of the load, as the broker itself computes it. `None` if the broker
    /// computes none, or has not reported yet.
    pub smoothed: Option<Smoothed>,
    /// The age of this report. The reporting broker leaves it at 0; the balancer fills it in.
    pub age: Duration,
    /// How long before this report a bundle last left the broker, or `None` if none left recently.
    /// The balancer fills it in.
    pub since_unload: Option<Duration>,
}

/// The additional report of a broker that smooths its own load, like the brokers of Apache Pulsar's
/// extensible load manager.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Smoothed {
    /// The smoothed, weighted usage of the broker's most used resource; 1.0 is a fully used
    /// resource.
    pub usage: f64,
    /// The broker's smoothed throughput in bytes per second, in and out together.
    pub throughput: f64,
    /// The broker's busiest bundles, in reported order; `None` if it reported no bundles.
    pub top_bundles: Option<Vec<BundleId>>,
}

impl FromIterator<(BrokerId, BrokerLoad)> for ClusterLoad {
    fn from_iter<I: IntoIterator<Item = (BrokerId, BrokerLoad)>>(brokers: I) -> Self {
        Self {
            brokers: brokers.into_iter().collect(),
            ..Self::default()
        }
    }
}

impl ClusterLoad {
    /// Returns the load with any missing total traffic of a broker filled in from its bundles.
    pub(crate) fn with_totals(&self) -> Cow<'_, Self> {
        let lacks_total = |report: &BrokerLoad| report.missing_total().is_some();
        let mut load = Cow::Borrowed(self);
        if self.brokers.values().any(lacks_total) {
            load.to_mut().fill_in_totals();
        }
        load
    }

    /// Fills in any missing total traffic of a broker from its bundles.
    pub(crate) fn fill_in_totals(&mut self) {
        for report in self.brokers.values_mut() {
            if let Some(total) = report.missing_total() {
                report.traffic = total;
            }
        }
    }
}

impl BrokerLoad {
    /// Returns the total traffic of the broker's bundles, ignoring those with invalid numbers.
    pub(crate) fn bundle_traffic(&self) -> Traffic {
        let bundles = self.bundles.values().flatten();
        bundles
            .map(|load| load.short_term)
            .filter(Traffic::is_sound)
            .sum()
    }

    /// Returns the total traffic of the broker's bundles, if it is not zero and the report has no
    /// total of its own.
    fn missing_total(&self) -> Option<Traffic> {
        if self.traffic != Traffic::default() {
            return None;
        }
        let total = self.bundle_traffic();
        (total != Traffic::default()).then_some(total)
    }

    /// Returns one resource of this broker, if it was reported.
    #[must_use]
    pub const fn resource(&self, kind: ResourceKind) -> Option<Resource> {
        match kind {
            ResourceKind::Cpu => self.cpu,
            ResourceKind::Memory => self.memory,
            ResourceKind::DirectMemory => self.direct_memory,
            ResourceKind::BandwidthIn => self.bandwidth_in,
            ResourceKind::BandwidthOut => self.bandwidth_out,
        }
    }

    pub(crate) const fn resource_mut(&mut self, kind: ResourceKind) -> Option<&mut Resource> {
        match kind {
            ResourceKind::Cpu => self.cpu.as_mut(),
            ResourceKind::Memory => self.memory.as_mut(),
            ResourceKind::DirectMemory => self.direct_memory.as_mut(),
            ResourceKind::BandwidthIn => self.bandwidth_in.as_mut(),
            ResourceKind::BandwidthOut => self.bandwidth_out.as_mut(),
        }
    }
}

/// The load of one bundle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BundleLoad {
    /// The bundle's recent traffic. deedbook's built-in meters report the average over the last two
    /// report intervals, and Apache Pulsar the average over its last 10 samples.
    pub short_term: Traffic,
    /// The bundle's traffic, averaged over many samples (1000 in Apache Pulsar); `None` if the
    /// broker keeps no such average.
    pub long_term: Option<Traffic>,
    /// The number of topics in the bundle.
    pub topics: u64,
    /// The number of producers connected to the bundle's topics.
    pub producers: u64,
    /// The number of consumers connected to the bundle's topics.
    pub consumers: u64,
}

/// How much of a resource is used. Any unit works, as long as all brokers use the same one: scores
/// come from the ratio, and the limits convert a load on one broker into the load on another.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Resource {
    /// The amount in use, in the same unit as `limit`.
    pub usage: f64,
    /// The broker's total capacity, in the same unit as `usage`.
    pub limit: f64,
}

impl Resource {
    /// Creates a resource from its usage and its limit.
    #[must_use]
    pub const fn new(usage: f64, limit: f64) -> Self {
        Self { usage, limit }
    }

    /// Returns usage divided by limit; 1.0 is a fully used resource, and more is possible. `None`
    /// if the report is invalid: a number that is not finite, a negative usage, or a limit that is
    /// not positive.
    ///
    /// ```
    /// use deedbook::planner::Resource;
    ///
    /// assert_eq!(Resource::new(50.0, 200.0).ratio(), Some(0.25));
    /// assert_eq!(Resource::new(50.0, 0.0).ratio(), None);
    /// assert_eq!(Resource::new(f64::NAN, 100.0).ratio(), None);
    /// ```
    #[must_use]
    pub fn ratio(self) -> Option<f64> {
        let sound = self.usage.is_finite()
            && self.usage >= 0.0
            && self.limit.is_finite()
            && self.limit > 0.0;
        let ratio = self.usage / self.limit;
        (sound && ratio.is_finite()).then_some(ratio)
    }

    /// Returns [`ratio`](Self::ratio) in percent, or `None` if the report is invalid. Multiplies
    /// before it divides, so that 7 of 100 is exactly 7.
    #[must_use]
    pub fn percent(self) -> Option<f64> {
        let percent = self.usage * 100.0 / self.limit;
        self.ratio().and(percent.is_finite().then_some(percent))
    }
}

/// The resources that a broker reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceKind {
    /// CPU usage.
    Cpu,
    /// Heap memory.
    Memory,
    /// Memory outside of the heap.
    DirectMemory,
    /// Incoming bytes per second.
    BandwidthIn,
    /// Outgoing bytes per second.
    BandwidthOut,
}

impl fmt::Display for ResourceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::DirectMemory => "direct memory",
            Self::BandwidthIn => "bandwidth in",
            Self::BandwidthOut => "bandwidth out",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_usage_has_no_ratio() {
        for (usage, limit) in [
            (f64::NAN, 1.0),
            (1.0, f64::NAN),
            (f64::INFINITY, 1.0),
            (1.0, f64::INFINITY),
            (-1.0, 1.0),
            (1.0, 0.0),
            (1.0, -1.0),
            (1e300, 1e-300),
        ] {
            assert_eq!(Resource::new(usage, limit).ratio(), None, "{usage}/{limit}");
        }
        assert_eq!(Resource::new(0.0, 5.0).ratio(), Some(0.0));
        assert_eq!(Resource::new(600.0, 400.0).ratio(), Some(1.5));
        for percent in [30.0, 53.0, 60.0] {
            assert_eq!(Resource::new(percent, 100.0).percent(), Some(percent));
        }
    }

    #[test]
    fn report_parsing_allows_missing_and_unknown_fields() {
        let text = r#"{"cpu": {"usage": 50.0, "limit": 200.0}, "memory": null, "spare": 1}"#;
        let load: BrokerLoad = serde_json::from_str(text).unwrap();
        assert_eq!(load.cpu.and_then(Resource::ratio), Some(0.25));
        assert_eq!(load.memory, None);
        assert_eq!(load.resource(ResourceKind::BandwidthOut), None);
        assert_eq!(load.traffic, Traffic::default());
        let again = serde_json::to_string(&load).unwrap();
        assert_eq!(serde_json::from_str::<BrokerLoad>(&again).unwrap(), load);
        let text = r#"{"cpu": {"usage": "NaN", "limit": 200.0}}"#;
        assert!(serde_json::from_str::<BrokerLoad>(text).is_err());
    }
}
