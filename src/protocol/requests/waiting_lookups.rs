//! The lookups that wait for an answer.

use crate::ids::{BundleId, IdMap, KeyRange, Namespace};
use crate::protocol::io::Ticket;
use crate::protocol::session::view::BrokerView;
use std::collections::{BTreeMap, BTreeSet};

/// The subject of a lookup: a bundle, or a key in a namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    Owner(BundleId),
    Locate(Namespace, u32),
}

impl Lookup {
    /// Returns the bundle that the lookup refers to in the current table, or the full key range if
    /// the namespace does not exist.
    pub(crate) fn bundle(&self, view: &BrokerView) -> BundleId {
        match self {
            Self::Owner(bundle) => bundle.clone(),
            Self::Locate(namespace, key) => match view.table.at_key(namespace, *key) {
                Some((bundle, _)) => bundle.clone(),
                None => BundleId::new(namespace.clone(), KeyRange::FULL),
            },
        }
    }
}

/// The lookups that cannot be answered yet, indexed by ticket and by the bundle that they wait for.
#[derive(Debug, Default)]
pub(crate) struct WaitingLookups {
    waiting: BTreeMap<Ticket, (Lookup, BundleId)>,
    by_bundle: IdMap<BundleId, BTreeSet<Ticket>>,
    /// Bundles whose lookups are to be checked.
    touched: BTreeSet<BundleId>,
}

impl WaitingLookups {
    /// Schedules the lookups of a bundle to be checked before the current step ends.
    #[inline]
    pub(crate) fn touch(&mut self, bundle: &BundleId) {
        if self.by_bundle.contains_key(bundle) {
            self.touched.insert(bundle.clone());
        }
    }

    pub(crate) fn touch_all(&mut self) {
        self.touched.extend(self.by_bundle.keys().cloned());
    }

    pub(crate) fn next_touched(&mut self) -> Option<BundleId> {
        self.touched.pop_first()
    }

    /// Returns the namespace and key of each waiting `Locate` lookup, the kind that has its bundle
    /// assigned if it is free.
    pub(crate) fn located(&self) -> impl Iterator<Item = (&Namespace, u32)> {
        self.waiting
            .values()
            .filter_map(|(lookup, _)| match lookup {
                Lookup::Locate(namespace, key) => Some((namespace, *key)),
                Lookup::Owner(_) => None,
            })
    }

    /// Schedules a check of the lookups that wait for a namespace to be created.
    pub(crate) fn touch_namespace(&mut self, namespace: &Namespace) {
        self.touch(&BundleId::new(namespace.clone(), KeyRange::FULL));
    }

    pub(crate) fn waits_for(&self, bundle: &BundleId) -> bool {
        self.by_bundle.contains_key(bundle)
    }

    pub(crate) fn has(&self, ticket: Ticket) -> bool {
        self.waiting.contains_key(&ticket)
    }

    pub(crate) fn bundle_of(&self, ticket: Ticket) -> Option<&BundleId> {
        self.waiting.get(&ticket).map(|(_, bundle)| bundle)
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn wait(&mut self, ticket: Ticket, lookup: Lookup, bundle: BundleId) {
        let tickets = self.by_bundle.entry(bundle.clone()).or_default();
        tickets.insert(ticket);
        self.waiting.insert(ticket, (lookup, bundle));
    }

    /// Removes a waiting lookup.
    pub(crate) fn leave(&mut self, ticket: Ticket) -> Option<Lookup> {
        let (lookup, bundle) = self.waiting.remove(&ticket)?;
        if let Some(tickets) = self.by_bundle.get_mut(&bundle) {
            tickets.remove(&ticket);
            if tickets.is_empty() {
                self.by_bundle.remove(&bundle);
            }
        }
        Some(lookup)
    }

    /// Removes the lookups of a bundle.
    pub(crate) fn take(&mut self, bundle: &BundleId) -> Vec<(Ticket, Lookup)> {
        let tickets = self.by_bundle.get(bundle).cloned().unwrap_or_default();
        let taken = tickets.into_iter();
        taken
            .filter_map(|ticket| Some((ticket, self.leave(ticket)?)))
            .collect()
    }

    /// Removes all lookups.
    pub(crate) fn drain(&mut self) -> Vec<(Ticket, Lookup)> {
        let all = std::mem::take(self).waiting;
        all.into_iter()
            .map(|(ticket, (lookup, _))| (ticket, lookup))
            .collect()
    }
}
