//! The load that one broker reports.

use crate::ids::{BrokerId, BundleId};
use crate::planner::Traffic;
use serde::ser::{Serialize, SerializeMap, SerializeStruct, Serializer};
use std::collections::BTreeMap;

/// The load that one broker reports.
///
/// All numbers that [`read`](super::read) returns are finite and not negative. A report serializes
/// with the field names of Apache Pulsar's `LocalBrokerData`, with `name` instead of addresses, and
/// [`read`](super::read) turns that into the same report.
#[derive(Clone, Debug, PartialEq, PartialOrd)]
pub struct LoadReport {
    /// The broker.
    pub broker: BrokerId,
    /// When the report was created, in milliseconds since the Unix epoch; 0 if unknown.
    pub updated_ms: u64,
    /// Its resource usage.
    pub resources: Resources,
    /// The messages and bytes of all its bundles together.
    pub traffic: Traffic,
    /// The bundles that it owns, each with its load, or `None` if the load is unknown.
    pub bundles: BTreeMap<BundleId, Option<BundleStats>>,
}

/// The resource usage of a machine.
///
/// A resource is `None` if its limit is unknown, such as the speed of a network card in a
/// container.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub struct Resources {
    /// Percent of one core: 800 are eight cores.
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
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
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

    /// How much is used.
    #[must_use]
    pub const fn usage(self) -> f64 {
        self.usage
    }

    /// The capacity.
    #[must_use]
    pub const fn limit(self) -> f64 {
        self.limit
    }

    /// The usage in percent of the limit; it can exceed 100.
    #[must_use]
    pub fn percent(self) -> f64 {
        self.usage * 100.0 / self.limit
    }
}

/// The load of one bundle.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub struct BundleStats {
    /// Its messages and bytes.
    pub traffic: Traffic,
    /// How many topics it has.
    pub topics: u64,
    /// How many producers are connected to them.
    pub producers: u64,
    /// How many consumers are connected to them.
    pub consumers: u64,
}

impl Serialize for LoadReport {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Resources {
            cpu,
            memory,
            direct_memory,
            bandwidth_in,
            bandwidth_out,
        } = &self.resources;
        let mut fields = serializer.serialize_struct("LoadReport", 13)?;
        fields.serialize_field("name", &self.broker)?;
        fields.serialize_field("lastUpdate", &self.updated_ms)?;
        fields.serialize_field("cpu", cpu)?;
        fields.serialize_field("memory", memory)?;
        fields.serialize_field("directMemory", direct_memory)?;
        fields.serialize_field("bandwidthIn", bandwidth_in)?;
        fields.serialize_field("bandwidthOut", bandwidth_out)?;
        fields.serialize_field("msgRateIn", &self.traffic.message_rate_in)?;
        fields.serialize_field("msgRateOut", &self.traffic.message_rate_out)?;
        fields.serialize_field("msgThroughputIn", &self.traffic.throughput_in)?;
        fields.serialize_field("msgThroughputOut", &self.traffic.throughput_out)?;
        fields.serialize_field("bundles", &Names(&self.bundles))?;
        fields.serialize_field("lastStats", &Stats(&self.bundles))?;
        fields.end()
    }
}

impl Serialize for Usage {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Usage", 2)?;
        fields.serialize_field("usage", &self.usage)?;
        fields.serialize_field("limit", &self.limit)?;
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

type Bundles = BTreeMap<BundleId, Option<BundleStats>>;

/// The owned bundles as a list of names.
struct Names<'a>(&'a Bundles);

impl Serialize for Names<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.keys())
    }
}

/// The bundles with known load, each with its load.
struct Stats<'a>(&'a Bundles);

impl Serialize for Stats<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let count = self.0.values().flatten().count();
        let mut map = serializer.serialize_map(Some(count))?;
        for (bundle, stats) in self.0 {
            if let Some(stats) = stats {
                map.serialize_entry(bundle, stats)?;
            }
        }
        map.end()
    }
}
