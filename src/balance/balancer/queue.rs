//! The planned moves that have not been requested yet.

use super::routes::Routes;
use crate::balance::{Transfer, owned};
use crate::ids::BrokerId;
use crate::planner::{Avoided, Budget, Constraints, Plan};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// The planned moves that have not been requested yet.
#[derive(Debug, Default)]
pub(super) struct Queue {
    pub(super) transfers: Routes,
    /// Whether the next plan adds to the queue instead of replacing it.
    pub(super) is_kept: bool,
    /// The brokers that the last round could move bundles to.
    pub(super) destinations: Vec<BrokerId>,
}

impl Queue {
    /// Queues the planned moves of bundles that are still where the plan saw them.
    pub(super) fn fill(&mut self, table: &Table, plan: &Plan, mut budget: Budget) {
        let still_there = plan.departures().filter_map(|(bundle, from, to)| {
            Some(Transfer {
                bundle: bundle.clone(),
                expected: owned(table, from, bundle)?.version,
                from: from.clone(),
                to: to.cloned(),
            })
        });
        // The new moves go first, because they respond to the current load.
        let kept = self.transfers.iter();
        let kept = kept.filter(|transfer| self.is_kept && transfer.is_current(table));
        let mut seen = BTreeSet::new();
        let all = still_there.chain(kept.cloned());
        let all = all.filter(|transfer| seen.insert(transfer.bundle.clone()));
        let paid = all.filter(|transfer| budget.spend(&transfer.from, transfer.to.as_ref()));
        // Each destination gets its first move early, so one that hangs cannot take all slots.
        let mut started = BTreeSet::new();
        let (first, rest): (Vec<_>, _) =
            paid.partition(|transfer| started.insert(transfer.to.clone()));
        self.transfers = first.into_iter().chain(rest).collect();
    }

    /// Drops the moves to avoided brokers, but keeps one move to each broker that is due for a
    /// probe.
    pub(super) fn drop_avoided(&mut self, avoided: &BTreeMap<BrokerId, Avoided>) {
        if avoided.is_empty() {
            return;
        }
        let mut probed = BTreeSet::new();
        self.transfers.truncate_each(|transfer| {
            let found = transfer
                .to
                .as_ref()
                .and_then(|to| avoided.get_key_value(to));
            found.map_or(usize::MAX, |(to, avoided)| {
                usize::from(avoided.is_probe_due() && probed.insert(to))
            })
        });
    }

    /// Drops the moves of bundles that must stay, and those to drained brokers.
    pub(super) fn drop_forbidden(&mut self, constraints: &Constraints) {
        self.transfers.retain(|transfer| {
            let is_drained = |to: &BrokerId| constraints.drained.contains(to);
            constraints.keep(&transfer.bundle).is_none() && !transfer.to.iter().any(is_drained)
        });
    }
}
