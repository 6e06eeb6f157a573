//! Constraints that hold for every strategy, whatever the load.

use crate::ids::{BrokerId, BundleId, Namespace};
use crate::planner::{Error, KeepReason};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

/// The namespace of Apache Pulsar's own topics.
const SYSTEM_NAMESPACE: &str = "pulsar/system";

/// Rules for which bundles may move, and to which brokers. They apply to every strategy, and to
/// [`Constrained`] placement.
///
/// [`Constrained`]: crate::planner::Constrained
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Constraints {
    /// Brokers that are being drained, and so get no bundles. The balancer does not empty them,
    /// because the drain does that. `deedbook plan` shows where their bundles would go. Default:
    /// none.
    pub drained: BTreeSet<BrokerId>,
    /// Bundles that the balancer does not move. Default: none.
    pub pinned: BTreeSet<BundleId>,
    /// Namespaces whose bundles the balancer does not move. Here and in `allowed`,
    /// `shop/emails~job` stands for all partitions of the job `shop/emails`. Default:
    /// `pulsar/system`.
    pub excluded_namespaces: BTreeSet<Namespace>,
    /// The brokers that a namespace or a job may use. A primary broker is reserved: it takes no
    /// bundles of unlisted namespaces, as in Apache Pulsar. Default: empty, so every namespace may
    /// use every broker.
    pub allowed: BTreeMap<Namespace, Allowed>,
    /// Groups of namespaces to keep on different brokers as far as possible, by group name. A
    /// bundle does not move to a broker that has more other namespaces of the group than its owner
    /// has. New bundles are placed where there are fewest. Default: none.
    pub anti_affinity: BTreeMap<String, BTreeSet<Namespace>>,
    /// The maximum number of topics a broker may reach by moves and placement. Default: no limit.
    pub topics_max: Option<u64>,
    /// The versions of the brokers, for rolling upgrades. A bundle does not move to a broker with
    /// an older version than its owner's; new bundles are placed on a broker with the newest
    /// version. An unlisted broker counts as older than all listed ones. Default: none.
    pub versions: BTreeMap<BrokerId, Version>,
}

/// The brokers that a namespace may use. An entry names one broker, or all brokers of a host: the
/// host is the broker's name up to the last colon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Allowed {
    /// The brokers that the namespace normally uses. Default: none.
    pub primary: BTreeSet<BrokerId>,
    /// Brokers that the namespace may also use while fewer than `primaries_min` primary brokers are
    /// available. Default: none.
    pub secondary: BTreeSet<BrokerId>,
    /// The secondary brokers are used while fewer than this many primary brokers are present and
    /// not being drained. Default: 1.
    pub primaries_min: usize,
}

impl Default for Allowed {
    fn default() -> Self {
        Self {
            primary: BTreeSet::new(),
            secondary: BTreeSet::new(),
            primaries_min: 1,
        }
    }
}

/// A version such as `3.0.1` or `3.0.1-rc.2`: numbers separated by dots, and optionally a
/// pre-release name. Text after a `+` is ignored.
///
/// # Examples
///
/// ```
/// use deedbook::planner::Version;
///
/// let versions = ["3.0.9", "3.0.10-rc.2", "3.0.10-rc.10", "3.0.10"];
/// let versions: Result<Vec<Version>, _> = versions.iter().map(|text| text.parse()).collect();
/// assert!(versions?.is_sorted());
/// assert!("three".parse::<Version>().is_err());
/// # Ok::<(), deedbook::planner::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Version {
    numbers: Vec<u64>,
    stage: Stage,
}

/// The release stage; the order of the variants is the order of versions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Stage {
    /// A pre-release, with the parts of its name.
    Before(Vec<Part>),
    Released,
}

/// A part of a pre-release name; numbers sort before words.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Part {
    Number(u64),
    Word(String),
}

impl FromStr for Version {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let counts = text.split('+').next().unwrap_or(text);
        let (numbers, stage) = match counts.split_once('-') {
            None => (counts, Stage::Released),
            Some((numbers, before)) => {
                let part = |part: &str| match part.parse() {
                    Ok(number) => Part::Number(number),
                    Err(_) => Part::Word(part.to_owned()),
                };
                (
                    numbers,
                    Stage::Before(before.split('.').map(part).collect()),
                )
            }
        };
        let numbers: Result<_, _> = numbers.split('.').map(str::parse).collect();
        let numbers = numbers.map_err(|_| Error::NoVersion {
            text: text.to_owned(),
        })?;
        Ok(Self { numbers, stage })
    }
}

impl TryFrom<String> for Version {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        text.parse()
    }
}

impl From<Version> for String {
    fn from(version: Version) -> Self {
        version.to_string()
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, number) in self.numbers.iter().enumerate() {
            let dot = if index == 0 { "" } else { "." };
            write!(f, "{dot}{number}")?;
        }
        let Stage::Before(parts) = &self.stage else {
            return Ok(());
        };
        for (index, part) in parts.iter().enumerate() {
            let separator = if index == 0 { "-" } else { "." };
            match part {
                Part::Number(number) => write!(f, "{separator}{number}")?,
                Part::Word(word) => write!(f, "{separator}{word}")?,
            }
        }
        Ok(())
    }
}

impl Default for Constraints {
    fn default() -> Self {
        Self {
            drained: BTreeSet::new(),
            pinned: BTreeSet::new(),
            excluded_namespaces: Namespace::new(SYSTEM_NAMESPACE).into_iter().collect(),
            allowed: BTreeMap::new(),
            anti_affinity: BTreeMap::new(),
            topics_max: None,
            versions: BTreeMap::new(),
        }
    }
}

impl Constraints {
    /// Whether the bundles of `namespace` may go to any broker, because no rule restricts
    /// destinations.
    pub(crate) fn allows_every_broker(&self, namespace: &Namespace) -> bool {
        self.is_unrestricted() && heartbeat_of(namespace).is_none()
    }

    /// Whether no rule restricts destinations.
    pub(crate) fn is_unrestricted(&self) -> bool {
        let Self {
            drained,
            pinned: _,
            excluded_namespaces: _,
            allowed,
            anti_affinity,
            topics_max,
            versions,
        } = self;
        drained.is_empty()
            && allowed.is_empty()
            && anti_affinity.is_empty()
            && versions.is_empty()
            && topics_max.is_none()
    }

    /// Returns the rule that keeps a bundle on its broker, if there is one.
    ///
    /// Bundles of heartbeat namespaces always stay: each such namespace belongs to the one broker
    /// that it is named after.
    #[must_use]
    pub fn keep(&self, bundle: &BundleId) -> Option<KeepReason> {
        if self.pinned.contains(bundle) {
            Some(KeepReason::Pinned)
        } else if self.excludes(bundle.namespace()) {
            Some(KeepReason::ExcludedNamespace)
        } else {
            None
        }
    }

    /// Whether a namespace is restricted to some brokers, or belongs to an anti-affinity group.
    pub(crate) fn binds(&self, namespace: &Namespace) -> bool {
        let mut groups = self.anti_affinity.values();
        self.allowed.contains_key(namespace) || groups.any(|group| group.contains(namespace))
    }

    /// Whether these constraints depend on the load, so that placement must be given load reports.
    #[must_use]
    pub fn need_load(&self) -> bool {
        self.topics_max.is_some() || !self.anti_affinity.is_empty()
    }

    /// Whether the bundles of a namespace must not be moved, because the namespace or its job is
    /// excluded, or because it is a broker's heartbeat namespace.
    pub(crate) fn excludes(&self, namespace: &Namespace) -> bool {
        let excluded = &self.excluded_namespaces;
        excluded.contains(namespace)
            || heartbeat_of(namespace).is_some()
            || namespace
                .job_key()
                .is_some_and(|job| excluded.contains(&job))
    }
}

/// Returns the broker that owns a heartbeat namespace. Apache Pulsar names such a namespace
/// `pulsar/host:port`; the broker checks its own health in it.
pub(crate) fn heartbeat_of(namespace: &Namespace) -> Option<&str> {
    let address = namespace.as_str().strip_prefix("pulsar/")?;
    let (_, port) = address.rsplit_once(':')?;
    let is_port = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    is_port.then_some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeat_and_system_namespaces_are_kept() {
        let keep = |namespace: &str| {
            let bundle = format!("{namespace}/0x00000000_0xffffffff")
                .parse()
                .unwrap();
            Constraints::default().keep(&bundle)
        };
        for namespace in ["pulsar/system", "pulsar/broker-1:8080", "pulsar/[::1]:8080"] {
            assert_eq!(
                keep(namespace),
                Some(KeepReason::ExcludedNamespace),
                "{namespace}"
            );
        }
        for namespace in [
            "acme/orders",
            "acme/broker-1:8080",
            "pulsar/topics",
            "pulsar/a:b",
        ] {
            assert_eq!(keep(namespace), None, "{namespace}");
        }
    }
}
