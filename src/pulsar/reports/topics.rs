//! The load that brokers with the extensible load manager publish, message by message.

use super::cluster::{BROKERS_MAX, CLUSTER_BUNDLES_MAX};
use super::error::{Error, ReadError};
use super::note::{Issue, Note};
use super::number::Number;
use super::raw::{Capped, RawReport, RawStats};
use super::read::{Reading, broker_named, check};
use crate::ids::BrokerId;
use crate::planner::Smoothed;
use crate::pulsar::spelling::read_bundle;
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;

/// How many of its busiest bundles a broker publishes by default.
const BUSIEST: usize = 10;

/// The share of a broker's message rate that its published bundles must add up to for the list to
/// count as complete. The two topics are not published at the same moment.
const COVERED_SHARE_MIN: f64 = 0.75;

/// The highest rate, in messages per second, that is expected of a broker without clients. Such
/// traffic consists of health checks and load data.
const IDLE_RATE_MAX: f64 = 5.0;

/// The load of a cluster whose brokers use Apache Pulsar's extensible load manager.
///
/// Such brokers publish no load report. They write to two topics instead: their resource usage to
/// one, and the load of their busiest bundles to the other. The key of each message names the
/// broker, and the newest message counts.
///
/// # Examples
///
/// ```
/// use deedbook::pulsar::reports::LoadTopics;
///
/// let mut topics = LoadTopics::default();
/// for message in [
///     r#"{ "cpu": { "usage": 300, "limit": 400 }, "weightedMaxEMA": 0.7, "bundleCount": 1 }"#,
///     r#"{ "topBundlesLoadData": [{
///         "bundleName": "acme/orders/0x00000000_0xffffffff", "stats": { "msgRateIn": 50 }
///     }] }"#,
/// ] {
///     topics.read("broker-1:8080", &mut serde_json::Deserializer::from_str(message))?;
/// }
/// let published = topics.finish()?;
/// let report = &published.readings[0].report;
/// assert_eq!(report.resources.cpu.map(|cpu| cpu.percent()), Some(75.0));
/// assert_eq!(report.bundles.len(), 1);
/// assert_eq!(published.smoothed[&report.broker].usage, 0.7);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Default)]
pub struct LoadTopics {
    brokers: BTreeMap<BrokerId, Published>,
    /// How many bundles the newest messages name together.
    bundle_count: usize,
}

/// The newest messages of a broker.
#[derive(Debug, Default)]
struct Published {
    load: Option<RawReport>,
    bundles: Option<Bundles>,
    last: Option<LoadTopic>,
    /// The messages per second that the broker has published as its total, or the sum over its
    /// bundles if it has published no total.
    message_rate: f64,
}

type Bundles = Capped<(String, RawStats)>;

/// Which of the extensible load manager's two topics a message comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadTopic {
    /// The topic with the load of brokers.
    Brokers,
    /// The topic with the load of each broker's busiest bundles.
    Bundles,
}

/// The load that Pulsar's brokers have published, as read by [`LoadTopics`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PublishedLoad {
    /// The load of each broker, in the form of a load report.
    pub readings: Vec<Reading>,
    /// The load as the brokers smooth it themselves. The transfer strategy decides by it.
    pub smoothed: BTreeMap<BrokerId, Smoothed>,
    /// Brokers that published the load of bundles, but not their own.
    pub without_load: Vec<BrokerId>,
    /// Brokers that have bundles, but did not publish the load of those bundles.
    pub without_bundles: Vec<BrokerId>,
    /// Brokers that withdrew their load: they have left, or will publish it again soon.
    pub withdrawn: Vec<BrokerId>,
}

impl LoadTopics {
    /// Reads the content of a message from either topic. `key` is the message's key, the broker.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the key names no broker, if the content is not that of such a message, or
    /// if the cluster has more than [`BROKERS_MAX`] brokers or a million bundles.
    pub fn read<'de, D: Deserializer<'de>>(
        &mut self,
        key: &str,
        content: D,
    ) -> Result<(), ReadError<D::Error>> {
        let raw = RawReport::deserialize(content).map_err(ReadError::Format)?;
        if !raw.published.has_broker_load && !raw.published.has_bundle_load {
            return Err(Error::NoReport.into());
        }
        let broker = Self::published(&mut self.brokers, key)?;
        self.bundle_count -= broker.bundle_count();
        broker.add(raw);
        self.bundle_count += broker.bundle_count();
        if self.bundle_count > CLUSTER_BUNDLES_MAX {
            let max = CLUSTER_BUNDLES_MAX;
            return Err(Error::TooManyBundlesInCluster { max }.into());
        }
        Ok(())
    }

    /// Handles an empty message (a tombstone) of the broker `key`, by removing what that broker has
    /// published on the topic of its previous message. Brokers send such messages after a transfer
    /// and before they leave.
    ///
    /// # Errors
    ///
    /// [`Error::BadBroker`] if the key names no broker.
    pub fn remove(&mut self, key: &str) -> Result<(), Error> {
        let broker = self.brokers.get(&broker_named(key)?);
        match broker.and_then(|broker| broker.last) {
            Some(topic) => self.withdraw(key, topic),
            None => Ok(()),
        }
    }

    /// Withdraws what the broker `key` has published on `topic`. Use [`remove`](Self::remove) if
    /// the topic is unknown.
    #[doc(hidden)]
    pub fn withdraw(&mut self, key: &str, topic: LoadTopic) -> Result<(), Error> {
        let broker = Self::published(&mut self.brokers, key)?;
        match topic {
            LoadTopic::Brokers => broker.load = None,
            LoadTopic::Bundles => {
                self.bundle_count -= broker.bundle_count();
                broker.bundles = None;
            }
        }
        Ok(())
    }

    fn published<'a>(
        brokers: &'a mut BTreeMap<BrokerId, Published>,
        key: &str,
    ) -> Result<&'a mut Published, Error> {
        let broker = broker_named(key)?;
        if brokers.len() == BROKERS_MAX && !brokers.contains_key(&broker) {
            return Err(Error::TooManyBrokers { max: BROKERS_MAX });
        }
        Ok(brokers.entry(broker).or_default())
    }

    /// Returns the last known message rate of each broker, in messages per second, even if the
    /// broker has since withdrawn its load. The rate is the total that the broker has published or,
    /// without a total, the sum over its published bundles.
    #[doc(hidden)]
    #[must_use]
    pub fn message_rates(&self) -> BTreeMap<BrokerId, f64> {
        let rates = self.brokers.iter();
        let rates = rates.map(|(broker, published)| (broker.clone(), published.message_rate));
        rates.collect()
    }

    /// Whether no message was read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.brokers.is_empty()
    }

    /// Combines the newest messages of both topics into one load report for each broker.
    ///
    /// # Errors
    ///
    /// [`Error::TooManyBundles`] if a broker has more than
    /// [`REPORT_BUNDLES_MAX`](super::REPORT_BUNDLES_MAX); [`Error::TooManyNotes`] if more than a
    /// million values are missing or invalid.
    pub fn finish(self) -> Result<PublishedLoad, Error> {
        let mut all = PublishedLoad::default();
        let mut notes = 0;
        let max = CLUSTER_BUNDLES_MAX;
        for (broker, published) in self.brokers {
            let Published { load, bundles, .. } = published;
            match (load, bundles) {
                (Some(load), bundles) => {
                    all.add(broker, load, bundles)?;
                    notes += all.readings.last().map_or(0, |reading| reading.notes.len());
                    if notes > max {
                        return Err(Error::TooManyNotes { max });
                    }
                }
                (None, Some(_)) => all.without_load.push(broker),
                (None, None) => all.withdrawn.push(broker),
            }
        }
        Ok(all)
    }
}

impl Published {
    fn bundle_count(&self) -> usize {
        self.bundles
            .as_ref()
            .map_or(0, |bundles| bundles.kept.len())
    }

    fn add(&mut self, mut raw: RawReport) {
        if raw.published.has_bundle_load {
            self.bundles = raw.stats.take();
            self.last = Some(LoadTopic::Bundles);
            if self.load.is_none() {
                self.message_rate = bundle_rate(self.bundles.as_ref());
            }
        }
        if raw.published.has_broker_load {
            // Bundles come from the other topic.
            (raw.owned, raw.stats) = (None, None);
            self.message_rate = rate([&raw.rate_in, &raw.rate_out]);
            self.load = Some(raw);
            self.last = Some(LoadTopic::Brokers);
        }
    }
}

impl PublishedLoad {
    fn add(
        &mut self,
        broker: BrokerId,
        mut raw: RawReport,
        bundles: Option<Bundles>,
    ) -> Result<(), Error> {
        let names = bundles.iter().flat_map(|bundles| &bundles.kept);
        let names: Vec<&String> = names.map(|(name, _)| name).collect();
        let count = raw.published.bundle_count.value().unwrap_or(0.0) as u64;
        let published = names.len();
        let total = rate([&raw.rate_in, &raw.rate_out]);
        let is_covered = bundle_rate(bundles.as_ref()) + IDLE_RATE_MAX >= total * COVERED_SHARE_MIN;
        // A list that is not full and covers the broker's traffic lacks only idle bundles.
        let is_whole = published < BUSIEST && is_covered;
        let issue = match bundles {
            None if count > 0 => Some(Issue::BundlesUnknown { count }),
            Some(_) if count > published as u64 && !is_whole => {
                Some(Issue::BusiestOnly { published, count })
            }
            _ => None,
        };
        if matches!(issue, Some(Issue::BundlesUnknown { .. })) {
            self.without_bundles.push(broker.clone());
        }
        if let Some(usage) = raw.published.usage.value() {
            let bytes = [&raw.throughput_in, &raw.throughput_out].map(|number| number.value());
            let bytes = bytes.into_iter().flatten().sum();
            let known = names.iter().filter_map(|name| read_bundle(name).ok());
            let smoothed = Smoothed {
                usage,
                throughput: raw.published.throughput.value().unwrap_or(bytes),
                top_bundles: bundles.is_some().then(|| known.map(|(id, _)| id).collect()),
            };
            self.smoothed.insert(broker.clone(), smoothed);
        }
        raw.owned = Some(Capped {
            kept: names.into_iter().cloned().collect(),
            count: published,
        });
        raw.stats = bundles;
        raw.name = Some(broker.to_string());
        let mut reading = check(raw)?;
        let note = |what| Note { broker, what };
        reading.notes.extend(issue.map(note));
        self.readings.push(reading);
        Ok(())
    }
}

/// Returns the messages per second, in and out together.
fn rate(rates: [&Number; 2]) -> f64 {
    rates.into_iter().filter_map(Number::value).sum()
}

fn bundle_rate(bundles: Option<&Bundles>) -> f64 {
    let bundles = bundles.iter().flat_map(|bundles| &bundles.kept);
    let rates = bundles.map(|(_, stats)| rate([&stats.rate_in, &stats.rate_out]));
    rates.sum()
}
