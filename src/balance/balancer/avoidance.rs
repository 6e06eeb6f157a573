//! Keeps moves away from failing brokers and bundles.
//!
//! A broker that fails in all namespaces reaches the planner as an avoided one. This adds the
//! windows of single namespaces, and the backoff of single bundles.

use crate::balance::Transfer;
use crate::balance::cluster_view::Failures;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::planner::Avoided;
use crate::protocol::{Window, WindowState, Windows};
use crate::state::Scope;
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// What is failing, and what the balancer has tried about it.
#[derive(Debug, Default)]
pub(super) struct Avoidance {
    pub(super) failures: Failures,
    /// Stands in for the protocol's windows if a program drives the balancer with only a table.
    standalone: Option<Windows>,
    /// The brokers whose window for all namespaces was still waiting in the last round.
    was_waiting: BTreeSet<BrokerId>,
    /// The windows that have had their probe since the last round.
    probed: BTreeSet<(BrokerId, Scope)>,
    refused: BTreeMap<BundleId, Refused>,
}

/// The backoff of a bundle whose offers keep being refused.
#[derive(Clone, Copy, Debug)]
struct Refused {
    refusals: u32,
    until: Tick,
}

impl Avoidance {
    /// Times the failures in the table, for a caller that has no protocol.
    pub(super) fn follow_table(&mut self, now: Tick, table: &Table) {
        let retry_interval = self.failures.retry_interval;
        let windows = self
            .standalone
            .get_or_insert_with(|| Windows::new(retry_interval));
        windows.follow(now, table);
        self.failures.read_windows(now, windows, table, None);
    }

    /// Records that a round was planned.
    pub(super) fn on_round(&mut self) {
        let failures = &self.failures;
        let is_waiting =
            |broker: &&BrokerId| failures.window(broker, &Scope::All) == WindowState::Waiting;
        self.was_waiting = failures
            .windows
            .keys()
            .filter(is_waiting)
            .cloned()
            .collect();
        self.probed.clear();
    }

    /// The brokers that get no bundle of a namespace in this round.
    pub(super) fn barred(&self, table: &Table) -> BTreeMap<Namespace, BTreeSet<BrokerId>> {
        let mut barred: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for broker in self.failures.windows.keys() {
            let window_for = |namespace| self.failures.window(broker, &Scope::of(namespace));
            let namespaces = table.namespaces();
            let has_untried = || {
                namespaces
                    .clone()
                    .any(|namespace| window_for(namespace) == WindowState::Open)
            };
            let is_probe_due = self
                .failures
                .avoided
                .get(broker)
                .is_some_and(Avoided::is_probe_due);
            let first_barred = match self.failures.window(broker, &Scope::All) {
                WindowState::Open => WindowState::Waiting,
                // The planner avoids the broker anyway.
                _ if !is_probe_due || !has_untried() => continue,
                // The broker may lack the code for just one namespace, so the probe should be of
                // another. There may be no such bundle to spare, so this holds for only one round.
                _ if self.was_waiting.contains(broker) => WindowState::Growing,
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

    /// Whether the destination's window for the namespace admits a move that starts now. After its
    /// wait, a window admits one probe in each round.
    pub(super) fn admit(&mut self, transfer: &Transfer) -> bool {
        let Some(to) = &transfer.to else {
            return true;
        };
        // The plan has already limited the moves to an avoided broker.
        if self.failures.window(to, &Scope::All) != WindowState::Open {
            return true;
        }
        let scope = Scope::of(transfer.bundle.namespace());
        match self.failures.window(to, &scope) {
            WindowState::Open => true,
            WindowState::Growing => self.probed.insert((to.clone(), scope)),
            WindowState::Waiting => false,
        }
    }

    /// Makes the window of a namespace wait for the outcome of a move that is in flight.
    pub(super) fn await_probe(&mut self, bundle: &BundleId, to: &BrokerId) {
        if let Some(states) = self.failures.windows.get_mut(to)
            && let Some(state) = states.get_mut(&Scope::of(bundle.namespace()))
        {
            *state = WindowState::Waiting;
        }
    }

    /// The bundles that stay in this round because their offers were refused repeatedly. Such a
    /// bundle closes no window, and a strategy would choose it in every round.
    pub(super) fn refused_bundles(&mut self, now: Tick, table: &Table) -> Vec<BundleId> {
        let known = std::mem::take(&mut self.refused);
        for (bundle, record) in &table.attempts().bundles {
            let refusals = record.refusals;
            let until = match known.get(bundle) {
                _ if refusals < 2 => continue,
                Some(known) if known.refusals == refusals => known.until,
                _ => {
                    Window::after_failures(now, self.failures.retry_interval, refusals).grows_from()
                }
            };
            self.refused
                .insert(bundle.clone(), Refused { refusals, until });
        }
        let staying = self
            .refused
            .iter()
            .filter(|(_, refused)| now < refused.until);
        staying.map(|(bundle, _)| bundle.clone()).collect()
    }
}
