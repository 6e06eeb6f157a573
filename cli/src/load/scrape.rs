//! Load from the `/metrics` text of Apache Pulsar brokers, or from Prometheus's `/federate`.

use super::size::Size;
use deedbook::ids::BrokerId;
use deedbook::pulsar::reports::{BROKERS_MAX, Issue, REPORT_BUNDLES_MAX, Reading, read};
use nom_openmetrics::Sample;
use nom_openmetrics::parser::family;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The usage metrics, in percent, and the fields of a load report that they stand for.
const RESOURCES: [(&str, &str); 5] = [
    ("pulsar_lb_cpu_usage", "cpu"),
    ("pulsar_lb_memory_usage", "memory"),
    ("pulsar_lb_directMemory_usage", "directMemory"),
    ("pulsar_lb_bandwidth_in_usage", "bandwidthIn"),
    ("pulsar_lb_bandwidth_out_usage", "bandwidthOut"),
];

/// The metrics of a bundle, likewise.
const STATS: [(&str, &str); 7] = [
    ("pulsar_bundle_msg_rate_in", "msgRateIn"),
    ("pulsar_bundle_msg_rate_out", "msgRateOut"),
    ("pulsar_bundle_msg_throughput_in", "msgThroughputIn"),
    ("pulsar_bundle_msg_throughput_out", "msgThroughputOut"),
    ("pulsar_bundle_topics_count", "topics"),
    ("pulsar_bundle_producer_count", "producerCount"),
    ("pulsar_bundle_consumer_count", "consumerCount"),
];

/// Only the extensible load manager exports this metric.
const OF_EXTENSIBLE: &str = "pulsar_lb_resource_usage";

/// The longest sample that is parsed, in bytes.
const SAMPLE_BYTES_MAX: usize = 16 << 10;

/// What the scrapes of a cluster have shown so far.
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
    resources: [Option<f64>; RESOURCES.len()],
    bundles: BTreeMap<String, [Option<f64>; STATS.len()]>,
}

/// Whether a text is in the Prometheus exposition format.
pub(super) fn is_scrape(text: &str) -> bool {
    let starts = ["pulsar_", "# TYPE ", "# HELP "];
    let mut lines = text.lines().map(str::trim_start);
    lines.any(|line| starts.iter().any(|start| line.starts_with(start)))
}

impl Scrapes {
    /// Reads one file, and returns a report for each of its brokers.
    pub(super) fn read(&mut self, text: &str, path: &Path) -> Result<Vec<Reading>, String> {
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        let mut brokers = BTreeMap::new();
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.trim();
            let name = line.split(['{', ' ']).next().unwrap_or_default();
            self.is_extensible |= name == OF_EXTENSIBLE;
            if RESOURCES.iter().chain(&STATS).any(|(of, _)| *of == name) {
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
        let readings = brokers.map(|(name, of)| {
            let reading = self.reading(&name, of)?;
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
        let invalid = || "expected a sample such as name{broker=\"host\"} 1.5".to_owned();
        let (line, time_ms) = without_timestamp(line).ok_or_else(invalid)?;
        let (_, parsed) = family(&line).map_err(|_| invalid())?;
        let sample = parsed.samples.first().ok_or_else(invalid)?;
        if self.clusters.len() < 2 {
            let cluster = label(sample, "cluster");
            self.clusters.extend(cluster.map(str::to_owned));
        }
        let broker = brokers.entry(broker_name(sample, file)?).or_default();
        broker.time_ms = broker.time_ms.max(time_ms);
        let (names, values) = match label(sample, "bundle") {
            Some(bundle) => {
                let stats = broker.bundles.entry(bundle.to_owned()).or_default();
                (STATS.as_slice(), stats.as_mut_slice())
            }
            None => (RESOURCES.as_slice(), broker.resources.as_mut_slice()),
        };
        let mut slots = names.iter().zip(values);
        let slot = slots.find(|((name, _), _)| *name == sample.name());
        let (_, value) = slot.ok_or("the label `bundle` is missing or misplaced")?;
        *value = Some(sample.number());
        if broker.bundles.len() > REPORT_BUNDLES_MAX || brokers.len() > BROKERS_MAX {
            return Err(format!(
                "more than {BROKERS_MAX} brokers, or more than {REPORT_BUNDLES_MAX} bundles on one"
            ));
        }
        Ok(())
    }

    fn reading(&mut self, name: &str, scraped: Scraped) -> Result<Reading, String> {
        let names = Vec::from_iter(scraped.bundles.keys());
        let mut report = Map::from_iter([
            ("name".to_owned(), json!(name)),
            ("lastUpdate".to_owned(), json!(scraped.time_ms)),
            ("bundles".to_owned(), json!(names)),
        ]);
        for ((_, field), percent) in RESOURCES.iter().zip(scraped.resources) {
            let usage = percent.map(|percent| json!({"usage": percent, "limit": 100}));
            report.insert((*field).to_owned(), usage.into());
        }
        let stats = scraped.bundles.into_iter().map(|(bundle, values)| {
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
                "the extensible load manager exports none, so save its load topics instead"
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

/// A sample as the parser accepts it, with a line end and without its optional timestamp.
fn without_timestamp(line: &str) -> Option<(String, Option<u64>)> {
    let (series, numbers) = line.rsplit_once('}')?;
    let mut numbers = numbers.split_whitespace();
    let value: f64 = numbers.next()?.parse().ok()?;
    // The parser writes to standard error when it reads an infinity. Like NaN, it is no load.
    let value = if value.is_finite() { value } else { f64::NAN };
    let time_ms = numbers.next().map(str::parse).transpose().ok()?;
    let is_valid = numbers.next().is_none() && line.len() <= SAMPLE_BYTES_MAX;
    // Java's client library ends the labels with a comma.
    let series = series.strip_suffix(',').unwrap_or(series);
    is_valid.then(|| (format!("{series}}} {value:e}\n"), time_ms))
}

fn label<'a>(sample: &'a Sample<'_>, name: &str) -> Option<&'a str> {
    let found = sample.labels().iter().find(|label| label.name == name);
    found.map(|label| label.value.as_str())
}

/// Pulsar's name for the broker, `host:port`. The label `broker` has only the host, so the port
/// comes from the scraped address: the label `instance`, or a file named `host:port...`.
fn broker_name(sample: &Sample<'_>, file: &str) -> Result<String, String> {
    let host = label(sample, "broker").ok_or("the label `broker` is missing")?;
    let of_instance = label(sample, "instance").and_then(|of| Some(of.rsplit_once(':')?.1));
    let of_file = || {
        file.strip_prefix(host)?
            .strip_prefix(':')?
            .split('.')
            .next()
    };
    let port = of_instance.or_else(of_file);
    Ok(match port.filter(|port| port.parse::<u16>().is_ok()) {
        Some(port) => format!("{host}:{port}"),
        None => host.to_owned(),
    })
}
