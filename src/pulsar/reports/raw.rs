//! The fields of a report as they were written, before any check.
//!
//! One type serves both forms of reports: they have different names for the same fields, and some
//! releases wrote a mixture.

use super::number::Number;
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::fmt;
use std::marker::PhantomData;

/// The maximum number of bundles in one report.
pub const REPORT_BUNDLES_MAX: usize = 100_000;

/// The maximum number of unknown fields whose names are kept. Further ones are only counted.
const UNKNOWN_MAX: usize = 20;

/// Fields that are unrelated to load, or repeat other fields.
const UNUSED: [&str; 24] = [
    "advertisedListeners",
    "brokerId",
    "brokerVersionString",
    "bundleGains",
    "bundleLosses",
    "lastBundleGains",
    "lastBundleLosses",
    "loadManagerClassName",
    "loadReportType",
    "maxResourceUsage",
    "nonPersistentTopicsEnabled",
    "numBundles",
    "numConsumers",
    "numProducers",
    "numTopics",
    "overLoaded",
    "persistentTopicsEnabled",
    "protocols",
    "pulsarServiceUrl",
    "pulsarServiceUrlTls",
    "reportedAt",
    "startTimestamp",
    "topics",
    "underLoaded",
];

/// Prefixes of the estimates that the older form has in addition to the measured load.
const UNUSED_PREFIXES: [&str; 2] = ["allocated", "preAllocated"];

/// The fields of a load report as they were written, before validation.
#[derive(Debug, Default)]
pub(super) struct RawReport {
    /// The number of recognized load fields in the input. With none, it is not a load report.
    pub(super) load_fields: usize,
    pub(super) name: Option<String>,
    pub(super) url: Option<String>,
    pub(super) tls_url: Option<String>,
    pub(super) time: Number,
    pub(super) resources: RawResources,
    pub(super) rate_in: Number,
    pub(super) rate_out: Number,
    pub(super) throughput_in: Number,
    pub(super) throughput_out: Number,
    pub(super) owned: Option<Capped<String>>,
    pub(super) stats: Option<Capped<(String, RawStats)>>,
    pub(super) unknown: Vec<String>,
    pub(super) unknown_count: usize,
    /// What only the extensible load manager publishes.
    pub(super) published: RawPublished,
}

/// The fields that only the extensible load manager publishes. It has the load of a broker and that
/// of its bundles in messages of their own.
#[derive(Debug, Default)]
pub(super) struct RawPublished {
    /// How many bundles the broker has.
    pub(super) bundle_count: Number,
    /// The broker's smoothed usage; 1.0 is a fully used resource.
    pub(super) usage: Number,
    /// The broker's smoothed bytes per second.
    pub(super) throughput: Number,
    /// Whether the message has the load of a whole broker.
    pub(super) has_broker_load: bool,
    /// Whether the message has the load of a broker's busiest bundles.
    pub(super) has_bundle_load: bool,
}

/// One entry of `topBundlesLoadData`: a bundle's name and its load.
#[derive(Debug, Deserialize)]
#[serde(
    rename_all = "camelCase",
    expecting = "an object with `bundleName` and `stats`"
)]
struct RawBundle {
    bundle_name: String,
    #[serde(default)]
    stats: Option<RawStats>,
}

/// A report's resource usage, before validation. The newer format has these fields at the top
/// level, and the older one in `systemResourceUsage`.
#[derive(Debug, Default, Deserialize)]
#[serde(
    default,
    rename_all = "camelCase",
    expecting = "an object with the resources"
)]
pub(super) struct RawResources {
    pub(super) cpu: Option<RawUsage>,
    pub(super) memory: Option<RawUsage>,
    pub(super) direct_memory: Option<RawUsage>,
    pub(super) bandwidth_in: Option<RawUsage>,
    pub(super) bandwidth_out: Option<RawUsage>,
}

impl RawResources {
    /// Fills in the resources that are still missing from `other`.
    fn fill(&mut self, other: Self) {
        self.cpu = self.cpu.take().or(other.cpu);
        self.memory = self.memory.take().or(other.memory);
        self.direct_memory = self.direct_memory.take().or(other.direct_memory);
        self.bandwidth_in = self.bandwidth_in.take().or(other.bandwidth_in);
        self.bandwidth_out = self.bandwidth_out.take().or(other.bandwidth_out);
    }
}

/// Stores `value` in `slot` if it is `Some`, and otherwise leaves `slot` unchanged.
fn replace<T>(slot: &mut Option<T>, value: Option<T>) {
    if value.is_some() {
        *slot = value;
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, expecting = "an object with `usage` and `limit`")]
pub(super) struct RawUsage {
    pub(super) usage: Number,
    pub(super) limit: Number,
}

#[derive(Debug, Default, Deserialize)]
#[serde(
    default,
    rename_all = "camelCase",
    expecting = "an object with the load of a bundle"
)]
pub(super) struct RawStats {
    #[serde(rename = "msgRateIn")]
    pub(super) rate_in: Number,
    #[serde(rename = "msgRateOut")]
    pub(super) rate_out: Number,
    #[serde(rename = "msgThroughputIn")]
    pub(super) throughput_in: Number,
    #[serde(rename = "msgThroughputOut")]
    pub(super) throughput_out: Number,
    pub(super) topics: Number,
    pub(super) producer_count: Number,
    pub(super) consumer_count: Number,
}

/// A deserialized list, or the entries of an object as pairs, with a limit on its length. Elements
/// beyond the limit are counted, but not kept.
#[derive(Debug)]
pub(super) struct Capped<T> {
    pub(super) kept: Vec<T>,
    pub(super) count: usize,
}

impl<T> Capped<T> {
    fn push(&mut self, element: T) {
        self.count += 1;
        if self.kept.len() < REPORT_BUNDLES_MAX {
            self.kept.push(element);
        }
    }
}

impl<T> Default for Capped<T> {
    fn default() -> Self {
        Self {
            kept: Vec::new(),
            count: 0,
        }
    }
}

impl Capped<RawBundle> {
    fn into_stats(self) -> Capped<(String, RawStats)> {
        let bundles = self.kept.into_iter();
        let stats = bundles.map(|bundle| (bundle.bundle_name, bundle.stats.unwrap_or_default()));
        Capped {
            kept: stats.collect(),
            count: self.count,
        }
    }
}

impl<'de> Deserialize<'de> for Capped<String> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = "a list with the names of the bundles";
        deserializer.deserialize_seq(ListVisitor(expected, PhantomData))
    }
}

impl<'de> Deserialize<'de> for Capped<RawBundle> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = "a list with the load of bundles";
        deserializer.deserialize_seq(ListVisitor(expected, PhantomData))
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for Capped<(String, V)> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(EntriesVisitor(PhantomData))
    }
}

/// Deserializes a list into a [`Capped`]. The string describes the expected input, for error
/// messages.
struct ListVisitor<T>(&'static str, PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
    type Value = Capped<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut capped = Capped::default();
        while let Some(element) = list.next_element()? {
            capped.push(element);
        }
        Ok(capped)
    }
}

struct EntriesVisitor<V>(PhantomData<V>);

impl<'de, V: Deserialize<'de>> Visitor<'de> for EntriesVisitor<V> {
    type Value = Capped<(String, V)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with the load of each bundle")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut capped = Capped::default();
        while let Some(entry) = map.next_entry()? {
            capped.push(entry);
        }
        Ok(capped)
    }
}

impl<'de> Deserialize<'de> for RawReport {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ReportVisitor)
    }
}

struct ReportVisitor;

impl<'de> Visitor<'de> for ReportVisitor {
    type Value = RawReport;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a load report")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<RawReport, A::Error> {
        let mut raw = RawReport::default();
        while let Some(key) = map.next_key::<String>()? {
            raw.read_field(&key, &mut map)?;
        }
        Ok(raw)
    }
}

impl RawReport {
    /// Reads the value of one field of either form. If a field comes under both names, the newer
    /// name counts, in any order.
    fn read_field<'de, A: MapAccess<'de>>(
        &mut self,
        key: &str,
        map: &mut A,
    ) -> Result<(), A::Error> {
        let resources = &mut self.resources;
        match key {
            "name" => self.name = map.next_value()?,
            "webServiceUrl" => self.url = map.next_value()?,
            "webServiceUrlTls" => self.tls_url = map.next_value()?,
            "lastUpdate" => match map.next_value()? {
                Number::Missing => {}
                time => self.time = time,
            },
            "timestamp" | "updatedAt" => {
                let time = map.next_value()?;
                if matches!(self.time, Number::Missing) {
                    self.time = time;
                }
            }
            "cpu" => replace(&mut resources.cpu, map.next_value()?),
            "memory" => replace(&mut resources.memory, map.next_value()?),
            "directMemory" => replace(&mut resources.direct_memory, map.next_value()?),
            "bandwidthIn" => replace(&mut resources.bandwidth_in, map.next_value()?),
            "bandwidthOut" => replace(&mut resources.bandwidth_out, map.next_value()?),
            "systemResourceUsage" => {
                resources.fill(map.next_value::<Option<_>>()?.unwrap_or_default());
            }
            "msgRateIn" => self.rate_in = map.next_value()?,
            "msgRateOut" => self.rate_out = map.next_value()?,
            "msgThroughputIn" => self.throughput_in = map.next_value()?,
            "msgThroughputOut" => self.throughput_out = map.next_value()?,
            "bundles" => self.owned = map.next_value()?,
            "lastStats" => {
                let stats: Option<Capped<_>> = map.next_value()?;
                replace(&mut self.stats, stats.filter(|stats| stats.count > 0));
            }
            "bundleStats" => {
                let stats = map.next_value()?;
                self.stats = self.stats.take().or(stats);
            }
            "topBundlesLoadData" => {
                let bundles: Option<Capped<RawBundle>> = map.next_value()?;
                self.stats = bundles.map(Capped::into_stats);
                self.published.has_bundle_load = true;
            }
            "bundleCount" | "weightedMaxEMA" | "msgThroughputEMA" => {
                let published = &mut self.published;
                published.has_broker_load = true;
                match key {
                    "bundleCount" => published.bundle_count = map.next_value()?,
                    "weightedMaxEMA" => published.usage = map.next_value()?,
                    _ => published.throughput = map.next_value()?,
                }
            }
            other => {
                map.next_value::<IgnoredAny>()?;
                self.ignore(other);
                return Ok(());
            }
        }
        let names_only = matches!(key, "name" | "webServiceUrl" | "webServiceUrlTls");
        self.load_fields += usize::from(!names_only);
        Ok(())
    }

    fn ignore(&mut self, key: &str) {
        let is_estimate = UNUSED_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
        if is_estimate || UNUSED.contains(&key) {
            return;
        }
        self.unknown_count += 1;
        if self.unknown.len() < UNKNOWN_MAX {
            self.unknown.push(key.to_owned());
        }
    }
}
