//! Keeps a panic in the embedder's placement from ending the broker.

use crate::channel::hooks::handler::describe_panic;
use crate::channel::observe::failures::{Failures, Source};
use crate::channel::observe::trace;
use crate::ids::{BrokerId, BundleId};
use crate::planner::{AtRandom, ClusterLoad, DenyReason, Placement, Plan, Profiles};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// A wrapper that catches the panics of a placement. If the placement panics while choosing a
/// broker, `AtRandom` makes that choice instead.
#[derive(Debug)]
pub(crate) struct GuardedPlacement {
    pub(crate) inner: Box<dyn Placement>,
    pub(crate) failures: Arc<Failures>,
}

fn catch_panic<R>(failures: &Failures, call: impl FnOnce() -> R) -> Option<R> {
    let result = catch_unwind(AssertUnwindSafe(call));
    if let Err(panic) = &result {
        let reason = describe_panic(&**panic);
        trace::placement_panicked(&reason);
        failures.record_event(Source::Placement, format!("the placement failed: {reason}"));
    }
    result.ok()
}

impl Placement for GuardedPlacement {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let placed = catch_panic(&self.failures, || self.inner.place(bundle, candidates));
        placed.unwrap_or_else(|| AtRandom::default().place(bundle, candidates))
    }

    fn observe(&mut self, load: &ClusterLoad) {
        catch_panic(&self.failures, || self.inner.observe(load));
    }

    fn observe_profiles(&mut self, profiles: &Profiles) {
        catch_panic(&self.failures, || self.inner.observe_profiles(profiles));
    }

    fn adopt(&mut self, plan: &Plan) {
        catch_panic(&self.failures, || self.inner.adopt(plan));
    }

    fn observe_established(&mut self, brokers: &[BrokerId]) {
        catch_panic(&self.failures, || self.inner.observe_established(brokers));
    }

    fn observe_takeover(&mut self, bundle: &BundleId) {
        catch_panic(&self.failures, || self.inner.observe_takeover(bundle));
    }

    fn follow(&mut self, bundle: &BundleId, broker: Option<&BrokerId>) {
        catch_panic(&self.failures, || self.inner.follow(bundle, broker));
    }

    fn anticipate(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        catch_panic(&self.failures, || self.inner.anticipate(bundle, candidates))?
    }

    fn deny(&self, bundle: &BundleId, broker: &BrokerId) -> Option<DenyReason> {
        catch_panic(&self.failures, || self.inner.deny(bundle, broker))?
    }
}
