//! Reads load reports from files and directories.
//!
//! A wrong guess would give a plausible but wrong result, so the command reports what it cannot
//! interpret. For example, `"1,000"` may mean one or a thousand, and a subdirectory of reports may
//! hold another region or another day.

mod content;
mod files;
mod left_out;
mod sample;
mod scrape;
mod size;
mod zookeeper;

pub use content::{REPORT_BYTES_MAX, parse_report};
pub(crate) use files::moments;
pub(crate) use left_out::{UnlistedTraffic, lacks_bundle_load};

use crate::Error;
use crate::text::{count, rate};
use content::{decode, parse_reports};
use deedbook::ids::BrokerId;
use deedbook::planner::{
    ClusterLoad, Constraints, Settings, Smoothed, Smoother, SmootherConfig, Weights,
};
use deedbook::pulsar::reports::{
    BROKERS_MAX, Issue, LoadTopics, Note, PublishedLoad, Reading, merge,
};
use files::{Kind, Listing, read_bytes};
use scrape::{Scrapes, is_scrape};
use size::Size;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The topic in which brokers with Pulsar's extensible load manager publish their own load. They
/// publish the load of their bundles in `BUNDLE_TOPIC`.
const BROKER_TOPIC: &str = "non-persistent://pulsar/system/loadbalancer-broker-load-data";
const BUNDLE_TOPIC: &str = "non-persistent://pulsar/system/loadbalancer-top-bundles-load-data";

/// The greatest number of warnings about unreadable values.
const VALUES_MAX: usize = 5;

/// The load reports of a cluster, and what the user must know before reading a plan.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    readings: Vec<Reading>,
    /// The smoothed load of each broker that publishes smoothed values.
    smoothed: BTreeMap<BrokerId, Smoothed>,
    /// Which files were not read, which reports do not count, and which values are unreadable.
    pub(crate) warnings: Vec<String>,
}

impl Reports {
    /// Whether the load comes from the load topics of the extensible load manager.
    pub(crate) fn is_from_topics(&self) -> bool {
        !self.smoothed.is_empty()
    }

    /// Combines the reports into the load of the cluster, and returns it with notes on what was
    /// ignored or repaired. Drops reports that are more than `age_max` older than the newest. If
    /// `strategies` includes `transfer`, its weights are used for any smoothed load that brokers
    /// have not published.
    pub(crate) fn take_cluster(
        &mut self,
        age_max: Option<Duration>,
        strategies: &[Settings],
    ) -> Result<(ClusterLoad, Vec<Note>), Error> {
        let reports = self.readings.iter().map(|reading| &reading.report);
        let rates = reports.map(|report| (report.broker.clone(), report.traffic.messages()));
        let mut rates = BTreeMap::from_iter(rates);
        let cluster = merge(std::mem::take(&mut self.readings), age_max)?;
        rates.retain(|broker, _| !cluster.reports.contains_key(broker));
        self.warnings.extend(left_out::stale_brokers(&rates));
        let mut load = ClusterLoad::from(&cluster);
        let weights = strategies.iter().find_map(|settings| match settings {
            Settings::Transfer(config) => Some(config.weights),
            _ => None,
        });
        let weights = weights.filter(|weights| *weights != Weights::default());
        for (broker, report) in &mut load.brokers {
            if let Some(smoothed) = self.smoothed.get(broker) {
                report.smoothed = Some(smoothed.clone());
            } else if let Some(weights) = weights {
                let mut smoother = Smoother::new(SmootherConfig {
                    weights,
                    ..SmootherConfig::default()
                })?;
                report.smoothed = Some(smoother.smooth(report, &Constraints::default()));
            }
        }
        Ok((load, cluster.notes))
    }
}

/// Reads a hand-written file in any common encoding.
pub(crate) fn read_text(path: &Path) -> Result<String, Error> {
    as_text(path, &read_bytes(path)?)
}

/// Decodes the content of a hand-written file, in any common encoding.
pub(crate) fn as_text(path: &Path, bytes: &[u8]) -> Result<String, Error> {
    let text = decode(bytes).map_err(io::Error::other);
    let text = text.map_err(Error::reading(path))?;
    // Text that was copied from a web page may have no-break spaces, which look like ordinary ones.
    Ok(text.replace('\u{a0}', " "))
}

/// Reads files and directories of load reports; `-` is standard input. `others` lists the command's
/// other input files, which are skipped if a directory contains them.
pub(crate) fn read_reports(paths: &[PathBuf], others: &[&Path]) -> Result<Reports, Error> {
    let others = others.iter().filter_map(|path| path.canonicalize().ok());
    let mut collector = Collector {
        others: others.collect(),
        ..Collector::default()
    };
    for path in paths {
        if path.is_dir() {
            collector.add_directory(path)?;
        } else {
            collector.add_file(path)?;
        }
    }
    collector.finish()
}

/// Reads the load in the content of one file.
pub(crate) fn reports_in(path: &Path, bytes: &[u8]) -> Result<Reports, Error> {
    let mut collector = Collector::default();
    collector.add(path, bytes)?;
    collector.finish()
}

#[derive(Debug, Default)]
struct Collector {
    readings: Vec<Reading>,
    /// The messages of the topics in which some brokers publish their load.
    topics: LoadTopics,
    scrapes: Scrapes,
    size: Size,
    warnings: Vec<String>,
    /// The files that report a broker.
    files: BTreeMap<BrokerId, Vec<String>>,
    /// The canonical paths of the command's other input files, which are skipped if a directory of
    /// reports contains them.
    others: Vec<PathBuf>,
}

impl Collector {
    fn add_directory(&mut self, directory: &Path) -> Result<(), Error> {
        let Listing { files, directories } = Listing::new(directory)?;
        if files.len() > BROKERS_MAX {
            return Err(Error::TooManyReports {
                path: directory.to_owned(),
                count: files.len(),
                max: BROKERS_MAX,
            });
        }
        let mut is_read = false;
        for file in files {
            if file
                .canonicalize()
                .is_ok_and(|file| self.others.contains(&file))
            {
                continue;
            }
            match Kind::from_path(&file) {
                Kind::Report => {
                    self.add_file(&file)?;
                    is_read = true;
                }
                Kind::Unknown => match self.add_file(&file) {
                    Ok(()) => is_read = true,
                    Err(error @ Error::NoLoadInput(_)) => return Err(error),
                    Err(Error::NoReport { reason, .. }) => self.skip(&file, &reason),
                    Err(Error::Unreadable { source, .. }) => self.skip(&file, &source.to_string()),
                    Err(error) => self.skip(&file, &error.to_string()),
                },
                Kind::Backup => self.skip(&file, "it is a backup copy"),
            }
        }
        if !is_read {
            return Err(Error::NoReports {
                path: directory.to_owned(),
                folder: directories.first().cloned(),
            });
        }
        for directory in directories {
            self.skip(&directory, "it is a directory; pass it too to include it");
        }
        Ok(())
    }

    fn add_file(&mut self, path: &Path) -> Result<(), Error> {
        self.add(path, &read_bytes(path)?)
    }

    fn add(&mut self, path: &Path, bytes: &[u8]) -> Result<(), Error> {
        let readings = decode(bytes).and_then(|text| self.parse(path, &text));
        let readings = readings.map_err(|reason| Error::NoReport {
            path: path.to_owned(),
            reason,
        })?;
        for reading in readings {
            self.size.add(&reading).map_err(Error::NoLoadInput)?;
            let files = self.files.entry(reading.report.broker.clone()).or_default();
            files.push(path.display().to_string());
            self.readings.push(reading);
        }
        Ok(())
    }

    fn parse(&mut self, path: &Path, text: &str) -> Result<Vec<Reading>, String> {
        if is_scrape(text) {
            return self.scrapes.read(text, path);
        }
        if !zookeeper::is_session(text) {
            return parse_reports(text, &mut self.topics);
        }
        let (objects, failures) = zookeeper::split(text);
        if objects.is_empty() {
            let failure = failures.into_iter().next();
            let advice = || "get /loadbalance/brokers/BROKER prints one".to_owned();
            return Err(format!(
                "the session has no report: {}",
                failure.unwrap_or_else(advice)
            ));
        }
        if let Some(first) = failures.first() {
            let file = path.display();
            let nodes = count(failures.len(), "node");
            let warning = format!("{file}: the session could not read {nodes}: {first}");
            self.warnings.push(warning);
        }
        parse_reports(&objects, &mut self.topics)
    }

    fn skip(&mut self, path: &Path, reason: &str) {
        self.warnings
            .push(format!("{} was not read: {reason}", path.display()));
    }

    /// Combines both load topics into reports.
    fn add_topics(&mut self) -> Result<BTreeMap<BrokerId, Smoothed>, Error> {
        let topics = std::mem::take(&mut self.topics);
        if topics.is_empty() {
            return Ok(BTreeMap::new());
        }
        let rates = topics.message_rates();
        let PublishedLoad {
            readings,
            smoothed,
            without_load,
            without_bundles,
            withdrawn,
        } = topics.finish()?;
        if readings.is_empty() {
            return Err(Error::TopicMissing {
                what: "brokers",
                topic: BROKER_TOPIC,
            });
        }
        if without_bundles.len() == readings.len() {
            return Err(Error::TopicMissing {
                what: "bundles",
                topic: BUNDLE_TOPIC,
            });
        }
        let left_out = without_load.iter().chain(&withdrawn);
        let lost = left_out.filter_map(|broker| rates.get(broker).copied());
        let lost = lost.reduce(|sum, rate| sum + rate);
        let missing = [(without_load, "itself"), (without_bundles, "its bundles")];
        for (brokers, what) in missing {
            self.warnings.extend(brokers.iter().map(|broker| {
                format!("{broker} has published no load for {what}; save the topic for longer")
            }));
        }
        self.warnings.extend(withdrawn.iter().map(|broker| {
            format!("{broker} has withdrawn its load; it has left, or will publish it again")
        }));
        let lost = lost.filter(|lost| *lost > 0.0).map(rate);
        self.warnings.extend(
            lost.map(|lost| {
                format!("the brokers that are left out last published {lost} messages/s")
            }),
        );
        self.readings.extend(readings);
        Ok(smoothed)
    }

    fn finish(mut self) -> Result<Reports, Error> {
        let smoothed = self.add_topics()?;
        let scrape_warnings = std::mem::take(&mut self.scrapes).finish();
        let refuse = |reason| Error::NoLoadInput(format!("cannot use the scrapes: {reason}"));
        self.warnings.extend(scrape_warnings.map_err(refuse)?);
        let repeated = self.files.iter().filter(|(_, files)| files.len() > 1);
        let repeated = repeated.map(|(broker, files)| {
            let mut names: Vec<&str> = files.iter().map(String::as_str).collect();
            names.dedup();
            let names = match names.as_slice() {
                [first, second, _, ..] => {
                    let rest = count(names.len() - 2, "more file");
                    format!("{first}, {second} and {rest}")
                }
                few => few.join(" and "),
            };
            format!(
                "{broker} has several reports, in {names}; only the newest one counts. If these are \
                 different brokers, give each its own address"
            )
        });
        self.warnings.extend(repeated);
        self.warnings.extend(unreadable_values(&self.readings));
        Ok(Reports {
            readings: self.readings,
            smoothed,
            warnings: self.warnings,
        })
    }
}

/// Returns warnings about unreadable values that a person would read as a number, such as `400,0`,
/// and about unknown CPU usage. A plan without these values may be wrong, so the warnings come
/// before it. Brokers routinely write `NaN` for other resources, which gets only a note.
fn unreadable_values(readings: &[Reading]) -> Vec<String> {
    let mut warnings = Vec::new();
    for Reading { notes, .. } in readings {
        let unread = notes.iter().filter(|note| match &note.what {
            Issue::NotANumber { found, .. } => found.contains(|c: char| c.is_ascii_digit()),
            _ => false,
        });
        let before = warnings.len();
        warnings.extend(unread.map(ToString::to_string));
        let unknown = notes.iter().find(|note| match &note.what {
            Issue::UnknownLimit { resource } => *resource == "cpu",
            Issue::Missing { field } => field.name.starts_with("cpu"),
            _ => false,
        });
        // An unreadable limit is unknown as well.
        if warnings.len() == before {
            warnings.extend(unknown.map(ToString::to_string));
        }
    }
    let rest = warnings.len().saturating_sub(VALUES_MAX);
    if rest > 0 {
        warnings.truncate(VALUES_MAX);
        warnings.push(format!(
            "{rest} more values are missing or not numbers; --json lists all"
        ));
    }
    warnings
}
