//! Keeps the moves of a round within the windows of their destinations.
//!
//! A broker whose window for all namespaces is closed reaches the planner as an avoided one. This
//! adds the windows of single namespaces.

use super::Balancer;
use crate::balance::Transfer;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::planner::Avoided;
use crate::protocol::{Window, window_backoff};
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
    /// The brokers that get no bundle of a namespace in this round.
    pub(super) fn barred(&self, table: &Table) -> BTreeMap<Namespace, BTreeSet<BrokerId>> {
        let mut barred: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for broker in self.windows.brokers() {
            let window_for = |namespace| self.windows.get(self.now, broker, &Scope::of(namespace));
            let namespaces = table.facts().namespaces.keys();
            let has_untried = || {
                namespaces
                    .clone()
                    .any(|namespace| window_for(namespace) == Window::Open)
            };
            let is_probe_due = self
                .context
                .avoided
                .get(broker)
                .is_some_and(Avoided::is_probe_due);
            let first_barred = match self.windows.get(self.now, broker, &Scope::All) {
                Window::Open => Window::Closed,
                // The planner avoids the broker anyway, unless it has restarted since.
                _ if !is_probe_due || !has_untried() => continue,
                _ if self.prefers_untried(broker) => Window::Probe,
                _ => Window::Closed,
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
        let was_closed = |round| self.windows.get(round, broker, &Scope::All) == Window::Closed;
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
            || self.windows.get(self.now, to, &Scope::All) != Window::Open
        {
            return true;
        }
        let namespace = transfer.bundle.namespace();
        let window = self.windows.get(self.now, to, &Scope::of(namespace));
        if window == Window::Probe {
            self.windows.on_chosen(self.now, to, namespace);
        }
        window != Window::Closed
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
                _ => self
                    .now
                    .after(window_backoff(self.windows.retry_interval, refusals)),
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
