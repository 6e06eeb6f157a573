//! The rows of signals.
//!
//! A signal is stored as a namespace, so the rules create a row for it. Validation and snapshots
//! include both the namespace and the row, because they must agree with earlier releases. But a
//! signal is not a bundle, so the table stores its row separately, hidden from listings, digests,
//! indexes and listeners.
//!
//! The namespace remains visible in the table's metadata (`Facts`). Whether later entries are
//! accepted depends on it, so it must be part of any snapshot that a program builds from the
//! metadata and the visible rows.

use super::Table;
use crate::ids::{BrokerId, BundleId, Epoch, Fence, KeyRange, Namespace, Position, SessionToken};
use crate::state::{Offer, Phase, Record, Row, View};
use std::collections::BTreeMap;
use std::ops::Bound;

#[derive(Clone, Debug, Default)]
pub(super) struct SignalRows(BTreeMap<Namespace, BTreeMap<BundleId, Row>>);

impl SignalRows {
    pub(super) fn set(&mut self, bundle: BundleId, row: Option<Row>) {
        let signal = bundle.namespace().clone();
        let rows = self.0.entry(signal.clone()).or_default();
        match row {
            Some(row) => rows.insert(bundle, row),
            None => rows.remove(&bundle),
        };
        if rows.is_empty() {
            self.0.remove(&signal);
        }
    }

    /// Adds a `Free` row for a signal (a reserved namespace) that has none, as in a snapshot that a
    /// program built from the table's visible rows.
    pub(super) fn complete(&mut self, signal: &Namespace) {
        if !self.0.contains_key(signal) {
            let row = Row {
                record: Record::Free,
                version: Position::ZERO,
                fence: Fence::default(),
            };
            self.set(BundleId::new(signal.clone(), KeyRange::FULL), Some(row));
        }
    }
}

/// A view of a table that includes the hidden rows of signals (reserved namespaces), as snapshots
/// and the rules need them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stored<'a>(&'a Table);

impl Table {
    pub(crate) const fn stored(&self) -> Stored<'_> {
        Stored(self)
    }

    /// Returns the reserved namespaces of the signals to brokers that are set or being cleared, in
    /// order.
    #[doc(hidden)]
    pub fn signals(&self) -> impl Iterator<Item = &Namespace> {
        self.signal_rows.0.keys()
    }
}

impl<'a> Stored<'a> {
    /// Returns the rows of `namespace` in key order, starting after the range `after` if one is
    /// given.
    pub(crate) fn rows_in(
        self,
        namespace: &Namespace,
        after: Option<KeyRange>,
    ) -> impl Iterator<Item = (&'a BundleId, &'a Row)> + use<'a> {
        let of_signal = self.0.signal_rows.0.get(namespace).into_iter().flatten();
        let of_signal = of_signal.filter(move |(bundle, _)| Some(bundle.range()) > after);
        self.0.rows.in_namespace(namespace, after).chain(of_signal)
    }

    /// The rows after a bundle, or all rows, ordered by namespace and range.
    pub(crate) fn rows_after(
        self,
        last: Option<&BundleId>,
    ) -> impl Iterator<Item = (&'a BundleId, &'a Row)> {
        let same = last.map(|last| self.rows_in(last.namespace(), Some(last.range())));
        let start = last.map_or(Bound::Unbounded, |last| Bound::Excluded(last.namespace()));
        let range = (start, Bound::Unbounded);
        let later = self.0.facts.namespaces.range::<Namespace, _>(range);
        let later = later.flat_map(move |(namespace, _)| self.rows_in(namespace, None));
        same.into_iter().flatten().chain(later)
    }

    /// All offers, by namespace and range.
    pub(crate) fn offers(self) -> impl Iterator<Item = (&'a BundleId, &'a Offer)> {
        let mut offers: Vec<_> = self.0.offers.iter().collect();
        offers.sort_unstable_by_key(|(bundle, _)| *bundle);
        offers.into_iter()
    }
}

impl View for Stored<'_> {
    #[inline]
    fn row(&self, bundle: &BundleId) -> Option<&Row> {
        let of_signal = || self.0.signal_rows.0.get(bundle.namespace())?.get(bundle);
        self.0.get(bundle).or_else(of_signal)
    }

    fn rows_of<'a>(
        &'a self,
        namespace: &Namespace,
    ) -> Box<dyn Iterator<Item = (&'a BundleId, &'a Row)> + 'a> {
        Box::new(self.rows_in(namespace, None))
    }

    fn namespace(&self, namespace: &Namespace) -> Option<Phase> {
        self.0.namespace(namespace)
    }

    fn covering(&self, bundle: &BundleId) -> Vec<BundleId> {
        self.0.covering(bundle)
    }

    fn session_of(&self, broker: &BrokerId) -> Option<SessionToken> {
        self.0.session_of(broker)
    }

    fn epoch(&self) -> Epoch {
        self.0.epoch()
    }

    fn floor(&self) -> Position {
        self.0.floor()
    }

    fn rules_version(&self) -> u32 {
        self.0.rules_version()
    }
}
