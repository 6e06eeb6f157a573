//! Counts moves against the limits on concurrent moves.

use crate::balance::{Config, Transfer};
use crate::ids::BrokerId;
use std::collections::BTreeMap;

/// The number of moves in flight: in all, and from or to each broker.
#[derive(Debug, Default)]
pub(super) struct Slots {
    total: usize,
    brokers: BTreeMap<BrokerId, usize>,
}

impl Slots {
    /// Returns the destination or the source of a move, if that broker has reached its limit on
    /// concurrent moves.
    pub(super) fn busy_end<'a>(
        &self,
        transfer: &'a Transfer,
        limits: &Config,
    ) -> Option<&'a BrokerId> {
        let taken = |broker| self.brokers.get(broker).copied().unwrap_or(0);
        let mut ends = transfer.ends();
        ends.find(|broker| taken(*broker) >= limits.moves_per_broker_max)
    }

    pub(super) const fn is_full(&self, limits: &Config) -> bool {
        self.total >= limits.moves_at_once_max
    }

    /// Returns the name of the setting whose limit on concurrent moves is reached, in the cluster
    /// or at any broker, or `None` if neither limit is reached.
    pub(super) fn exhausted_limit(&self, limits: &Config) -> Option<&'static str> {
        if self.is_full(limits) {
            return Some("moves_at_once_max");
        }
        let busiest = self.brokers.values().max()?;
        (*busiest >= limits.moves_per_broker_max).then_some("moves_per_broker_max")
    }

    pub(super) fn is_free(&self, transfer: &Transfer, limits: &Config) -> bool {
        !self.is_full(limits) && self.busy_end(transfer, limits).is_none()
    }

    /// Counts a move as in flight if the limits on concurrent moves have room for it. Returns
    /// whether the move was counted.
    pub(super) fn admit(&mut self, transfer: &Transfer, limits: &Config) -> bool {
        let is_free = self.is_free(transfer, limits);
        if is_free {
            self.take(transfer.ends());
        }
        is_free
    }

    pub(super) fn take<'a>(&mut self, ends: impl Iterator<Item = &'a BrokerId>) {
        self.total += 1;
        for broker in ends {
            *self.brokers.entry(broker.clone()).or_default() += 1;
        }
    }
}
