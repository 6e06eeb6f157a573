//! Adds the placement rules to the default placement, or to one that the user chose.

use super::config::Config;
use super::places::{Places, selects};
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::planner::placement::ByLoad;
use crate::planner::{ClusterLoad, DenyReason, Placement, Plan, Profile, Profiles};
use std::collections::BTreeMap;

/// Filters the candidates by a namespace's placement rules. An inner placement chooses among the
/// rest; without one, [`ByLoad`] does.
#[derive(Debug)]
pub(super) struct ByPlaces {
    config: Config,
    inner: Option<Box<dyn Placement>>,
    pub(super) by_load: ByLoad,
}

impl ByPlaces {
    pub(super) fn new(config: Config, inner: Option<Box<dyn Placement>>) -> Self {
        Self {
            by_load: ByLoad::new(config.scoring()).assume_established(),
            config,
            inner,
        }
    }

    fn profile(&self, broker: &BrokerId) -> Option<&Profile> {
        self.by_load.profiles.get(broker).map(|profile| &**profile)
    }

    /// Returns the namespaces that break one of their placement rules on these brokers.
    pub(super) fn misplaced(&self, all: &[BrokerId]) -> Vec<Namespace> {
        let broken = self.config.places.iter().filter(|(namespace, places)| {
            let mut counts = self.counts(namespace, places, all);
            let outside = counts.remove(&None).unwrap_or(0);
            let ends = counts.values().max().zip(counts.values().min());
            outside > 0 || ends.is_some_and(|(most, least)| most - least > places.skew_max)
        });
        broken.map(|(namespace, _)| namespace.clone()).collect()
    }

    /// Returns how many bundles of a namespace are in each [domain](Places::domain).
    fn counts(
        &self,
        namespace: &Namespace,
        places: &Places,
        all: &[BrokerId],
    ) -> BTreeMap<Option<&str>, usize> {
        let mut counts = BTreeMap::new();
        for broker in all {
            let count = self.by_load.ledger.account(broker).count_of(namespace);
            *counts
                .entry(places.domain(self.profile(broker)))
                .or_default() += count;
        }
        counts
    }

    /// Returns the candidates that are allowed to own a bundle. A `spread` rule that is not strict
    /// is relaxed if it leaves only brokers without room, while others have room.
    fn allowed(&self, bundle: &BundleId, places: &Places, all: &[BrokerId]) -> Vec<BrokerId> {
        let mut counts = self.counts(bundle.namespace(), places, all);
        counts.remove(&None);
        let least = counts.values().min().copied().unwrap_or(0);
        let count = |broker: &BrokerId| counts.get(&places.domain(self.profile(broker))).copied();
        let ledger = &self.by_load.ledger;
        let amounts = ledger.expected(bundle).amounts;
        let has_room = |broker: &BrokerId| {
            ledger.account(broker).points_with(amounts) <= self.config.limit_points
        };
        let admitted = all
            .iter()
            .filter_map(|broker| Some((broker, count(broker)?)));
        let with_room = admitted.clone().filter(|(broker, _)| has_room(broker));
        let least_with_room = with_room.map(|(_, count)| count).min();
        let least_with_room = least_with_room.filter(|_| !places.strict_spread);
        let most = least
            .saturating_add(places.skew_max.saturating_sub(1))
            .max(least_with_room.unwrap_or(0));
        let needs_room = least_with_room.is_some() && places.spread.is_some();
        let open =
            admitted.filter(|(broker, count)| *count <= most && (!needs_room || has_room(broker)));
        open.map(|(broker, _)| broker.clone()).collect()
    }

    /// Chooses a broker for a bundle, without adding the bundle to that broker's expected load.
    pub(super) fn choose(&mut self, bundle: &BundleId, all: &[BrokerId]) -> Option<BrokerId> {
        let places = self.config.places.get(bundle.namespace());
        let allowed = places.map(|places| self.allowed(bundle, places, all));
        let candidates = allowed.as_deref().unwrap_or(all);
        if let Some(inner) = &mut self.inner {
            return inner.place(bundle, candidates);
        }
        // A spread narrows the candidates to a few zones, but the cluster grows in all of them.
        let admitted = places.map(|places| {
            let is_admitted = |broker: &&BrokerId| places.domain(self.profile(broker)).is_some();
            Vec::from_iter(all.iter().filter(is_admitted).cloned())
        });
        let pool = admitted.as_deref().unwrap_or(all);
        self.by_load.choose(bundle, candidates, pool, |broker| {
            selects(&places?.prefer, self.profile(broker)).then_some(self.config.preference_points)
        })
    }
}

impl Placement for ByPlaces {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let before = self.by_load.ledger.locate(bundle, None);
        let chosen = self.choose(bundle, candidates);
        let broker = chosen.as_ref().or(before.as_ref());
        self.by_load.ledger.locate(bundle, broker);
        chosen
    }

    fn anticipate(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        match self.inner {
            Some(_) => None,
            None => self.place(bundle, candidates),
        }
    }

    fn observe_established(&mut self, brokers: &[BrokerId]) {
        self.by_load.observe_established(brokers);
        if let Some(inner) = &mut self.inner {
            inner.observe_established(brokers);
        }
    }

    fn observe_takeover(&mut self, bundle: &BundleId) {
        self.by_load.observe_takeover(bundle);
        if let Some(inner) = &mut self.inner {
            inner.observe_takeover(bundle);
        }
    }

    fn follow(&mut self, bundle: &BundleId, broker: Option<&BrokerId>) {
        self.by_load.follow(bundle, broker);
        if let Some(inner) = &mut self.inner {
            inner.follow(bundle, broker);
        }
    }

    fn observe_profiles(&mut self, profiles: &Profiles) {
        self.by_load.observe_profiles(profiles);
        if let Some(inner) = &mut self.inner {
            inner.observe_profiles(profiles);
        }
    }

    fn observe(&mut self, load: &ClusterLoad) {
        self.by_load.observe(load);
        if let Some(inner) = &mut self.inner {
            inner.observe(load);
        }
    }

    fn adopt(&mut self, plan: &Plan) {
        if let Some(inner) = &mut self.inner {
            inner.adopt(plan);
        }
    }

    fn deny(&self, bundle: &BundleId, broker: &BrokerId) -> Option<DenyReason> {
        let places = self.config.places.get(bundle.namespace())?;
        let profile = self.profile(broker)?;
        (!selects(&places.require, Some(profile))).then_some(DenyReason::LacksLabel)
    }
}
