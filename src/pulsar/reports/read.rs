//! Reads a load report: checks and repairs its fields, and notes what it changed.

use super::error::{Error, ReadError};
use super::load_report::{BundleStats, LoadReport, Resources, Usage};
use super::note::{Field, Issue, Note, shorten};
use super::number::Number;
use super::raw::{REPORT_BUNDLES_MAX, RawReport, RawStats, RawUsage};
use crate::ids::{BrokerId, BundleId};
use crate::planner::Traffic;
use crate::pulsar::spelling::{Spelling, read_bundle};
use serde::{Deserialize, Deserializer};
use std::collections::{BTreeMap, BTreeSet};

/// The largest plausible number, in any unit: an exabyte a second.
const NUMBER_MAX: f64 = 1e18;

/// The share of the sum over the bundles that a total must reach. Rounding may make it smaller than
/// the sum; a total far below it is wrong, as in Pulsar's older `LoadReport`, whose throughput
/// fields hold message rates.
const SUM_SHARE_MIN: f64 = 0.99;

/// Expands to the three field names of a resource in a report, such as `cpu`, `cpu.usage` and
/// `cpu.limit`.
macro_rules! fields {
    ($name:literal) => {
        [$name, concat!($name, ".usage"), concat!($name, ".limit")]
    };
}

/// A report, and what was ignored or repaired in it.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    /// The load that the broker reports.
    pub report: LoadReport,
    /// What was ignored or repaired in the report.
    pub notes: Vec<Note>,
}

/// Reads one load report, `LocalBrokerData` or `LoadReport`, from any self-describing format.
///
/// The broker's name is `name`, or else the host and port of `webServiceUrl` or `webServiceUrlTls`.
/// Unknown numbers are never guessed: a resource without a limit above 0 is omitted, the load of a
/// bundle without a rate is unknown, and a missing total is the sum over the bundles.
///
/// # Errors
///
/// [`ReadError::Format`] if the text is malformed or is not a report;
/// [`ReadError::Report`] if it has none of a report's fields, does not name its broker, or has more
/// than [`REPORT_BUNDLES_MAX`] bundles.
///
/// # Examples
///
/// ```
/// let text = r#"{
///     "webServiceUrl": "http://broker-1:8080",
///     "cpu": { "usage": 400, "limit": "800" },
///     "bundles": ["acme/orders/0x0_0xFFFFFFFF"]
/// }"#;
/// let mut json = serde_json::Deserializer::from_str(text);
/// let reading = deedbook::pulsar::reports::read(&mut json)?;
/// assert_eq!(reading.report.broker.as_str(), "broker-1:8080");
/// assert_eq!(reading.report.resources.cpu.map(|cpu| cpu.percent()), Some(50.0));
/// let notes: Vec<_> = reading.notes.iter().map(|note| note.what.kind()).collect();
/// assert!(notes.contains(&"number_as_text") && notes.contains(&"respelled"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Reading, ReadError<D::Error>> {
    let raw = RawReport::deserialize(deserializer).map_err(ReadError::Format)?;
    Ok(check(raw)?)
}

/// Validates and repairs the raw fields of a report, with a note for each problem.
pub(super) fn check(raw: RawReport) -> Result<Reading, Error> {
    if raw.load_fields == 0 {
        return Err(Error::NoReport);
    }
    if raw.published.has_broker_load && raw.owned.is_none() && raw.stats.is_none() {
        return Err(Error::NoBundles);
    }
    let named = raw.owned.as_ref().map_or(0, |owned| owned.count);
    let with_load = raw.stats.as_ref().map_or(0, |stats| stats.count);
    let count = named.max(with_load);
    if count > REPORT_BUNDLES_MAX {
        return Err(Error::TooManyBundles {
            count,
            max: REPORT_BUNDLES_MAX,
        });
    }
    let broker = broker_of(&raw)?;
    let mut checker = Checker::default();
    let updated_ms = checker.time(&raw.time);
    let resources = Resources {
        cpu: checker.usage(fields!("cpu"), raw.resources.cpu),
        memory: checker.usage(fields!("memory"), raw.resources.memory),
        direct_memory: checker.usage(fields!("directMemory"), raw.resources.direct_memory),
        bandwidth_in: checker.usage(fields!("bandwidthIn"), raw.resources.bandwidth_in),
        bandwidth_out: checker.usage(fields!("bandwidthOut"), raw.resources.bandwidth_out),
    };
    let owned = raw.owned.map(|owned| owned.kept);
    let stats = raw.stats.map(|stats| stats.kept).unwrap_or_default();
    let bundles = checker.bundles(owned, stats);
    let sum: Traffic = bundles.values().flatten().map(|stats| stats.traffic).sum();
    let traffic = Traffic {
        message_rate_in: checker.total("msgRateIn", &raw.rate_in, sum.message_rate_in),
        message_rate_out: checker.total("msgRateOut", &raw.rate_out, sum.message_rate_out),
        throughput_in: checker.total("msgThroughputIn", &raw.throughput_in, sum.throughput_in),
        throughput_out: checker.total("msgThroughputOut", &raw.throughput_out, sum.throughput_out),
    };
    checker.unknown(raw.unknown, raw.unknown_count);
    let note = |what| Note {
        broker: broker.clone(),
        what,
    };
    let notes = checker.issues.into_iter().map(note).collect();
    let report = LoadReport {
        broker: broker.clone(),
        updated_ms,
        resources,
        traffic,
        bundles,
    };
    Ok(Reading { report, notes })
}

/// Whether a name is that of a broker's own health check, such as
/// `pulsar/cluster/broker-1:8080/0x00000000_0xffffffff`. Every broker has one, and it never moves.
fn is_health_check(name: &str) -> bool {
    let rest = name.strip_prefix("pulsar/");
    rest.is_some_and(|rest| rest.split('/').count() == 3)
}

/// Returns the broker's name: as given, or the host and port of one of its addresses.
fn broker_of(raw: &RawReport) -> Result<BrokerId, Error> {
    let given = [&raw.name, &raw.url, &raw.tls_url];
    let mut given = given.into_iter().flatten().map(|text| text.trim());
    let text = given.find(|text| !text.is_empty()).ok_or(Error::NoBroker)?;
    broker_named(text)
}

/// Parses a broker's name, or takes it from the host and port of a URL.
pub(super) fn broker_named(text: &str) -> Result<BrokerId, Error> {
    let address = text.split_once("://").map(|(_, rest)| rest);
    let name = address.map_or(text, |rest| rest.split('/').next().unwrap_or(rest));
    name.parse().map_err(Error::BadBroker)
}

/// Turns raw fields into values, and keeps a list of what was wrong.
#[derive(Default)]
struct Checker {
    issues: Vec<Issue>,
    /// The misspelled or invalid bundle names that already have an entry in `issues`.
    spellings: BTreeSet<String>,
}

impl Checker {
    /// Validates a numeric field. Returns `None`, and records an issue, if it is missing or
    /// invalid.
    fn number(
        &mut self,
        name: &'static str,
        bundle: Option<&BundleId>,
        number: &Number,
    ) -> Option<f64> {
        let field = Field {
            name,
            bundle: bundle.cloned(),
        };
        let (what, value) = match number {
            Number::Plain(value) | Number::Text(value) if *value > NUMBER_MAX => {
                let found = value.to_string();
                (Issue::NotANumber { field, found }, None)
            }
            Number::Plain(value) | Number::Text(value) if *value < 0.0 => {
                let found = *value;
                (Issue::Negative { field, found }, None)
            }
            // Negative zero is zero.
            Number::Plain(value) => return Some(value + 0.0),
            Number::Text(value) => (Issue::NumberAsText { field }, Some(value + 0.0)),
            Number::Missing => (Issue::Missing { field }, None),
            Number::Other(found) => {
                let found = found.clone();
                (Issue::NotANumber { field, found }, None)
            }
        };
        self.issues.push(what);
        value
    }

    /// Validates a numeric field of the whole broker, without recording an issue if it is missing.
    fn optional(&mut self, name: &'static str, number: &Number) -> Option<f64> {
        (*number != Number::Missing).then(|| self.number(name, None, number))?
    }

    /// Returns a traffic total of the broker. If it is unknown or clearly below `sum`, the sum over
    /// the bundles, this records an issue and returns `sum`.
    fn total(&mut self, name: &'static str, number: &Number, sum: f64) -> f64 {
        let known = self.optional(name, number);
        let field = Field { name, bundle: None };
        let issue = match known {
            Some(total) if total >= sum * SUM_SHARE_MIN => return total,
            Some(found) => Issue::BelowSum { field, found },
            None => Issue::Summed { field },
        };
        self.issues.push(issue);
        sum
    }

    fn time(&mut self, number: &Number) -> u64 {
        let known = self.optional("lastUpdate", number);
        let since_1970 = known.filter(|time| *time > 0.0);
        if since_1970.is_none() {
            self.issues.push(Issue::NoTime);
        }
        since_1970.unwrap_or(0.0) as u64
    }

    /// Validates the usage and limit of a resource. `names` has the field names of the resource,
    /// its usage and its limit, for the notes.
    fn usage(&mut self, names: [&'static str; 3], raw: Option<RawUsage>) -> Option<Usage> {
        let [resource, usage_name, limit_name] = names;
        let raw = raw.unwrap_or_default();
        if raw.limit.value().is_none_or(|limit| limit <= 0.0) {
            // Without a limit the usage means nothing, so its oddities get no note. Brokers write
            // `NaN` as a limit; a text with digits, such as "400,0", was meant as a number.
            let is_meant = |text: &String| text.contains(|c: char| c.is_ascii_digit());
            if matches!(&raw.limit, Number::Other(text) if is_meant(text)) {
                self.number(limit_name, None, &raw.limit);
            }
            self.issues.push(Issue::UnknownLimit { resource });
            return None;
        }
        let limit = self.number(limit_name, None, &raw.limit);
        let usage = self.number(usage_name, None, &raw.usage);
        let made = Usage::new(usage?, limit?);
        if made.is_none() {
            // The limit is so close to 0 that the percentage is infinite.
            self.issues.push(Issue::UnknownLimit { resource });
        }
        made
    }

    /// Returns the bundles that the broker owns, each with its load.
    fn bundles(
        &mut self,
        owned: Option<Vec<String>>,
        stats: Vec<(String, RawStats)>,
    ) -> BTreeMap<BundleId, Option<BundleStats>> {
        let owned = owned.map(|names| self.names(names));
        let mut stats = self.stats(stats);
        if owned.is_none() && !stats.is_empty() {
            self.issues.push(Issue::NoBundleList);
        }
        let owned = owned.unwrap_or_else(|| stats.keys().cloned().collect());
        let mut bundles = BTreeMap::new();
        for bundle in owned {
            let stats = stats.remove(&bundle).flatten();
            if stats.is_none() {
                let bundle = bundle.clone();
                self.issues.push(Issue::NoData { bundle });
            }
            bundles.insert(bundle, stats);
        }
        let not_owned = stats.into_keys().map(|bundle| Issue::NotOwned { bundle });
        self.issues.extend(not_owned);
        bundles
    }

    fn names(&mut self, names: Vec<String>) -> BTreeSet<BundleId> {
        names
            .iter()
            .filter_map(|name| self.bundle(name))
            .map(|(bundle, _)| bundle)
            .collect()
    }

    /// Validates the load of each bundle. If a bundle comes twice, the canonical spelling counts,
    /// or else the text that sorts first.
    fn stats(&mut self, stats: Vec<(String, RawStats)>) -> BTreeMap<BundleId, Option<BundleStats>> {
        let read = |(text, raw): (String, RawStats)| {
            let (bundle, spelling) = self.bundle(&text)?;
            let other = spelling == Spelling::Other;
            Some(((bundle, other, text), raw))
        };
        let mut entries: Vec<_> = stats.into_iter().filter_map(read).collect();
        entries.sort_by(|(a, _), (b, _)| a.cmp(b));
        let mut by_bundle = BTreeMap::new();
        for ((bundle, _, text), raw) in entries {
            if by_bundle.contains_key(&bundle) {
                let found = shorten(&text);
                self.issues.push(Issue::RepeatedBundle { found, bundle });
                continue;
            }
            let stats = self.bundle_stats(&bundle, &raw);
            by_bundle.insert(bundle, stats);
        }
        by_bundle
    }

    fn bundle(&mut self, text: &str) -> Option<(BundleId, Spelling)> {
        if is_health_check(text) {
            return None;
        }
        let read = read_bundle(text);
        let what = match &read {
            Ok((_, Spelling::Canonical)) => return read.ok(),
            Ok((bundle, Spelling::Other)) => Issue::Respelled {
                found: shorten(text),
                bundle: bundle.clone(),
            },
            Err(reason) => Issue::BadBundle {
                found: shorten(text),
                reason: reason.clone(),
            },
        };
        // The list of names and the load by name usually have the same spelling: one note for both.
        if self.spellings.insert(text.to_owned()) {
            self.issues.push(what);
        }
        read.ok()
    }

    /// Validates the load of a bundle. Returns `None` if one of its rates is unknown.
    fn bundle_stats(&mut self, bundle: &BundleId, raw: &RawStats) -> Option<BundleStats> {
        let mut number = |name, number| self.number(name, Some(bundle), number);
        let rate_in = number("msgRateIn", &raw.rate_in);
        let rate_out = number("msgRateOut", &raw.rate_out);
        let throughput_in = number("msgThroughputIn", &raw.throughput_in);
        let throughput_out = number("msgThroughputOut", &raw.throughput_out);
        let mut count = |name, raw| number(name, raw).unwrap_or(0.0) as u64;
        let topics = count("topics", &raw.topics);
        let producers = count("producerCount", &raw.producer_count);
        let consumers = count("consumerCount", &raw.consumer_count);
        Some(BundleStats {
            traffic: Traffic {
                message_rate_in: rate_in?,
                message_rate_out: rate_out?,
                throughput_in: throughput_in?,
                throughput_out: throughput_out?,
            },
            topics,
            producers,
            consumers,
        })
    }

    fn unknown(&mut self, names: Vec<String>, count: usize) {
        let rest = count - names.len();
        self.issues
            .extend(names.into_iter().map(|name| Issue::UnknownField {
                name: shorten(&name),
            }));
        if rest > 0 {
            self.issues.push(Issue::MoreUnknownFields { count: rest });
        }
    }
}
