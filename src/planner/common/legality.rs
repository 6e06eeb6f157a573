//! Checks whether a bundle may move to a broker, and keeps the counts current while a plan grows.

use super::rules::{BrokerCounts, Rules};
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::planner::{ClusterLoad, Constraints, DenyReason, KeepReason, Newcomers};
use std::cell::Cell;
use std::collections::BTreeMap;

/// Checks the moves of one round against the constraints, taking earlier moves into account.
///
/// Topics and namespaces are counted lazily, so the checks cost nothing without constraints.
#[derive(Clone, Debug)]
pub(crate) struct Legality<'a> {
    constraints: &'a Constraints,
    load: &'a ClusterLoad,
    /// The new brokers that may take bundles despite their cool-down. Set only by the strategies
    /// that check [`is_cooling_down_for`](Self::is_cooling_down_for).
    pub(crate) newcomers: Option<&'a Newcomers>,
    /// The last namespace asked about, and whether it is excluded.
    last_lookup: Cell<Option<(&'a Namespace, bool)>>,
    rules: Rules<'a>,
    /// The numbers of topics and anti-affinity bundles on each broker that has been checked so far.
    counted: BTreeMap<&'a BrokerId, BrokerCounts>,
}

/// A move of one bundle that is being checked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProposedMove<'a> {
    pub(crate) bundle: &'a BundleId,
    pub(crate) topics: u64,
    pub(crate) from: &'a BrokerId,
    pub(crate) to: &'a BrokerId,
}

impl<'a> ProposedMove<'a> {
    pub(crate) const fn new(
        bundle: &'a BundleId,
        topics: u64,
        from: &'a BrokerId,
        to: &'a BrokerId,
    ) -> Self {
        Self {
            bundle,
            topics,
            from,
            to,
        }
    }
}

impl<'a> Legality<'a> {
    /// Creates the checker for the cluster as reported, before any move.
    pub(crate) fn new(constraints: &'a Constraints, load: &'a ClusterLoad) -> Self {
        Self {
            constraints,
            load,
            newcomers: None,
            last_lookup: Cell::new(None),
            rules: Rules::new(constraints, load.brokers.keys()),
            counted: BTreeMap::new(),
        }
    }

    /// Returns the rule that keeps a bundle on its broker, whatever the destination.
    #[inline]
    pub(crate) fn keep_reason(&self, bundle: &'a BundleId) -> Option<KeepReason> {
        if self.constraints.pinned.contains(bundle) {
            Some(KeepReason::Pinned)
        } else if self.excludes(bundle.namespace()) {
            Some(KeepReason::ExcludedNamespace)
        } else if self.load.recently_moved.contains(bundle)
            && !self.newcomers.is_some_and(|new| new.may_take(bundle))
        {
            Some(KeepReason::RecentlyMoved)
        } else {
            None
        }
    }

    /// Whether the cool-down keeps `bundle` from the broker `to`, although a broker that joined
    /// later could take it.
    pub(crate) fn is_cooling_down_for(&self, bundle: &BundleId, to: &BrokerId) -> bool {
        self.newcomers.is_some_and(|new| new.excludes(bundle, to))
    }

    /// Whether the constraints forbid moving the bundles of a namespace. Caches the last answer:
    /// bundles mostly come grouped by namespace.
    #[inline]
    fn excludes(&self, namespace: &'a Namespace) -> bool {
        match self.last_lookup.get() {
            Some((last_lookup, excluded)) if last_lookup == namespace => excluded,
            _ => {
                let excluded = self.constraints.excludes(namespace);
                self.last_lookup.set(Some((namespace, excluded)));
                excluded
            }
        }
    }

    /// Returns the rule that bars a bundle from a broker, if there is one.
    pub(crate) fn deny_reason(&mut self, proposed: ProposedMove<'a>) -> Option<DenyReason> {
        let ProposedMove {
            bundle, from, to, ..
        } = proposed;
        let namespace = bundle.namespace();
        if from == to {
            return Some(DenyReason::Owner);
        }
        if let Some(barred) = self.rules.bar(namespace, to) {
            return Some(barred);
        }
        if self.rules.version(to) < self.rules.version(from) {
            return Some(DenyReason::OlderVersion);
        }
        if let Some(max) = self.constraints.topics_max
            && self.counts_of(to).topics.saturating_add(proposed.topics) > max
        {
            return Some(DenyReason::TooManyTopics { max });
        }
        if self.rules.has_group(namespace)
            && self.count_in_group(namespace, to) > self.count_in_group(namespace, from)
        {
            return Some(DenyReason::AntiAffinity);
        }
        None
    }

    /// Whether the lists in [`Constraints::allowed`] let the bundle's namespace use `broker`.
    pub(crate) fn is_allowed(&self, bundle: &BundleId, broker: &BrokerId) -> bool {
        self.rules.is_allowed(bundle.namespace(), broker)
    }

    /// Returns the name of the constraint that a bundle violates on its current broker: `allowed`
    /// or `topics_max`. Returns `None` if it violates neither.
    pub(crate) fn misplaced(
        &mut self,
        bundle: &BundleId,
        topics: u64,
        broker: &'a BrokerId,
    ) -> Option<&'static str> {
        if !self.is_allowed(bundle, broker) {
            return Some("allowed");
        }
        let max = self.constraints.topics_max.filter(|_| topics > 0)?;
        (self.counts_of(broker).topics > max).then_some("topics_max")
    }

    /// Checks a bundle against all brokers but its owner, ignoring `proposed.to`. Returns the
    /// reason for the first broker if none is allowed to own the bundle, and otherwise `None`.
    pub(crate) fn deny_reason_everywhere(
        &mut self,
        proposed: ProposedMove<'a>,
    ) -> Option<DenyReason> {
        if self.is_unrestricted() {
            return None;
        }
        let mut first = None;
        for to in self.load.brokers.keys().filter(|to| *to != proposed.from) {
            let barred = self.deny_reason(ProposedMove { to, ..proposed })?;
            first = first.or(Some(barred));
        }
        first
    }

    /// Whether every bundle may go to every broker.
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.constraints.is_unrestricted()
    }

    /// Returns the brokers listed for a namespace. Returns `None` if the namespace has no list, and
    /// so may use all brokers that are no namespace's primary.
    pub(crate) fn listed(
        &self,
        namespace: &Namespace,
    ) -> Option<impl Iterator<Item = &'a BrokerId>> {
        self.rules.listed(namespace)
    }

    /// Counts the other namespaces of the same anti-affinity group on a broker.
    pub(crate) fn count_in_group(&mut self, namespace: &Namespace, broker: &'a BrokerId) -> usize {
        self.counts_of(broker);
        let counts = self.counted.get(broker);
        counts.map_or(0, |counts| self.rules.count_in_group(namespace, counts))
    }

    /// Updates both brokers' counts of topics and anti-affinity bundles for a planned move.
    pub(crate) fn record_move(&mut self, proposed: ProposedMove<'a>) {
        let namespace = proposed.bundle.namespace();
        if !self.rules.is_counted(namespace) {
            return;
        }
        for broker in [proposed.from, proposed.to] {
            self.counts_of(broker);
        }
        if let Some(counts) = self.counted.get_mut(proposed.from) {
            counts.remove(namespace, proposed.topics);
        }
        if let Some(counts) = self.counted.get_mut(proposed.to) {
            self.rules.add(counts, namespace, proposed.topics);
        }
    }

    /// Returns the numbers of topics and anti-affinity bundles on a broker, counting them on first
    /// use.
    fn counts_of(&mut self, broker: &'a BrokerId) -> &BrokerCounts {
        let load = self.load;
        let rules = &self.rules;
        self.counted
            .entry(broker)
            .or_insert_with(|| rules.count(load.brokers.get(broker)))
    }
}
