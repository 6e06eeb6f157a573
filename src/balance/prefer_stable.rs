//! The placement that goes with a balancer.

use crate::ids::{BrokerId, BundleId};
use crate::planner::{ClusterLoad, DenyReason, Emptiest, Placement, Plan, Profiles, Shedder};
use crate::sync::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The brokers in a crash loop, shared between a balancer and the placement of its broker. The
/// lock is held only to replace or read the set.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnstableBrokers(Arc<Mutex<BTreeSet<BrokerId>>>);

impl UnstableBrokers {
    pub(super) fn replace(&self, brokers: BTreeSet<BrokerId>) {
        *self.0.lock() = brokers;
    }

    /// The placement of a broker that balances with `shedder`: the strategy's own, else the `given`
    /// one, else the emptiest broker by traffic. It uses unstable brokers last. Reference mode
    /// keeps the placement of Apache Pulsar.
    pub(crate) fn placement(
        self,
        shedder: &dyn Shedder,
        given: Option<Box<dyn Placement>>,
    ) -> Option<Box<dyn Placement>> {
        let chosen = shedder.placement(given);
        if shedder.is_reference() {
            return chosen;
        }
        Some(Box::new(PreferStable {
            inner: chosen.unwrap_or_else(|| Box::new(Emptiest::by_traffic())),
            unstable: self,
        }))
    }
}

/// Chooses an unstable broker only if no other can have the bundle. After each restart it would
/// otherwise be the emptiest one.
#[derive(Debug)]
struct PreferStable {
    inner: Box<dyn Placement>,
    unstable: UnstableBrokers,
}

impl Placement for PreferStable {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let unstable = self.unstable.0.lock();
        let is_stable = |broker: &&BrokerId| !unstable.contains(*broker);
        let has_unstable =
            !unstable.is_empty() && !candidates.iter().all(|broker| is_stable(&broker));
        let stable: Option<Vec<_>> =
            has_unstable.then(|| candidates.iter().filter(is_stable).cloned().collect());
        drop(unstable);
        let placed = stable.and_then(|stable| self.inner.place(bundle, &stable));
        placed.or_else(|| self.inner.place(bundle, candidates))
    }

    fn observe(&mut self, load: &ClusterLoad) {
        self.inner.observe(load);
    }

    fn observe_profiles(&mut self, profiles: &Profiles) {
        self.inner.observe_profiles(profiles);
    }

    fn adopt(&mut self, plan: &Plan) {
        self.inner.adopt(plan);
    }

    fn follow(&mut self, bundle: &BundleId, broker: Option<&BrokerId>) {
        self.inner.follow(bundle, broker);
    }

    fn deny(&self, bundle: &BundleId, broker: &BrokerId) -> Option<DenyReason> {
        self.inner.deny(bundle, broker)
    }
}
