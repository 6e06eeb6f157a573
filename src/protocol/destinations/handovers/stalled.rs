//! When an owner gives up on an offer that makes no progress.

use super::{Handovers, Stage, Watch};
use crate::clock::Tick;
use crate::ids::BundleId;
use crate::planner::{AvoidReason, Stall};

impl Handovers {
    /// Whether a leaving owner should redirect the offer of a bundle. Each redirect doubles the
    /// time for the next offer, so a slow prepare completes eventually.
    ///
    /// While it is unknown how long prepares take, one bundle goes from broker to broker to find
    /// out, and the others are redirected once at most.
    pub(crate) fn should_redirect(&self, now: Tick, bundle: &BundleId) -> bool {
        let Some(watch) = self.watched.get(bundle) else {
            return false;
        };
        let time = (self.config.hook_limit).saturating_mul(2_u32.saturating_pow(watch.redirects));
        if watch.stage != Stage::Offered || now.since(watch.since) < time {
            return false;
        }
        let is_trial = self.slowest_prepare.is_none()
            && self.running_trial().is_none_or(|trial| trial == bundle);
        let is_avoided = self.verdict(now, &watch.to).is_some_and(|avoided| {
            avoided.stall != Some(Stall::Unmeasured) || watch.redirects == 0
        });
        is_trial || is_avoided
    }

    /// Records that this broker redirects an offer.
    pub(crate) fn on_redirect(&mut self, bundle: &BundleId) {
        if self.running_trial().is_none() {
            self.trial = Some(bundle.clone());
        }
    }

    fn running_trial(&self) -> Option<&BundleId> {
        let trial = self.trial.as_ref();
        trial.filter(|bundle| self.watched.contains_key(*bundle))
    }

    /// Whether an offer to a stalled broker must be withdrawn, because offers to working brokers
    /// wait for the limit of the cluster. The oldest one of each broker stays if that leaves a slot
    /// free: the broker may only be slow.
    pub(crate) fn must_yield(&self, now: Tick, bundle: &BundleId) -> bool {
        let Some(watch) = self.watched.get(bundle).filter(|_| !self.queue.is_empty()) else {
            return false;
        };
        let fault = |broker| self.verdict(now, broker).map(|avoided| avoided.fault);
        let hangs = |broker| fault(broker) == Some(AvoidReason::PrepareHangs);
        let mut waiting = self.brokers.iter().filter(|(_, health)| health.queued > 0);
        if !hangs(&watch.to) || !waiting.any(|(broker, _)| fault(broker).is_none()) {
            return false;
        }
        let preparing = self.brokers.iter().filter(|(_, health)| health.offers > 0);
        let is_older = |(other, earlier): (&BundleId, &Watch)| {
            earlier.to == watch.to
                && earlier.stage == Stage::Offered
                && (earlier.order, other) < (watch.order, bundle)
        };
        watch.stage == Stage::Queued
            || preparing.filter(|(broker, _)| hangs(broker)).count()
                >= self.config.cluster_prepares_max
            || self.watched.iter().any(is_older)
    }
}
