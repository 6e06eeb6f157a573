//! Load from the `/metrics` text of Apache Pulsar brokers, or from Prometheus's `/federate`.
//!
//! Prometheus scrapes have their own line parser. `nom-openmetrics` rejects the blanks that brokers
//! print, `prometheus-parse` splits label values at commas, `prometheus-scraper` needs a protobuf
//! runtime, and `openmetrics-parser` is LGPL.

use super::sample::{Sample, metric_name};
use super::size::Size;
use deedbook::ids::BrokerId;
use deedbook::pulsar::reports::{BROKERS_MAX, Issue, REPORT_BUNDLES_MAX, Reading, read};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The usage metrics, in percent, and the corresponding fields of a load report.
const RESOURCES: [(&str, &str); 5] = [
    ("pulsar_lb_cpu_usage", "cpu"),
    ("pulsar_lb_memory_usage", "memory"),
    ("pulsar_lb_directMemory_usage", "directMemory"),
    ("pulsar_lb_bandwidth_in_usage", "bandwidthIn"),
    ("pulsar_lb_bandwidth_out_usage", "bandwidthOut"),
];

/// The metrics of a bundle, and the corresponding fields of a load report.
const STATS: [(&str, &str); 7] = [
    ("pulsar_bundle_msg_rate_in", "msgRateIn"),
    ("pulsar_bundle_msg_rate_out", "msgRateOut"),
    ("pulsar_bundle_msg_throughput_in", "msgThroughputIn"),
    ("pulsar_bundle_msg_throughput_out", "msgThroughputOut"),
    ("pulsar_bundle_topics_count", "topics"),
    ("pulsar_bundle_producer_count", "producerCount"),
    ("pulsar_bundle_consumer_count", "consumerCount"),
];

/// The metric by which the extensible load manager is recognised, because no other exports it.
const EXTENSIBLE_METRIC: &str = "pulsar_lb_resource_usage";

/// The longest sample that is parsed, in bytes.
const SAMPLE_BYTES_MAX: usize = 16 << 10;

/// A bundle whose samples are older than its broker's by more than this many milliseconds has left
/// the broker. Prometheus keeps a series for minutes after its end.
const STALE_MS: u64 = 30_000;

/// The newest sample of a series, if any: its timestamp in milliseconds, if it has one, and its
/// value.
type Newest = Option<(Option<u64>, f64)>;

/// A summary of the metric scrapes read so far: their cluster names, their load manager, and which
/// brokers list no bundles.
#[derive(Debug, Default)]
pub(super) struct Scrapes {
    clusters: BTreeSet<String>,
    has_bundles: bool,
    without_bundles: Vec<BrokerId>,
    is_extensible: bool,
}

/// The samples of one broker.
#[derive(Debug, Default)]
struct Scraped {
    time_ms: Option<u64>,
    resources: [Newest; RESOURCES.len()],
    bundles: BTreeMap<String, [Newest; STATS.len()]>,
}

/// Whether a text is in the Prometheus exposition format.
pub(super) fn is_scrape(text: &str) -> bool {
    let starts = ["pulsar_", "{\"pulsar_", "# TYPE ", "# HELP "];
    let lines = text.lines().map(str::trim_start);
    // JSON may start a line with such a key too.
    let mut lines = lines.filter(|line| !line.starts_with('{') || metric_name(line).is_some());
    lines.any(|line| starts.iter().any(|start| line.starts_with(start)))
}

impl Scrapes {
    /// Reads one file, and returns a report for each of its brokers.
    pub(super) fn read(&mut self, text: &str, path: &Path) -> Result<Vec<Reading>, String> {
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        let mut brokers = BTreeMap::new();
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.trim();
            let name = metric_name(line).unwrap_or_default();
            self.is_extensible |= name == EXTENSIBLE_METRIC;
            if RESOURCES
                .iter()
                .chain(&STATS)
                .any(|(known, _)| *known == name)
            {
                let added = self.add(line, &file, &mut brokers);
                added.map_err(|reason| format!("line {number}: {reason}"))?;
            }
        }
        if brokers.is_empty() {
            return Err(
                "it is a scrape without pulsar_lb_cpu_usage; scrape /metrics/ of a broker with \
                 loadBalancerEnabled=true"
                    .to_owned(),
            );
        }
        let brokers = brokers.into_iter();
        let mut size = Size::default();
        let readings = brokers.map(|(name, scraped)| {
            let reading = self.reading(&name, scraped)?;
            size.add(&reading).map(|()| reading)
        });
        readings.collect()
    }

    fn add(
        &mut self,
        line: &str,
        file: &str,
        brokers: &mut BTreeMap<String, Scraped>,
    ) -> Result<(), String> {
        let sample = (line.len() <= SAMPLE_BYTES_MAX).then(|| Sample::parse(line));
        let sample = sample.flatten();
        let sample = sample.ok_or("expected a sample such as name{broker=\"host\"} 1.5")?;
        if self.clusters.len() < 2 {
            self.clusters
                .extend(sample.label("cluster").map(str::to_owned));
        }
        let broker = brokers.entry(broker_name(&sample, file)?).or_default();
        broker.time_ms = broker.time_ms.max(sample.time_ms);
        let (names, values) = match sample.label("bundle") {
            Some(bundle) => {
                let stats = broker.bundles.entry(bundle.to_owned()).or_default();
                (STATS.as_slice(), stats.as_mut_slice())
            }
            None => (RESOURCES.as_slice(), broker.resources.as_mut_slice()),
        };
        let mut slots = names.iter().zip(values);
        let slot = slots.find(|((name, _), _)| *name == sample.name);
        let (_, value) = slot.ok_or("the label `bundle` is missing or misplaced")?;
        if value.is_none_or(|(time_ms, _)| time_ms <= sample.time_ms) {
            *value = Some((sample.time_ms, sample.value));
        }
        if broker.bundles.len() > REPORT_BUNDLES_MAX || brokers.len() > BROKERS_MAX {
            return Err(format!(
                "more than {BROKERS_MAX} brokers, or more than {REPORT_BUNDLES_MAX} bundles on one"
            ));
        }
        Ok(())
    }

    fn reading(&mut self, name: &str, scraped: Scraped) -> Result<Reading, String> {
        let oldest_ms = scraped.time_ms.unwrap_or(0).saturating_sub(STALE_MS);
        let is_fresh = |(time_ms, _): &(Option<u64>, f64)| time_ms.is_none_or(|ms| ms >= oldest_ms);
        let bundles = scraped.bundles.iter();
        let owned = bundles.filter(|(_, values)| values.iter().flatten().any(is_fresh));
        let names = Vec::from_iter(owned.map(|(bundle, _)| bundle));
        let mut report = Map::from_iter([
            ("name".to_owned(), json!(name)),
            ("lastUpdate".to_owned(), json!(scraped.time_ms)),
            ("bundles".to_owned(), json!(names)),
        ]);
        for ((_, field), percent) in RESOURCES.iter().zip(scraped.resources) {
            let usage = percent.map(|(_, percent)| json!({"usage": percent, "limit": 100}));
            report.insert((*field).to_owned(), usage.into());
        }
        let stats = scraped.bundles.into_iter().map(|(bundle, values)| {
            let values = values.map(|newest| newest.map(|(_, value)| value));
            let fields = STATS.iter().map(|(_, field)| *field).zip(values);
            (bundle, Value::from_iter(fields))
        });
        report.insert("lastStats".to_owned(), stats.collect());
        let mut reading = read(Value::Object(report)).map_err(|error| error.to_string())?;
        // No scrape has totals, and few have timestamps.
        let notes = &mut reading.notes;
        notes.retain(|note| !matches!(note.what, Issue::Summed { .. } | Issue::NoTime));
        if reading.report.bundles.is_empty() {
            self.without_bundles.push(reading.report.broker.clone());
        } else {
            self.has_bundles = true;
        }
        Ok(reading)
    }

    /// Checks that the scrapes together describe one cluster, and returns warnings.
    pub(super) fn finish(self) -> Result<Vec<String>, String> {
        if self.clusters.len() > 1 {
            let names = Vec::from_iter(self.clusters).join(" and ");
            return Err(format!(
                "they come from the clusters {names}; pass only one"
            ));
        }
        if !self.has_bundles && !self.without_bundles.is_empty() {
            let advice = if self.is_extensible {
                "the extensible load manager exports them from Pulsar 5.0 on, with \
                 exposeBundlesMetricsInPrometheus=true; or save its load topics instead"
            } else {
                "set exposeBundlesMetricsInPrometheus=true on the brokers"
            };
            return Err(format!("they have no pulsar_bundle_* metrics; {advice}"));
        }
        let warnings = self.without_bundles.iter().map(|broker| {
            format!(
                "{broker} exports no pulsar_bundle_* metrics and counts as empty; if it has \
                 bundles, set exposeBundlesMetricsInPrometheus=true on it"
            )
        });
        Ok(warnings.collect())
    }
}

/// Pulsar's name for the broker, `host:port`. The label `broker` has only the host, so the port
/// comes from the scraped address: the label `instance`, or a file named `host:port...`.
fn broker_name(sample: &Sample<'_>, file: &str) -> Result<String, String> {
    let host = sample
        .label("broker")
        .ok_or("the label `broker` is missing")?;
    let instance_port = sample.label("instance");
    let instance_port = instance_port.and_then(|address| Some(address.rsplit_once(':')?.1));
    let file_port = || {
        file.strip_prefix(host)?
            .strip_prefix(':')?
            .split('.')
            .next()
    };
    let port = instance_port.or_else(file_port);
    Ok(match port.filter(|port| port.parse::<u16>().is_ok()) {
        Some(port) => format!("{host}:{port}"),
        None => host.to_owned(),
    })
}
