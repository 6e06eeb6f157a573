//! Brokers that die while they open bundles. Their record outlasts their sessions.

use super::health::DestinationHealth;
use crate::clock::Tick;
use crate::ids::{BrokerId, IdMap, Position};
use crate::planner::{AvoidReason, Avoided};
use crate::protocol::io::config::Config;

/// The brokers that have died in `acquire` since their last successful handover.
#[derive(Debug, Default)]
pub(super) struct CrashedBrokers(IdMap<BrokerId, Crashed>);

#[derive(Debug, Default)]
struct Crashed {
    health: DestinationHealth,
    /// The entry that reported the last death, and when it was read.
    reported: (Position, Tick),
}

impl CrashedBrokers {
    pub(super) fn avoided(&self, now: Tick, broker: &BrokerId) -> Option<Avoided> {
        self.0.get(broker)?.health.avoided(now, None, || false)
    }

    /// The entry at `report` reports that a broker died while opening the assignment at `assigned`.
    /// One death counts once, however many bundles it has interrupted.
    pub(super) fn on_crash(
        &mut self,
        (now, config): (Tick, &Config),
        broker: &BrokerId,
        (assigned, report): (Position, Position),
    ) {
        let crashed = self.0.entry(broker.clone()).or_default();
        if crashed.reported.0 < assigned {
            crashed.reported = (report, now);
            (crashed.health).on_failure(now, config, AvoidReason::AcquireFails, true);
        }
    }

    pub(super) fn on_probe(&mut self, now: Tick, broker: &BrokerId) {
        if let Some(crashed) = self.0.get_mut(broker) {
            crashed.health.on_probe(now);
        }
    }

    pub(super) fn on_success(&mut self, broker: &BrokerId) {
        if !self.0.is_empty() {
            self.0.remove(broker);
        }
    }

    /// Forgets the deaths that were longer ago than twice the longest wait for a probe.
    pub(super) fn expire(&mut self, now: Tick, config: &Config) {
        let kept = (config.retry_interval).saturating_mul(2 * super::health::PROBE_INTERVALS_MAX);
        (self.0).retain(|_, crashed| now.since(crashed.reported.1) < kept);
    }
}
