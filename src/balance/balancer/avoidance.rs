//! Keeps moves away from failing brokers and bundles.
//!
//! The planner itself avoids a broker that fails in all namespaces. This module also holds back a
//! broker that fails only in some namespaces, and a bundle whose offers keep being refused.

use crate::balance::Transfer;
use crate::balance::cluster_view::Failures;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::planner::Avoided;
use crate::protocol::{Window, WindowState, Windows};
use crate::state::Scope;
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// The failing brokers and bundles, with the balancer's probes and backoffs for them.
#[derive(Debug, Default)]
pub(super) struct Avoidance {
    pub(super) failures: Failures,
    /// The [`Windows`] that limit moves to failing brokers, if a program drives the balancer
    /// without a protocol. The balancer then derives them from the table itself.
    standalone: Option<Windows>,
    /// The brokers that were still in their backoff for all namespaces in the last round.
    was_waiting: BTreeSet<BrokerId>,
    /// The failing brokers that were sent a probe (one trial move) since the last round, each with
    /// the scope of that probe.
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
    /// Derives the backoff of each broker from the failures in the table, for a caller that has no
    /// protocol.
    pub(super) fn follow_table(&mut self, now: Tick, table: &Table) {
        let retry_interval = self.failures.retry_interval;
        let windows = self
            .standalone
            .get_or_insert_with(|| Windows::new(retry_interval));
        windows.follow(now, table);
        self.failures.read_windows(now, windows, table, None);
    }

    /// Records that a balancing round was planned: remembers which brokers are still in their
    /// backoff, and allows each failing broker a new probe.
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

    /// Returns, for each namespace, the failing brokers that must not receive bundles of that
    /// namespace in this round.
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

    /// Returns whether a move may start, given its destination's failures in the bundle's
    /// namespace. After its backoff, a failing destination gets one probe in each round, which this
    /// call uses up.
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

    /// Blocks further moves of the bundle's namespace to `to` while this move is in flight, if `to`
    /// has been failing in that namespace.
    pub(super) fn await_probe(&mut self, bundle: &BundleId, to: &BrokerId) {
        if let Some(states) = self.failures.windows.get_mut(to)
            && let Some(state) = states.get_mut(&Scope::of(bundle.namespace()))
        {
            *state = WindowState::Waiting;
        }
    }

    /// Returns the bundles that must stay in this round because their offers were refused
    /// repeatedly. Such refusals put no broker into a backoff, so a strategy would choose the
    /// bundle in every round.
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
