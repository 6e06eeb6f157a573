//! The names of brokers, bundles and topics that users give, and what they mean in the reports.

use crate::Error;
use crate::constraints::host;
use crate::partition::PartitionNumber;
use deedbook::ids::{BrokerId, BundleId, Error as NameError, Topic};
use deedbook::planner::ClusterLoad;

use std::str::FromStr;

/// The value of `--explain`: a bundle, a topic, or a broker's name or URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SubjectName {
    text: String,
    names: Named,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Named {
    Subject(Subject),
    Partition(PartitionNumber),
    /// The bundle that has this topic.
    Topic(Topic),
    /// The broker at this host and port. The reports may name the broker by another of its ports.
    Url(BrokerId),
}

/// The bundle or broker to explain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Bundle(BundleId),
    Broker(BrokerId),
}

impl FromStr for SubjectName {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let names = match text.split_once("://") {
            Some(("persistent" | "non-persistent" | "segment", _)) => Named::Topic(text.parse()?),
            Some((_, address)) => {
                let name = address.split('/').next().unwrap_or(address);
                Named::Url(name.parse()?)
            }
            // The name of a broker has no slash.
            None if text.contains('/') => match text.parse() {
                Ok(bundle) => Named::Subject(Subject::Bundle(bundle)),
                // A mistyped range is not a topic.
                Err(error) if text.contains("/0x") => return Err(error),
                Err(error) => match PartitionNumber::parse(text) {
                    Some(partition) => Named::Partition(partition),
                    None => {
                        Named::Topic(format!("persistent://{text}").parse().map_err(|_| error)?)
                    }
                },
            },
            None => Named::Subject(Subject::Broker(text.parse()?)),
        };
        let text = text.to_owned();
        Ok(Self { text, names })
    }
}

impl SubjectName {
    /// Finds the bundle or broker in the reports.
    ///
    /// # Errors
    ///
    /// [`Error::NoSuchBroker`] if some reports have a broker that may be meant, otherwise
    /// [`Error::NothingToExplain`].
    pub(super) fn find(&self, load: &ClusterLoad) -> Result<Subject, Error> {
        let mut brokers = load.brokers.values();
        let found = match &self.names {
            Named::Subject(subject) => {
                let is_known = match subject {
                    Subject::Bundle(bundle) => {
                        brokers.any(|report| report.bundles.contains_key(bundle))
                    }
                    Subject::Broker(broker) => load.brokers.contains_key(broker),
                };
                is_known.then(|| subject.clone())
            }
            Named::Partition(partition) => {
                let mut bundles = brokers.flat_map(|report| report.bundles.keys());
                let bundle = partition.bundle(bundles.clone())?;
                let is_known = bundles.any(|reported| *reported == bundle);
                is_known.then_some(Subject::Bundle(bundle))
            }
            Named::Url(address) => broker_at(address, load).cloned().map(Subject::Broker),
            Named::Topic(topic) => {
                let mut bundles = brokers.flat_map(|report| report.bundles.keys());
                let bundle = bundles.find(|bundle| {
                    bundle.namespace() == topic.namespace() && bundle.range().contains(topic.key())
                });
                bundle.cloned().map(Subject::Bundle)
            }
        };
        if let Named::Subject(Subject::Broker(broker)) | Named::Url(broker) = &self.names
            && found.is_none()
        {
            check_host(broker, "explain", load)?;
        }
        let name = self.text.clone();
        found.ok_or(Error::NothingToExplain { name })
    }
}

/// Returns the broker named `address`, or else the only broker on the same host. The ports can
/// differ, because lookups return a broker's client port, while reports name its HTTP port.
fn broker_at<'a>(address: &'a BrokerId, load: &'a ClusterLoad) -> Option<&'a BrokerId> {
    if load.brokers.contains_key(address) {
        return Some(address);
    }
    let mut on_host = load
        .brokers
        .keys()
        .filter(|broker| host(broker) == host(address));
    on_host.next().filter(|_| on_host.next().is_none())
}

/// Returns whether `name` looks like a typo of `known`: they differ by one edit in a word or in
/// punctuation. A different number or single letter does not count, because `broker-9` could be a
/// real broker that is down.
fn is_typo(name: &BrokerId, known: &BrokerId) -> bool {
    let stem = |name: &BrokerId| {
        let words = name.as_str().split(|c: char| !c.is_alphabetic());
        let signs = name.as_str().matches(|c: char| !c.is_alphanumeric());
        String::from_iter(words.filter(|word| word.len() > 1).chain(signs))
    };
    strsim::damerau_levenshtein(name.as_str(), known.as_str()) == 1 && stem(name) != stem(known)
}

/// Fails if an unknown broker name probably refers to a broker in the reports. That is assumed if
/// only the port differs, if the host is abbreviated (`broker-1` for `broker-1.example.net:8080`),
/// or if the name has a typo.
///
/// # Errors
///
/// [`Error::NoSuchBroker`] with the full names.
pub(super) fn check_host(
    name: &BrokerId,
    flag: &'static str,
    load: &ClusterLoad,
) -> Result<(), Error> {
    let fits = |broker: &&BrokerId| {
        let rest = broker.as_str().strip_prefix(host(name));
        rest.is_some_and(|rest| rest.starts_with([':', '.']))
    };
    let meant = |broker: &&BrokerId| fits(broker) || is_typo(name, broker);
    let fitting: Vec<_> = load.brokers.keys().filter(meant).cloned().collect();
    if fitting.is_empty() {
        return Ok(());
    }
    let name = name.clone();
    Err(Error::NoSuchBroker {
        flag,
        name,
        fitting,
    })
}
