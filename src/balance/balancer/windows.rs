//! Keeps the moves of a round within the windows of their destinations.
//!
//! A broker that fails in all namespaces reaches the planner as an avoided one. This adds the other
//! windows.

use super::Balancer;
use crate::balance::Transfer;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::planner::{Avoided, ClusterLoad};
use crate::protocol::{Window, WindowState};
use crate::state::Scope;
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// The backoff of a bundle whose offers keep being refused.
#[derive(Clone, Copy, Debug)]
pub(super) struct Refused {
    refusals: u32,
    until: Tick,
}

impl Balancer {
    /// Limits the moves to each broker to the room in its window. A broker whose window is full is
    /// left out of the round, unless it has its share and so may have to shed.
    pub(super) fn limit_destinations(&mut self, now: Tick, load: &ClusterLoad) {
        self.members.update(now);
        self.on_hold.clear();
        let counts = load.brokers.values().map(|report| report.bundles.len());
        let total: usize = counts.sum();
        let share = total.div_ceil(load.brokers.len().max(1));
        let surge = self.surge_windows(now, load, total);
        self.surge_ends = surge.values().map(Window::grows_from).min();
        for (broker, report) in &load.brokers {
            let held = report.bundles.len();
            let crash_loop = self.members.crash_loops.window(broker);
            let windows = surge.get(broker).into_iter().chain([&crash_loop]);
            let size = windows.filter_map(|window| window.size(now, share)).min();
            let Some(size) = size.filter(|_| held < share) else {
                continue;
            };
            if size > held {
                let budget = &mut self.context.budget;
                let moves = budget.of(broker).min(size - held);
                budget.brokers.insert(broker.clone(), moves);
            } else {
                self.on_hold.insert(broker.clone());
            }
        }
    }

    /// The brokers that get no bundle of a namespace in this round.
    pub(super) fn barred(&self, table: &Table) -> BTreeMap<Namespace, BTreeSet<BrokerId>> {
        let mut barred: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for broker in self.windows.brokers() {
            let window_for = |namespace| self.windows.get(self.now, broker, &Scope::of(namespace));
            let namespaces = table.namespaces();
            let has_untried = || {
                namespaces
                    .clone()
                    .any(|namespace| window_for(namespace) == WindowState::Open)
            };
            let is_probe_due = self
                .context
                .avoided
                .get(broker)
                .is_some_and(Avoided::is_probe_due);
            let first_barred = match self.windows.get(self.now, broker, &Scope::All) {
                WindowState::Open => WindowState::Waiting,
                // The planner avoids the broker anyway, unless it has restarted since.
                _ if !is_probe_due || !has_untried() => continue,
                _ if self.prefers_untried(broker) => WindowState::Growing,
                _ => WindowState::Waiting,
            };
            for namespace in namespaces.filter(|namespace| window_for(namespace) >= first_barred) {
                barred
                    .entry(namespace.clone())
                    .or_default()
                    .insert(broker.clone());
            }
        }
        barred
    }

    /// Whether the probe of an avoided broker must be of a namespace that has not failed there,
    /// because the broker may lack the code for just one. There may be no such bundle to spare, so
    /// this holds only in the first round in which the probe is due.
    fn prefers_untried(&self, broker: &BrokerId) -> bool {
        let was_closed =
            |round| self.windows.get(round, broker, &Scope::All) == WindowState::Waiting;
        self.last_round.is_some_and(was_closed)
    }

    /// Whether the destination's window for the namespace admits a move that starts now.
    pub(super) fn take_window(&mut self, transfer: &Transfer) -> bool {
        let Some(to) = transfer
            .to
            .as_ref()
            .filter(|to| self.windows.has_failures(to))
        else {
            return true;
        };
        if self.shedder.is_reference()
            || self.windows.get(self.now, to, &Scope::All) != WindowState::Open
        {
            return true;
        }
        let namespace = transfer.bundle.namespace();
        let window = self.windows.get(self.now, to, &Scope::of(namespace));
        if window == WindowState::Growing {
            self.windows.on_chosen(self.now, to, namespace);
        }
        window != WindowState::Waiting
    }

    /// The bundles that stay in this round because their offers were refused repeatedly. Such a
    /// bundle closes no window, and a strategy would choose it in every round.
    pub(super) fn refused_bundles(&mut self, table: &Table) -> Vec<BundleId> {
        let known = std::mem::take(&mut self.refused);
        for (bundle, record) in &table.attempts().bundles {
            let refusals = record.refusals;
            let until = match known.get(bundle) {
                _ if refusals < 2 => continue,
                Some(known) if known.refusals == refusals => known.until,
                _ => Window::after_failures(self.now, self.windows.retry_interval, refusals)
                    .grows_from(),
            };
            self.refused
                .insert(bundle.clone(), Refused { refusals, until });
        }
        let staying = self
            .refused
            .iter()
            .filter(|(_, refused)| self.now < refused.until);
        staying.map(|(bundle, _)| bundle.clone()).collect()
    }
}
