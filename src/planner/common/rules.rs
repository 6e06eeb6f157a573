//! Indexes constraints for the many queries of planning and placement.

use crate::ids::{BrokerId, Namespace};
use crate::planner::input::constraints::heartbeat_of;
use crate::planner::{BrokerLoad, Constraints, DenyReason, Version};
use std::collections::{BTreeMap, BTreeSet};

/// Constraints, indexed for queries about many bundles and brokers.
#[derive(Clone, Debug)]
pub(crate) struct Rules<'a> {
    constraints: &'a Constraints,
    /// For each namespace with a list of allowed brokers, the listed brokers that it may use now.
    allowed: BTreeMap<&'a Namespace, BTreeSet<&'a BrokerId>>,
    /// The brokers that are primary for some namespace, and so take no bundles of namespaces that
    /// have no list of allowed brokers.
    taken: BTreeSet<&'a BrokerId>,
    group_of: BTreeMap<&'a Namespace, &'a str>,
}

/// A broker's numbers of topics and of bundles in anti-affinity groups, for checking `topics_max`
/// and `anti_affinity`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BrokerCounts {
    pub(crate) topics: u64,
    /// The number of bundles of each namespace that belongs to an anti-affinity group.
    members: BTreeMap<Namespace, usize>,
}

impl<'a> Rules<'a> {
    /// Indexes the constraints for a cluster with these brokers.
    pub(crate) fn new(
        constraints: &'a Constraints,
        brokers: impl Iterator<Item = &'a BrokerId>,
    ) -> Self {
        let mut rules = Self {
            constraints,
            allowed: BTreeMap::new(),
            taken: BTreeSet::new(),
            group_of: BTreeMap::new(),
        };
        for (group, namespaces) in &constraints.anti_affinity {
            rules.group_of.extend(
                namespaces
                    .iter()
                    .map(|namespace| (namespace, group.as_str())),
            );
        }
        if !constraints.allowed.is_empty() {
            rules.allow(brokers);
        }
        rules
    }

    /// Resolves the broker and host names in [`Constraints::allowed`] to the given brokers.
    fn allow(&mut self, brokers: impl Iterator<Item = &'a BrokerId>) {
        let mut by_name: BTreeMap<&str, BTreeSet<&BrokerId>> = BTreeMap::new();
        for broker in brokers {
            let host = broker.as_str().rsplit_once(':').map(|(host, _)| host);
            for name in host.into_iter().chain([broker.as_str()]) {
                by_name.entry(name).or_default().insert(broker);
            }
        }
        let drained = &self.constraints.drained;
        let there = |names: &BTreeSet<BrokerId>| -> BTreeSet<&'a BrokerId> {
            let brokers = names.iter().filter_map(|name| by_name.get(name.as_str()));
            brokers.flatten().copied().collect()
        };
        for (namespace, allowed) in &self.constraints.allowed {
            let mut usable = there(&allowed.primary);
            self.taken.extend(&usable);
            let ready = usable.iter().filter(|broker| !drained.contains(**broker));
            if ready.count() < allowed.primaries_min {
                usable.extend(there(&allowed.secondary));
            }
            self.allowed.insert(namespace, usable);
        }
    }

    /// Returns the rule that bars a namespace from a broker, whatever the current owner of its
    /// bundles.
    pub(crate) fn bar(&self, namespace: &Namespace, broker: &BrokerId) -> Option<DenyReason> {
        let own = heartbeat_of(namespace);
        if self.constraints.drained.contains(broker) {
            Some(DenyReason::Drained)
        } else if own.is_some_and(|own| own != broker.as_str())
            || !self.is_allowed(namespace, broker)
        {
            Some(DenyReason::NotAllowed)
        } else {
            None
        }
    }

    /// Returns the brokers listed for a namespace. Returns `None` if the namespace has no list, and
    /// so may use all brokers that are no namespace's primary.
    pub(crate) fn listed(
        &self,
        namespace: &Namespace,
    ) -> Option<impl Iterator<Item = &'a BrokerId>> {
        let usable = self.usable(namespace)?;
        Some(usable.iter().copied())
    }

    /// Returns the brokers that a namespace may use, or `None` if it has no list. A partition
    /// without a list of its own has the list of its job.
    fn usable(&self, namespace: &Namespace) -> Option<&BTreeSet<&'a BrokerId>> {
        if self.allowed.is_empty() {
            return None;
        }
        let own = self.allowed.get(namespace);
        own.or_else(|| self.allowed.get(&namespace.job_key()?))
    }

    /// Whether a namespace may use a broker.
    pub(crate) fn is_allowed(&self, namespace: &Namespace, broker: &BrokerId) -> bool {
        match self.usable(namespace) {
            Some(usable) => usable.contains(broker),
            None => !self.taken.contains(broker),
        }
    }

    /// Returns the version of a broker. An unlisted broker is older than all listed ones.
    pub(crate) fn version(&self, broker: &BrokerId) -> Option<&'a Version> {
        self.constraints.versions.get(broker)
    }

    /// Whether a namespace belongs to an anti-affinity group.
    pub(crate) fn has_group(&self, namespace: &Namespace) -> bool {
        self.group_of.contains_key(namespace)
    }

    /// Whether the bundles of a namespace count towards a topic limit or an anti-affinity group.
    pub(crate) fn is_counted(&self, namespace: &Namespace) -> bool {
        self.constraints.topics_max.is_some() || self.has_group(namespace)
    }

    /// Counts a broker's topics and anti-affinity bundles. Skips namespaces to which neither
    /// constraint applies.
    pub(crate) fn count(&self, load: Option<&BrokerLoad>) -> BrokerCounts {
        let mut counts = BrokerCounts::default();
        let bundles = load.into_iter().flat_map(|load| &load.bundles);
        for (bundle, of) in bundles.filter(|(bundle, _)| self.is_counted(bundle.namespace())) {
            let topics = of.as_ref().map_or(0, |load| load.topics);
            self.add(&mut counts, bundle.namespace(), topics);
        }
        counts
    }

    /// Adds a bundle to the counts of a broker.
    pub(crate) fn add(&self, counts: &mut BrokerCounts, namespace: &Namespace, topics: u64) {
        counts.topics = counts.topics.saturating_add(topics);
        if self.has_group(namespace) {
            *counts.members.entry(namespace.clone()).or_insert(0) += 1;
        }
    }

    /// Counts the other namespaces of the same anti-affinity group on a broker.
    pub(crate) fn count_in_group(&self, namespace: &Namespace, counts: &BrokerCounts) -> usize {
        let Some(group) = self.group_of.get(namespace) else {
            return 0;
        };
        let others = counts.members.iter();
        others
            .filter(|(other, count)| {
                **count > 0 && *other != namespace && self.group_of.get(other) == Some(group)
            })
            .count()
    }
}

impl BrokerCounts {
    /// Removes a bundle with this many topics from the broker's counts.
    pub(crate) fn remove(&mut self, namespace: &Namespace, topics: u64) {
        self.topics = self.topics.saturating_sub(topics);
        if let Some(count) = self.members.get_mut(namespace) {
            *count = count.saturating_sub(1);
        }
    }
}
