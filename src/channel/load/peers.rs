//! Which brokers could take load from each other. Those of different services cannot, so their
//! loads need not be even.

use crate::balance::LeaderBalancer;
use crate::ids::{BrokerId, BundleId};
use crate::planner::{BrokerLoad, ClusterLoad, Constraints, Profile, Rules, Traffic};
use std::collections::{BTreeMap, BTreeSet};

/// Maps each broker to its peers, the brokers that may take one of its bundles. A broker without an
/// entry has all brokers as peers.
#[derive(Debug, Default)]
pub(super) struct Peers(BTreeMap<BrokerId, BTreeSet<BrokerId>>);

impl Peers {
    /// Finds the peers of each broker. `constraints` must be those of the round, which include the
    /// namespaces that each member serves.
    pub(super) fn find(
        balancer: &LeaderBalancer,
        load: &ClusterLoad,
        constraints: &Constraints,
    ) -> Self {
        let (shedder, profiles) = (balancer.shedder(), &balancer.context().profiles);
        let mut peers = Self::default();
        if constraints.allowed.is_empty() && !shedder.places_by_labels() {
            return peers;
        }
        let mut placement = shedder.placement(None);
        if let Some(placement) = &mut placement {
            placement.observe_profiles(profiles);
        }
        let rules = Rules::new(constraints, load.brokers.keys());
        let may_have = |broker: &BrokerId, bundle: &BundleId| {
            let denied = placement.as_ref().and_then(|it| it.deny(bundle, broker));
            denied.is_none() && rules.bar(bundle.namespace(), broker).is_none()
        };
        for (broker, report) in &load.brokers {
            let bundles = one_of_each_namespace(report, profiles.get(broker).map(|it| &**it));
            if !bundles.is_empty() {
                let all = load.brokers.keys();
                let able = all.filter(|peer| bundles.iter().any(|bundle| may_have(peer, bundle)));
                peers.0.insert(broker.clone(), able.cloned().collect());
            }
        }
        peers
    }

    /// Whether `other` is the broker itself, or could take load from it.
    pub(super) fn contains(&self, broker: &BrokerId, other: &BrokerId) -> bool {
        broker == other || self.0.get(broker).is_none_or(|it| it.contains(other))
    }

    /// Returns whether `other` is a peer of `broker`, and has no known peers that `broker` lacks.
    pub(super) fn covers(&self, broker: &BrokerId, other: &BrokerId) -> bool {
        let mut its_peers = self.0.get(other).into_iter().flatten();
        self.contains(broker, other) && its_peers.all(|peer| self.contains(broker, peer))
    }
}

/// Returns one reported bundle from each namespace. Skips jobs, which the leader does not move, and
/// bundles without load if others have some.
fn one_of_each_namespace<'a>(
    report: &'a BrokerLoad,
    profile: Option<&Profile>,
) -> Vec<&'a BundleId> {
    let has_load = |bundle: &&BundleId| {
        let mut metrics = profile.iter().flat_map(|profile| profile.metrics.values());
        let load = report.bundles.get(*bundle).copied().flatten();
        load.is_some_and(|load| load.short_term != Traffic::default())
            || metrics.any(|metric| metric.bundles.get(*bundle) > Some(&0.0))
    };
    let mut bundles = Vec::from_iter(report.bundles.keys());
    bundles.retain(|bundle| bundle.namespace().job().is_none());
    if bundles.iter().any(has_load) {
        bundles.retain(has_load);
    }
    bundles.dedup_by(|a, b| a.namespace() == b.namespace());
    bundles
}
