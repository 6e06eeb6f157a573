//! Expands the patterns in constraints, and finds the names that match nothing.

use crate::Error;
use crate::load::read_text;
use crate::toml_input::{SyntaxError, parse};
use deedbook::ids::{BrokerId, BundleId, Namespace};
use deedbook::planner::{Allowed, ClusterLoad, Constraints};
use deedbook::sim::scenario::Scenario;
use regex::Regex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The characters that make a name a regular expression. A dot is not among them, because host
/// names have dots.
const EXPRESSION: [char; 9] = ['[', ']', '(', ')', '|', '+', '?', '^', '$'];

/// The names of a cluster's brokers, namespaces and bundles, against which constraints are expanded
/// and checked.
#[derive(Debug, Default)]
pub(crate) struct Names {
    brokers: BTreeSet<BrokerId>,
    namespaces: BTreeSet<Namespace>,
    bundles: BTreeSet<BundleId>,
}

/// A name in constraints that the cluster does not have.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Unknown {
    /// The key of the constraint that contains the name, such as `pinned`.
    pub(crate) key: &'static str,
    pub(crate) name: String,
}

/// Reads constraints from a TOML file.
pub(crate) fn read_constraints(path: &Path) -> Result<Constraints, Error> {
    let text = read_text(path)?;
    let constraints = if text.trim().is_empty() {
        Err("it is empty".to_owned())
    } else {
        parse(&text).map_err(|SyntaxError { line, reason }| format!("{reason} (line {line})"))
    };
    constraints.map_err(|reason| Error::NoConstraints {
        path: path.to_owned(),
        reason,
    })
}

/// Returns a broker's name without its port.
pub(crate) fn host(broker: &BrokerId) -> &str {
    let name = broker.as_str();
    name.rsplit_once(':').map_or(name, |(host, _)| host)
}

impl From<&ClusterLoad> for Names {
    fn from(load: &ClusterLoad) -> Self {
        let bundles = load
            .brokers
            .values()
            .flat_map(|report| report.bundles.keys());
        Self::new(load.brokers.keys().cloned(), bundles)
    }
}

impl From<&Scenario> for Names {
    fn from(scenario: &Scenario) -> Self {
        let later = scenario.events.iter();
        let later = later.filter_map(|event| event.what.broker());
        let brokers = scenario.load.brokers().chain(later).cloned();
        let bundles = scenario.owners.values().flatten();
        let bundles = bundles.chain(scenario.load.recorded_bundles());
        Self::new(brokers, bundles.chain(&scenario.later))
    }
}

impl Names {
    fn new<'a>(
        brokers: impl Iterator<Item = BrokerId>,
        bundles: impl Iterator<Item = &'a BundleId>,
    ) -> Self {
        let bundles: BTreeSet<BundleId> = bundles.cloned().collect();
        Self {
            brokers: brokers.collect(),
            namespaces: bundles
                .iter()
                .map(|bundle| bundle.namespace().clone())
                .collect(),
            bundles,
        }
    }

    /// Returns the brokers whose name or host matches the pattern `name`. Returns just `name` if it
    /// is a known broker or not a pattern, or if nothing matches.
    fn brokers_like(&self, name: &BrokerId) -> Vec<BrokerId> {
        let fits = |pattern: &Regex, broker: &BrokerId| {
            pattern.is_match(broker.as_str()) || pattern.is_match(host(broker))
        };
        matching_names(name, name.as_str(), &self.brokers, fits)
    }

    fn namespaces_like(&self, name: &Namespace) -> Vec<Namespace> {
        let fits = |pattern: &Regex, namespace: &Namespace| pattern.is_match(namespace.as_str());
        matching_names(name, name.as_str(), &self.namespaces, fits)
    }

    /// Replaces each pattern in the constraints with the names that match it. A pattern without a
    /// match is left unchanged.
    pub(crate) fn expand(&self, constraints: Constraints) -> Constraints {
        let brokers = |names: BTreeSet<BrokerId>| {
            let found = names.iter().flat_map(|name| self.brokers_like(name));
            found.collect::<BTreeSet<_>>()
        };
        let namespaces = |names: BTreeSet<Namespace>| {
            let found = names.iter().flat_map(|name| self.namespaces_like(name));
            found.collect::<BTreeSet<_>>()
        };
        let mut allowed = BTreeMap::new();
        for (namespace, policy) in constraints.allowed {
            let Allowed {
                primary,
                secondary,
                primaries_min,
            } = policy;
            let expanded = Allowed {
                primary: brokers(primary),
                secondary: brokers(secondary),
                primaries_min,
            };
            let is_name = self.namespaces.contains(&namespace);
            for found in self.namespaces_like(&namespace) {
                // Exact names override patterns.
                if is_name {
                    allowed.insert(found, expanded.clone());
                } else {
                    allowed.entry(found).or_insert_with(|| expanded.clone());
                }
            }
        }
        let versions = constraints.versions.into_iter();
        let versions = versions.flat_map(|(broker, version)| {
            let found = self.brokers_like(&broker).into_iter();
            found.map(move |broker| (broker, version.clone()))
        });
        let groups = constraints.anti_affinity.into_iter();
        Constraints {
            drained: brokers(constraints.drained),
            excluded_namespaces: namespaces(constraints.excluded_namespaces),
            allowed,
            anti_affinity: groups
                .map(|(name, group)| (name, namespaces(group)))
                .collect(),
            versions: versions.collect(),
            ..constraints
        }
    }

    /// The names in constraints that the cluster does not have: they may be mistyped, and then
    /// change nothing.
    pub(crate) fn unknown(&self, constraints: &Constraints) -> Vec<Unknown> {
        let hosts: BTreeSet<&str> = self.brokers.iter().map(host).collect();
        let is_broker =
            |name: &&BrokerId| self.brokers.contains(*name) || hosts.contains(name.as_str());
        let mut unknown = Vec::new();
        let mut add = |key, name: String| unknown.push(Unknown { key, name });
        let drained = constraints.drained.iter();
        for broker in drained.filter(|name| !self.brokers.contains(*name)) {
            add("drained", broker.to_string());
        }
        let pinned = constraints.pinned.iter();
        for bundle in pinned.filter(|name| !self.bundles.contains(*name)) {
            add("pinned", bundle.to_string());
        }
        let by_default = Constraints::default().excluded_namespaces;
        let excluded = constraints.excluded_namespaces.difference(&by_default);
        let excluded = excluded.map(|name| ("excluded_namespaces", name));
        let allowed = constraints.allowed.keys().map(|name| ("allowed", name));
        let groups = constraints.anti_affinity.values().flatten();
        let groups = groups.map(|name| ("anti_affinity", name));
        let namespaces = excluded.chain(allowed).chain(groups);
        for (key, namespace) in namespaces.filter(|(_, name)| !self.namespaces.contains(*name)) {
            add(key, namespace.to_string());
        }
        let allowed = constraints.allowed.values();
        let allowed = allowed.flat_map(|policy| policy.primary.iter().chain(&policy.secondary));
        let allowed = allowed.map(|name| ("allowed", name));
        let versions = constraints.versions.keys().map(|name| ("versions", name));
        for (key, broker) in allowed.chain(versions).filter(|(_, name)| !is_broker(name)) {
            add(key, broker.to_string());
        }
        unknown
    }
}

/// Returns the names in `all` that match `text` as a pattern. Returns just `name` if it is in
/// `all`, is not a pattern, or matches nothing.
fn matching_names<T: Clone + Ord>(
    name: &T,
    text: &str,
    all: &BTreeSet<T>,
    fits: impl Fn(&Regex, &T) -> bool,
) -> Vec<T> {
    let found: Vec<T> = match pattern(text) {
        Some(pattern) if !all.contains(name) => {
            let found = all.iter().filter(|name| fits(&pattern, name));
            found.cloned().collect()
        }
        _ => Vec::new(),
    };
    if found.is_empty() {
        vec![name.clone()]
    } else {
        found
    }
}

/// Compiles a name as a pattern, or returns `None` if it is a plain name or an invalid pattern.
/// Policies of Apache Pulsar have regular expressions, such as `broker-1.*`; people also write
/// `broker-*`.
fn pattern(text: &str) -> Option<Regex> {
    let expression = if text.contains(EXPRESSION) || text.contains(".*") {
        text.to_owned()
    } else if text.contains('*') {
        regex::escape(text).replace("\\*", ".*")
    } else {
        return None;
    };
    Regex::new(&format!("^(?:{expression})$")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Names {
        let brokers = [
            "eu-1.example.net:8080",
            "eu-2.example.net:8080",
            "us-1:8080",
        ];
        let bundles = ["shop/carts", "shop/orders", "bank/books"];
        let bundles = bundles.map(|name| format!("{name}/0x00000000_0xffffffff").parse().unwrap());
        let brokers = brokers.map(|name| BrokerId::new(name).unwrap());
        Names::new(brokers.into_iter(), bundles.iter())
    }

    #[test]
    fn globs_and_regular_expressions_expand_to_matching_names() {
        let names = names();
        for (text, count) in [
            ("eu-*", 2),
            ("eu-.*", 2),
            ("eu-1.*", 1),
            ("eu-[12]\\..*", 2),
            (".*:8080", 3),
            ("us-1", 1),
            ("*", 3),
        ] {
            let found = names.brokers_like(&text.parse().unwrap());
            assert_eq!(found.len(), count, "{text}: {found:?}");
        }
        let found = names.namespaces_like(&"shop/*".parse().unwrap());
        assert_eq!(found.len(), 2);
    }

    #[test]
    fn exact_name_overrides_a_pattern_and_unmatched_names_are_reported() {
        let text = r#"
            drained = ["asia-*"]
            [allowed."shop/.*"]
            primary = ["eu-.*"]
            [allowed."shop/carts"]
            primary = ["us-1"]
            [allowed."shop/cards"]
            primary = ["us-2"]
        "#;
        let constraints = names().expand(toml::from_str(text).unwrap());
        let primaries = |name: &str| constraints.allowed[&name.parse().unwrap()].primary.len();
        assert_eq!(["shop/orders", "shop/carts"].map(primaries), [2, 1]);
        let unknown = names().unknown(&constraints);
        let unknown: Vec<_> = unknown
            .iter()
            .map(|entry| (entry.key, entry.name.as_str()))
            .collect();
        let expected = [
            ("drained", "asia-*"),
            ("allowed", "shop/cards"),
            ("allowed", "us-2"),
        ];
        assert_eq!(unknown, expected);
    }
}
