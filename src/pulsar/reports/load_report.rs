//! The load that one broker reports.

use crate::ids::{BrokerId, BundleId};
use crate::planner::Traffic;
use serde::Serialize;
use serde::ser::{SerializeStruct, Serializer};
use std::collections::BTreeMap;

/// The load that one broker reports.
///
/// All numbers that [`read`](super::read) returns are finite and not negative. A report serializes
/// with the field names of Apache Pulsar's `LocalBrokerData`, with `name` instead of addresses, and
/// [`read`](super::read) turns that into the same report.
#[derive(Clone, Debug, PartialEq, PartialOrd)]
pub struct LoadReport {
    /// The broker that made the report.
    pub broker: BrokerId,
    /// When the report was created, in milliseconds since the Unix epoch; 0 if unknown.
    pub updated_ms: u64,
    /// The broker's resource usage.
    pub resources: Resources,
    /// The messages and bytes per second of all the broker's bundles together.
    pub traffic: Traffic,
    /// The bundles that the broker owns, each with its load, or `None` if the load is unknown.
    pub bundles: BTreeMap<BundleId, Option<BundleStats>>,
}

/// The resource usage of a machine.
///
/// A resource is `None` if its limit is unknown, such as the speed of a network card in a
/// container.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub struct Resources {
    /// CPU usage in percent of one core: 800 means eight cores.
    pub cpu: Option<Usage>,
    /// Heap memory in MiB.
    pub memory: Option<Usage>,
    /// Direct memory in MiB.
    pub direct_memory: Option<Usage>,
    /// Incoming bandwidth in Kbit/s.
    pub bandwidth_in: Option<Usage>,
    /// Outgoing bandwidth in Kbit/s.
    pub bandwidth_out: Option<Usage>,
}

/// How much of a resource is used, and its limit, in the same unit.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd, Serialize)]
pub struct Usage {
    usage: f64,
    limit: f64,
}

impl Usage {
    /// Creates a usage. Returns `None` unless both are finite, the usage is not negative, the limit
    /// is above 0, and the percentage is finite.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::pulsar::reports::Usage;
    ///
    /// let usage = Usage::new(50.0, 200.0);
    /// assert_eq!(usage.map(|usage| usage.percent()), Some(25.0));
    /// assert_eq!(Usage::new(50.0, -1.0), None);
    /// ```
    #[must_use]
    pub fn new(usage: f64, limit: f64) -> Option<Self> {
        let sound = usage.is_finite() && usage >= 0.0 && limit.is_finite() && limit > 0.0;
        let made = Self { usage, limit };
        (sound && made.percent().is_finite()).then_some(made)
    }

    /// Returns the amount of the resource that is in use.
    #[must_use]
    pub const fn usage(self) -> f64 {
        self.usage
    }

    /// Returns the capacity of the resource, in the same unit as the usage.
    #[must_use]
    pub const fn limit(self) -> f64 {
        self.limit
    }

    /// Returns the usage in percent of the limit; it can exceed 100.
    #[must_use]
    pub fn percent(self) -> f64 {
        self.usage * 100.0 / self.limit
    }
}

/// The load of one bundle.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub struct BundleStats {
    /// The bundle's messages and bytes per second.
    pub traffic: Traffic,
    /// The number of topics in the bundle.
    pub topics: u64,
    /// The number of producers connected to the bundle's topics.
    pub producers: u64,
    /// The number of consumers connected to the bundle's topics.
    pub consumers: u64,
}

impl Serialize for LoadReport {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let resources = &self.resources;
        let bundles = self.bundles.iter();
        let stats =
            BTreeMap::from_iter(bundles.filter_map(|(id, stats)| Some((id, stats.as_ref()?))));
        let mut fields = serializer.serialize_struct("LoadReport", 13)?;
        fields.serialize_field("name", &self.broker)?;
        fields.serialize_field("lastUpdate", &self.updated_ms)?;
        fields.serialize_field("cpu", &resources.cpu)?;
        fields.serialize_field("memory", &resources.memory)?;
        fields.serialize_field("directMemory", &resources.direct_memory)?;
        fields.serialize_field("bandwidthIn", &resources.bandwidth_in)?;
        fields.serialize_field("bandwidthOut", &resources.bandwidth_out)?;
        fields.serialize_field("msgRateIn", &self.traffic.message_rate_in)?;
        fields.serialize_field("msgRateOut", &self.traffic.message_rate_out)?;
        fields.serialize_field("msgThroughputIn", &self.traffic.throughput_in)?;
        fields.serialize_field("msgThroughputOut", &self.traffic.throughput_out)?;
        fields.serialize_field("bundles", &Vec::from_iter(self.bundles.keys()))?;
        fields.serialize_field("lastStats", &stats)?;
        fields.end()
    }
}

impl Serialize for BundleStats {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("BundleStats", 7)?;
        fields.serialize_field("msgRateIn", &self.traffic.message_rate_in)?;
        fields.serialize_field("msgRateOut", &self.traffic.message_rate_out)?;
        fields.serialize_field("msgThroughputIn", &self.traffic.throughput_in)?;
        fields.serialize_field("msgThroughputOut", &self.traffic.throughput_out)?;
        fields.serialize_field("topics", &self.topics)?;
        fields.serialize_field("producerCount", &self.producers)?;
        fields.serialize_field("consumerCount", &self.consumers)?;
        fields.end()
    }
}
