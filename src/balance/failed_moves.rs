//! Moves that did not reach their destination, so that rounds do not repeat them. Each repetition
//! may close a bundle that is being served.
//!
//! A broker that fails all handovers is avoided by the protocol instead.

use super::in_flight::holder;
use super::transfer::Transfer;
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::state::View;
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// For how many rounds a broker gets no bundle of a namespace after it first failed to open one.
const NAMESPACE_BACKOFF_ROUNDS: u64 = 16;

/// For how many rounds a bundle stays after its second failed move in a row.
const BUNDLE_BACKOFF_ROUNDS: u64 = 2;

/// How often a backoff doubles.
const DOUBLINGS_MAX: u32 = 6;

/// For how many rounds a failure is remembered after its backoff.
const ROUNDS_KEPT: u64 = 1_024;

/// The failed moves of one balancer. Time is counted in rounds.
#[derive(Debug, Default)]
pub(super) struct FailedMoves {
    round: u64,
    /// The moves that failed since the last round.
    new: BTreeSet<(BundleId, BrokerId)>,
    bundles: BTreeMap<BundleId, Backoff>,
    namespaces: BTreeMap<(Namespace, BrokerId), Backoff>,
}

#[derive(Debug, Default)]
struct Backoff {
    failures: u32,
    /// The first round that may try again.
    until: u64,
}

impl Backoff {
    /// Counts a failure. The first `free` ones cause no wait.
    fn fail(&mut self, round: u64, rounds: u64, free: u32) {
        let doublings = self.failures.checked_sub(free);
        self.until = round + doublings.map_or(0, |count| rounds << count.min(DOUBLINGS_MAX));
        self.failures = self.failures.saturating_add(1);
    }
}

impl FailedMoves {
    /// The bundles that stay in this round.
    pub(super) fn backing_off(&self) -> impl Iterator<Item = &BundleId> {
        let backing_off = self
            .bundles
            .iter()
            .filter(|(_, backoff)| self.round < backoff.until);
        backing_off.map(|(bundle, _)| bundle)
    }

    /// The brokers that get no bundle of a namespace in this round.
    pub(super) fn barred(&self) -> BTreeMap<Namespace, BTreeSet<BrokerId>> {
        let mut barred: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for ((namespace, broker), backoff) in &self.namespaces {
            if self.round < backoff.until {
                barred
                    .entry(namespace.clone())
                    .or_default()
                    .insert(broker.clone());
            }
        }
        barred
    }

    /// Returns a filter that admits one trial move for each namespace that a broker failed to open.
    pub(super) fn one_trial_each(&self) -> impl FnMut(&Transfer) -> bool {
        let mut tried = BTreeSet::new();
        move |transfer| {
            let to = transfer.to.as_ref().filter(|_| !self.namespaces.is_empty());
            let pair = to.map(|to| (transfer.bundle.namespace().clone(), to.clone()));
            pair.is_none_or(|pair| !self.namespaces.contains_key(&pair) || tried.insert(pair))
        }
    }

    pub(super) fn on_failed(&mut self, transfer: &Transfer) {
        self.new
            .extend(transfer.to.clone().map(|to| (transfer.bundle.clone(), to)));
    }

    pub(super) fn on_done(&mut self, transfer: &Transfer) {
        self.bundles.remove(&transfer.bundle);
        if let Some(to) = &transfer.to {
            self.namespaces
                .remove(&(transfer.bundle.namespace().clone(), to.clone()));
        }
    }

    /// Classifies the failures since the last round. A failure is attributed to the namespace if
    /// the broker holds bundles, but none of that namespace.
    pub(super) fn begin_round(&mut self, table: &Table) {
        self.round += 1;
        let (round, mut pairs) = (self.round, BTreeSet::new());
        for (bundle, broker) in std::mem::take(&mut self.new) {
            pairs.insert((bundle.namespace().clone(), broker));
            let backoff = self.bundles.entry(bundle).or_default();
            backoff.fail(round, BUNDLE_BACKOFF_ROUNDS, 1);
        }
        let opens = |(namespace, broker): &(Namespace, BrokerId)| {
            let mut bundles = table.rows_of(namespace);
            bundles.any(|(bundle, _)| holder(table, bundle) == Some(broker))
        };
        for pair in pairs {
            if table.holders().any(|held| held.broker == pair.1) && !opens(&pair) {
                let backoff = self.namespaces.entry(pair).or_default();
                backoff.fail(round, NAMESPACE_BACKOFF_ROUNDS, 0);
            }
        }
        let is_recent = |backoff: &Backoff| round < backoff.until + ROUNDS_KEPT;
        self.bundles
            .retain(|bundle, backoff| is_recent(backoff) && table.get(bundle).is_some());
        self.namespaces
            .retain(|pair, backoff| is_recent(backoff) && !opens(pair));
    }
}
