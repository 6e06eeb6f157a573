//! Placement under constraints, around any other placement.

use super::Placement;
use crate::ids::{BrokerId, BundleId};
use crate::planner::common::rules::{BrokerCounts, Rules};
use crate::planner::{ClusterLoad, Constraints, DenyReason, Plan, Profiles};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// For how many rounds of reports the location of a bundle is remembered while no broker lists it.
const REPORTS_KEPT: u32 = 2;

/// The assumed number of topics of an unreported bundle: the one that a client asked for.
const UNKNOWN_TOPICS: u64 = 1;

/// Lets another placement choose among the candidates that may have the bundle.
///
/// - Excludes brokers that are being drained, that the namespace may not use, or that would have
///   too many topics. If no broker remains, the bundle is not placed.
/// - Of the remaining brokers, keeps those with the newest version, and of these the ones with the
///   fewest other namespaces of the bundle's anti-affinity group. These are Apache Pulsar's
///   filters, in their order.
/// - Places the heartbeat namespace of a broker only on that broker.
/// - Places pinned bundles and those of excluded namespaces like others: they stay on their broker
///   as long as they have one.
///
/// The bundles of a broker are those that it last [reported](Placement::observe) and those placed
/// on it since. In a channel they are those of the table, and reports only give their topics.
///
/// # Examples
///
/// ```
/// use deedbook::ids::BrokerId;
/// use deedbook::planner::{AtRandom, Constrained, Constraints, Placement};
///
/// let brokers: Vec<BrokerId> = vec!["broker-1:8080".parse()?, "broker-2:8080".parse()?];
/// let mut constraints = Constraints::default();
/// constraints.drained.insert(brokers[0].clone());
/// let mut placement = Constrained::new(Box::new(AtRandom::new(1)), constraints);
/// let bundle = "acme/orders/0x00000000_0xffffffff".parse()?;
/// assert_eq!(placement.place(&bundle, &brokers).as_ref(), brokers.last());
/// assert_eq!(placement.place(&bundle, &brokers[..1]), None);
/// # Ok::<(), deedbook::ids::Error>(())
/// ```
#[derive(Debug)]
pub struct Constrained {
    inner: Box<dyn Placement>,
    constraints: Constraints,
    counted: BTreeMap<BrokerId, BrokerCounts>,
    /// The broker of each bundle that the constraints count.
    locations: BTreeMap<BundleId, BundleLocation>,
    /// Whether the locations of bundles come from the table, which is more current than any report.
    follows_table: bool,
}

#[derive(Debug)]
struct BundleLocation {
    broker: BrokerId,
    topics: u64,
    /// Whether the location comes from a placement or from the table, and not from a report.
    placed: bool,
    reports_left: u32,
}

impl Constrained {
    /// Wraps `inner`, so that it chooses only among the brokers that `constraints` allow. The
    /// wrapper knows no load yet.
    #[must_use]
    pub fn new(inner: Box<dyn Placement>, constraints: Constraints) -> Self {
        Self {
            inner,
            constraints,
            counted: BTreeMap::new(),
            locations: BTreeMap::new(),
            follows_table: false,
        }
    }

    /// Returns the constraints.
    #[must_use]
    pub const fn constraints(&self) -> &Constraints {
        &self.constraints
    }

    /// Replaces the constraints. If the new ones need counts of topics or namespaces that the old
    /// ones did not, counting starts with the next [report](Placement::observe).
    pub fn constrain(&mut self, constraints: Constraints) {
        self.constraints = constraints;
        // Changes of the table are not followed for bundles that nothing counts.
        if !self.locations.is_empty() {
            let rules = Rules::new(&self.constraints, std::iter::empty());
            self.locations
                .retain(|bundle, _| rules.is_counted(bundle.namespace()));
        }
    }

    /// Returns the candidates that may not have a bundle, with the reasons. A candidate with an
    /// [older version](DenyReason::OlderVersion) or with more of the
    /// [anti-affinity group](DenyReason::AntiAffinity) is excluded only in favour of a better one.
    #[must_use]
    pub fn barred(
        &self,
        bundle: &BundleId,
        candidates: &[BrokerId],
    ) -> BTreeMap<BrokerId, DenyReason> {
        let rules = Rules::new(&self.constraints, candidates.iter());
        let mut barred = BTreeMap::new();
        for broker in candidates {
            if let Some(rule) = self.bar_by(&rules, bundle, broker) {
                barred.insert(broker.clone(), rule);
            }
        }
        if self.constraints.versions.is_empty() && self.constraints.anti_affinity.is_empty() {
            return barred;
        }
        let mut legal: Vec<_> = candidates.iter().collect();
        legal.retain(|broker| !barred.contains_key(*broker));
        let mut prefer = |rank: &dyn Fn(&BrokerId) -> usize, rule| {
            let best = legal.iter().map(|broker| rank(broker)).min();
            legal.retain(|broker| {
                let is_best = Some(rank(broker)) == best;
                if !is_best {
                    barred.insert((*broker).clone(), rule);
                }
                is_best
            });
        };
        let versions: BTreeSet<_> = self.constraints.versions.values().collect();
        let newer = |broker: &BrokerId| {
            let newer = |version: &&&_| Some(**version) > rules.version(broker);
            versions.iter().rev().take_while(newer).count()
        };
        prefer(&newer, DenyReason::OlderVersion);
        let count_in_group = |broker: &BrokerId| {
            let counts = self.counted.get(broker);
            counts.map_or(0, |counts| rules.count_in_group(bundle.namespace(), counts))
        };
        prefer(&count_in_group, DenyReason::AntiAffinity);
        barred
    }

    /// Returns why a broker may not have a bundle, whatever the other candidates; `None` if it may.
    /// These rules also hold for destinations that a user chooses.
    #[must_use]
    pub fn bar(
        &self,
        bundle: &BundleId,
        broker: &BrokerId,
        candidates: &[BrokerId],
    ) -> Option<DenyReason> {
        if self.constraints.allows_every_broker(bundle.namespace()) {
            return None;
        }
        let rules = Rules::new(&self.constraints, candidates.iter());
        self.bar_by(&rules, bundle, broker)
    }

    /// Whether a broker has too many topics, including those of the bundles that it is to get.
    pub(crate) fn exceeds_topics_max(&self, broker: &BrokerId) -> bool {
        let topics = self.counted.get(broker).map_or(0, |counts| counts.topics);
        self.constraints.topics_max.is_some_and(|max| topics > max)
    }

    fn legal<'a>(&self, bundle: &BundleId, candidates: &'a [BrokerId]) -> Cow<'a, [BrokerId]> {
        let barred = self.barred(bundle, candidates);
        let mut legal = Cow::Borrowed(candidates);
        if !barred.is_empty() {
            legal.to_mut().retain(|broker| !barred.contains_key(broker));
        }
        legal
    }

    fn bar_by(
        &self,
        rules: &Rules<'_>,
        bundle: &BundleId,
        broker: &BrokerId,
    ) -> Option<DenyReason> {
        if let Some(rule) = rules.bar(bundle.namespace(), broker) {
            return Some(rule);
        }
        let max = self.constraints.topics_max?;
        let known = self.locations.get(bundle);
        if known.is_some_and(|known| known.broker == *broker) {
            return None;
        }
        let has = self.counted.get(broker).map_or(0, |counts| counts.topics);
        let more = known.map_or(UNKNOWN_TOPICS, |known| known.topics);
        (has.saturating_add(more) > max).then_some(DenyReason::TooManyTopics { max })
    }

    /// Records that a bundle goes to a broker.
    fn note(&mut self, bundle: &BundleId, broker: &BrokerId) {
        if self.constraints.topics_max.is_none() && self.constraints.anti_affinity.is_empty() {
            return;
        }
        let rules = Rules::new(&self.constraints, std::iter::empty());
        if !rules.is_counted(bundle.namespace()) {
            return;
        }
        let before = self.locations.get(bundle);
        let topics = before.map_or(UNKNOWN_TOPICS, |before| before.topics);
        if let Some(counts) = before.and_then(|before| self.counted.get_mut(&before.broker)) {
            counts.remove(bundle.namespace(), topics);
        }
        let counts = self.counted.entry(broker.clone()).or_default();
        rules.add(counts, bundle.namespace(), topics);
        let now = BundleLocation {
            broker: broker.clone(),
            topics,
            placed: true,
            reports_left: REPORTS_KEPT,
        };
        self.locations.insert(bundle.clone(), now);
    }
}

impl Placement for Constrained {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        if self.constraints.allows_every_broker(bundle.namespace()) {
            return self.inner.place(bundle, candidates);
        }
        let legal = self.legal(bundle, candidates);
        let chosen = self.inner.place(bundle, &legal)?;
        self.note(bundle, &chosen);
        Some(chosen)
    }

    fn observe(&mut self, load: &ClusterLoad) {
        self.inner.observe(load);
        let rules = Rules::new(&self.constraints, std::iter::empty());
        let mut before = std::mem::take(&mut self.locations);
        for (broker, report) in &load.brokers {
            let counting = |(bundle, _): &(&BundleId, _)| rules.is_counted(bundle.namespace());
            for (bundle, bundle_load) in report.bundles.iter().filter(counting) {
                let topics = bundle_load.map_or(0, |bundle_load| bundle_load.topics);
                // The last report of a dead broker still lists the bundles that others took over.
                if let Some(known) = before.get_mut(bundle)
                    && known.placed
                    && self.follows_table
                {
                    known.topics = topics;
                    continue;
                }
                let reported = BundleLocation {
                    broker: broker.clone(),
                    topics,
                    placed: false,
                    reports_left: REPORTS_KEPT,
                };
                before.remove(bundle);
                self.locations.insert(bundle.clone(), reported);
            }
        }
        for (bundle, mut kept) in before {
            if !(kept.placed && self.follows_table) {
                kept.reports_left = kept.reports_left.saturating_sub(1);
            }
            if kept.reports_left > 0 {
                self.locations.insert(bundle, kept);
            }
        }
        self.counted.clear();
        for (bundle, known) in &self.locations {
            if known.placed || known.reports_left == REPORTS_KEPT {
                let counts = self.counted.entry(known.broker.clone()).or_default();
                rules.add(counts, bundle.namespace(), known.topics);
            }
        }
    }

    fn observe_profiles(&mut self, profiles: &Profiles) {
        self.inner.observe_profiles(profiles);
    }

    fn adopt(&mut self, plan: &Plan) {
        self.inner.adopt(plan);
    }

    fn observe_established(&mut self, brokers: &[BrokerId]) {
        self.inner.observe_established(brokers);
    }

    fn observe_takeover(&mut self, bundle: &BundleId) {
        self.inner.observe_takeover(bundle);
    }

    fn follow(&mut self, bundle: &BundleId, broker: Option<&BrokerId>) {
        self.inner.follow(bundle, broker);
        self.follows_table = true;
        match (broker, self.locations.get(bundle)) {
            (Some(broker), Some(known)) if known.placed && known.broker == *broker => {}
            (Some(broker), _) => self.note(bundle, broker),
            (None, _) => {
                if let Some(known) = self.locations.remove(bundle)
                    && let Some(counts) = self.counted.get_mut(&known.broker)
                {
                    counts.remove(bundle.namespace(), known.topics);
                }
            }
        }
    }

    fn anticipate(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        if self.constraints.allows_every_broker(bundle.namespace()) {
            return self.inner.anticipate(bundle, candidates);
        }
        // The constraints do not count the bundle, because a guess must not bar a real move.
        let legal = self.legal(bundle, candidates);
        self.inner.anticipate(bundle, &legal)
    }

    fn deny(&self, bundle: &BundleId, broker: &BrokerId) -> Option<DenyReason> {
        self.inner.deny(bundle, broker)
    }
}
