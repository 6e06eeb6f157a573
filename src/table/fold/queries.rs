//! The lookups in a table.

use super::Table;
use crate::ids::{BrokerId, BundleId, Holder, Namespace, Position, SessionToken};
use crate::state::{Attempts, Facts, Offer, Row, State};
use crate::table::index::Indexes;
use crate::table::slots::SlotId;

impl Table {
    /// The failed and unfinished attempts to open bundles.
    #[doc(hidden)]
    #[must_use]
    pub const fn attempts(&self) -> &Attempts {
        &self.attempts.attempts
    }

    /// How many brokers in a row have died while opening a bundle that is not served yet.
    pub(crate) fn crashes(&self, bundle: &BundleId) -> u32 {
        self.attempts().crashes(bundle)
    }

    /// The bundles for which [`crashes`](Self::crashes) is not zero, in no particular order.
    #[cfg(feature = "sim")]
    pub(crate) fn crashed(&self) -> impl Iterator<Item = &BundleId> {
        self.attempts()
            .bundles
            .keys()
            .filter(|bundle| self.crashes(bundle) > 0)
    }

    /// Returns a position that changes whenever the retry state of some broker does.
    pub(crate) const fn broker_attempts_version(&self) -> Position {
        self.attempts.brokers_changed
    }

    /// The next position to read.
    #[must_use]
    pub fn next(&self) -> Position {
        self.next
    }

    /// The table's metadata. Its namespaces include the [signals](crate::protocol::signals), which
    /// [`namespaces`](Self::namespaces) leaves out.
    #[must_use]
    pub fn facts(&self) -> &Facts {
        &self.facts
    }

    /// The namespaces that have bundles, in order.
    pub fn namespaces(&self) -> impl Iterator<Item = &Namespace> + Clone {
        self.facts
            .namespaces
            .keys()
            .filter(|name| !name.is_signal())
    }

    /// The state of a bundle, which is `Init` if there is no such bundle.
    #[must_use]
    pub fn state(&self, bundle: &BundleId) -> State {
        Row::state_of(self.get(bundle))
    }

    /// The owner of a bundle that is `Owned` or `Splitting`. The table does not know whether that
    /// broker is alive.
    #[must_use]
    pub fn owner(&self, bundle: &BundleId) -> Option<&BrokerId> {
        let row = self.get(bundle)?;
        let holder = row.record.holder()?;
        row.is_served_by(Some(holder)).then_some(&holder.broker)
    }

    /// The bundles whose [`owner`](Self::owner) is this broker, in order.
    ///
    /// This method reads only this broker's rows, through an index that the table builds on first
    /// use.
    pub fn owned_by<'a>(
        &'a self,
        broker: &BrokerId,
    ) -> impl Iterator<Item = &'a BundleId> + use<'a> {
        let first = Holder::new(broker.clone(), SessionToken::new(0));
        let holders = self.indexes().holders.range(first..);
        let mut bundles = Vec::new();
        for holder in holders.take_while(|holder| holder.broker == *broker) {
            for (bundle, row) in self.held_by(holder) {
                if row.is_served_by(Some(holder)) {
                    bundles.push(bundle);
                }
            }
        }
        bundles.sort_unstable();
        bundles.into_iter()
    }

    /// The row of a bundle.
    #[must_use]
    pub fn get(&self, bundle: &BundleId) -> Option<&Row> {
        let (_, row) = self.rows.row(self.rows.slot(bundle)?)?;
        Some(row)
    }

    /// The bundle that contains a key, and its row; `None` if the namespace does not exist.
    #[must_use]
    pub fn at_key(&self, namespace: &Namespace, key: u32) -> Option<(&BundleId, &Row)> {
        self.rows.at_key(namespace, key)
    }

    /// The change that is being prepared for an owned bundle, if any.
    #[must_use]
    pub fn offer(&self, bundle: &BundleId) -> Option<&Offer> {
        self.offers.get(bundle)
    }

    /// Returns the offer of `bundle`, if any. `row` is the bundle's row, which saves the lookup
    /// unless it is `Owned`.
    #[inline]
    pub(crate) fn offer_for(&self, bundle: &BundleId, row: Option<&Row>) -> Option<&Offer> {
        // Only owned bundles have offers, so other rows need no lookup.
        if Row::state_of(row) != State::Owned {
            return None;
        }
        self.offer(bundle)
    }

    pub(in crate::table) fn offer_count(&self) -> usize {
        self.offers.len()
    }

    /// All offers, by namespace and range.
    pub fn offers(&self) -> impl Iterator<Item = (&BundleId, &Offer)> {
        self.stored()
            .offers()
            .filter(|(bundle, _)| !bundle.namespace().is_signal())
    }

    /// All rows, by namespace and range.
    pub fn rows(&self) -> impl Iterator<Item = (&BundleId, &Row)> {
        self.rows_after(None)
    }

    /// The rows after a bundle, or all rows, ordered by namespace and range.
    pub fn rows_after(&self, last: Option<&BundleId>) -> impl Iterator<Item = (&BundleId, &Row)> {
        self.stored()
            .rows_after(last)
            .filter(|(bundle, _)| !bundle.namespace().is_signal())
    }

    /// How many rows there are.
    #[must_use]
    pub fn row_count(&self) -> usize {
        self.rows.count()
    }

    /// Returns the number of bytes to reserve for a snapshot of this table.
    #[doc(hidden)]
    #[must_use]
    pub fn snapshot_bytes_estimate(&self) -> u64 {
        /// The bytes to reserve for each row. A row usually takes about 25.
        const ROW_BYTES: u64 = 64;
        /// The bytes to reserve for each session: its token, and the length and dictionary index of
        /// its broker's name.
        const SESSION_BYTES: u64 = 16;
        ROW_BYTES * self.row_count() as u64
            + SESSION_BYTES * self.sessions.len() as u64
            + (self.rows.name_bytes + self.broker_name_bytes) as u64
    }

    /// The bundles that a session holds because it owns, releases or splits them. In no particular
    /// order.
    pub fn held_by(&self, holder: &Holder) -> impl Iterator<Item = (&BundleId, &Row)> {
        self.in_slots(self.indexes().by_holder.get(holder))
    }

    /// How many bundles have a holder.
    pub(crate) fn held_count(&self) -> usize {
        let by_holder = &self.indexes().by_holder;
        self.holders()
            .map(|holder| by_holder.get(holder).len())
            .sum()
    }

    /// The sessions that hold bundles, in order.
    pub fn holders(&self) -> impl Iterator<Item = &Holder> {
        self.indexes().holders.iter()
    }

    /// The bundles with this broker as their destination, in no particular order.
    pub fn destined_to(&self, broker: &BrokerId) -> impl Iterator<Item = (&BundleId, &Row)> {
        self.in_slots(self.indexes().by_destination.get(broker))
    }

    /// The bundles in flight, in no particular order.
    pub fn in_flight(&self) -> impl Iterator<Item = (&BundleId, &Row)> {
        self.in_slots(self.indexes().in_flight())
    }

    /// The split or merged bundles that await removal, in no particular order.
    pub fn deleted(&self) -> impl Iterator<Item = (&BundleId, &Row)> {
        self.in_slots(self.indexes().deleted())
    }

    /// Returns the indexes. They are built on first use, so that a replay need not maintain them.
    pub(super) fn indexes(&self) -> &Indexes {
        self.indexes.get_or_init(|| {
            let mut indexes = Indexes::default();
            for (slot, row) in self.rows.in_slots() {
                indexes.update(slot, None, Some(row));
            }
            indexes
        })
    }

    /// Whether a namespace is being deleted. Costs nothing while none is.
    pub(crate) fn is_being_deleted(&self, namespace: &Namespace) -> bool {
        self.rows.is_being_deleted(namespace)
    }

    fn in_slots<'a>(
        &'a self,
        slots: &'a [SlotId],
    ) -> impl Iterator<Item = (&'a BundleId, &'a Row)> {
        slots.iter().filter_map(|slot| self.rows.row(*slot))
    }
}
