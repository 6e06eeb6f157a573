//! One placement that several owners share.

use super::Placement;
use crate::ids::{BrokerId, BundleId};
use crate::planner::{ClusterLoad, DenyReason, Plan, Profiles};
use crate::sync::Mutex;
use std::fmt;
use std::sync::Arc;

/// A placement with several handles: a channel uses one, and another one passes in reports and
/// plans.
#[derive(Clone)]
pub struct Shared(Arc<Mutex<Box<dyn Placement>>>);

impl Shared {
    /// Shares a placement. Clones refer to the same one.
    #[must_use]
    pub fn new(placement: Box<dyn Placement>) -> Self {
        Self(Arc::new(Mutex::new(placement)))
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Shared").finish_non_exhaustive()
    }
}

impl Placement for Shared {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        self.0.lock().place(bundle, candidates)
    }

    fn observe(&mut self, load: &ClusterLoad) {
        self.0.lock().observe(load);
    }

    fn observe_profiles(&mut self, profiles: &Profiles) {
        self.0.lock().observe_profiles(profiles);
    }

    fn adopt(&mut self, plan: &Plan) {
        self.0.lock().adopt(plan);
    }

    fn observe_established(&mut self, brokers: &[BrokerId]) {
        self.0.lock().observe_established(brokers);
    }

    fn observe_takeover(&mut self, bundle: &BundleId) {
        self.0.lock().observe_takeover(bundle);
    }

    fn follow(&mut self, bundle: &BundleId, broker: Option<&BrokerId>) {
        self.0.lock().follow(bundle, broker);
    }

    fn anticipate(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        self.0.lock().anticipate(bundle, candidates)
    }

    fn deny(&self, bundle: &BundleId, broker: &BrokerId) -> Option<DenyReason> {
        self.0.lock().deny(bundle, broker)
    }
}
