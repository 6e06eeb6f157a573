//! The rows of a table: numbered slots, found by bundle or by key.
//!
//! A tree keyed by name would compare strings at every level, and each secondary index would repeat
//! that for every change. So each row has a numbered *slot*, which a hash map finds, and the
//! indexes hold slot numbers.
//!
//! A name caches its hash, which is keyed for each process so that clients cannot choose colliding
//! names. Adjacent bundles hash to adjacent buckets, because bulk operations visit them in order.
//! The log's dictionary does not use that hash, because it also holds the arbitrary bundles of
//! rejected changes.
//!
//! The maps are unordered, so rows must be sorted wherever their order is visible, as in snapshots
//! and listings.

use super::slots::{SlotId, Slots};
use crate::ids::{BundleId, IdMap, KeyRange, Namespace, RangeList, id_hash};
use crate::log::Entries;
use crate::state::{Phase, Row, State};
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use prefetch_index::prefetch_index;

/// The rows of a table, stored in numbered slots, with lookups by bundle and by key.
#[derive(Clone, Debug, Default)]
pub(super) struct Rows {
    slots: Slots,
    /// Slots without a row, for reuse.
    vacant: Vec<SlotId>,
    /// The occupied slots, by the hash of their bundle.
    by_bundle: HashTable<SlotId>,
    namespaces: IdMap<Namespace, NamespaceRows>,
    /// How many namespaces are being deleted.
    ending_count: usize,
    /// The total length of the namespaces' names, in bytes.
    pub(super) name_bytes: usize,
}

/// A cache for replay that maps a bundle's number in the log's dictionary to the probable slot of
/// its row. Any hint may be wrong: the numbers start again with each segment, and rows come and go.
#[derive(Debug, Default)]
pub(super) struct SlotHints(Vec<SlotId>);

/// Marks an unknown slot.
const NO_SLOT: SlotId = SlotId::MAX;

impl SlotHints {
    /// Begins to bring the hint and the name of a bundle into the CPU cache.
    #[inline]
    pub(super) fn prefetch(&self, (number, bundle): (u32, &BundleId)) {
        prefetch_index(&self.0, number as usize);
        prefetch_index(std::slice::from_ref(bundle), 0);
    }

    fn get(&self, number: u32) -> SlotId {
        self.0.get(number as usize).copied().unwrap_or(NO_SLOT)
    }
}

/// The phase of a namespace, and the slots of its bundles.
#[derive(Clone, Debug)]
struct NamespaceRows {
    phase: Phase,
    /// The slot of each bundle, ordered by key range. A deleted parent overlaps with its children;
    /// no other ranges overlap.
    ranges: RangeList<SlotId>,
}

impl Rows {
    pub(super) fn count(&self) -> usize {
        self.slots.len() - self.vacant.len()
    }

    /// The phase of a namespace; none if it does not exist.
    #[inline]
    pub(super) fn phase(&self, namespace: &Namespace) -> Option<Phase> {
        self.namespaces
            .get(namespace)
            .map(|namespace_rows| namespace_rows.phase)
    }

    /// Whether a namespace is being deleted.
    #[inline]
    pub(super) fn is_being_deleted(&self, namespace: &Namespace) -> bool {
        self.ending_count > 0 && self.phase(namespace) == Some(Phase::BeingDeleted)
    }

    /// The slot of a bundle.
    pub(super) fn slot(&self, bundle: &BundleId) -> Option<SlotId> {
        let matches = |slot: &SlotId| self.row(*slot).is_some_and(|(found, _)| found == bundle);
        self.by_bundle.find(id_hash(bundle), matches).copied()
    }

    /// Returns the probable slot of `bundle`, by its hash alone. Verifying the guess would cost a
    /// cache miss for the row.
    #[inline]
    fn guess(&self, bundle: &BundleId) -> SlotId {
        let found = self.by_bundle.find(id_hash(bundle), |_| true);
        found.copied().unwrap_or(NO_SLOT)
    }

    /// Adds hints for the bundles that these entries introduce. No guess depends on another one, so
    /// their cache misses overlap.
    pub(super) fn add_hints_for_new_bundles(
        &self,
        SlotHints(hints): &mut SlotHints,
        entries: Entries<'_>,
    ) {
        let names = entries.bundle_names();
        let older = names.len().saturating_sub(entries.bundles().len());
        hints.resize(hints.len().clamp(older, names.len()), NO_SLOT);
        hints.extend(
            names
                .iter()
                .skip(hints.len())
                .map(|bundle| self.guess(bundle)),
        );
    }

    /// Begins to bring the probable row of a bundle into the CPU cache.
    #[inline]
    pub(super) fn prefetch(&self, hints: &mut SlotHints, (number, bundle): (u32, &BundleId)) {
        if let Some(hint) = hints.0.get_mut(number as usize) {
            if *hint == NO_SLOT {
                *hint = self.guess(bundle);
            }
            self.slots.prefetch(*hint);
        }
    }

    /// Prefetches the probable row of `bundle` into the CPU cache, locating it by its hash.
    #[inline]
    pub(super) fn prefetch_by_name(&self, bundle: &BundleId) {
        self.slots.prefetch(self.guess(bundle));
    }

    /// Returns the slot of `bundle`, whose dictionary number is `number`. Tries the hint first, and
    /// corrects it if it is wrong.
    #[inline]
    pub(super) fn find(
        &self,
        hints: &mut SlotHints,
        number: u32,
        bundle: &BundleId,
    ) -> Option<SlotId> {
        let hint = hints.get(number);
        if bundle_in(&self.slots, hint) == Some(bundle) {
            return Some(hint);
        }
        let slot = self.slot(bundle)?;
        if let Some(hint) = hints.0.get_mut(number as usize) {
            *hint = slot;
        }
        Some(slot)
    }

    /// Returns the bundle and row in `slot`, or `None` if the slot is vacant.
    #[inline]
    pub(super) fn row(&self, slot: SlotId) -> Option<(&BundleId, &Row)> {
        let (bundle, row) = self.slots.get(slot)?;
        Some((bundle, row))
    }

    /// The bundle that holds a key, with its row.
    pub(super) fn at_key(&self, namespace: &Namespace, key: u32) -> Option<(&BundleId, &Row)> {
        let ranges = &self.namespaces.get(namespace)?.ranges;
        // Of several ranges with the same lower bound only the narrowest is not deleted, and it
        // comes first in order.
        ranges.rfind_map(key, &|slot| {
            self.row(*slot).filter(|(bundle, row)| {
                row.record.state() != State::Deleted && bundle.range().contains(key)
            })
        })
    }

    /// All rows, in no particular order.
    pub(super) fn all(&self) -> impl Iterator<Item = (&BundleId, &Row)> {
        self.slots.iter().map(|(_, bundle, row)| (bundle, row))
    }

    /// Returns all rows with their slot numbers, in slot order.
    pub(super) fn in_slots(&self) -> impl Iterator<Item = (SlotId, &Row)> {
        self.slots.iter().map(|(slot, _, row)| (slot, row))
    }

    /// Returns the rows of `namespace` in key order, starting after the range `after` if one is
    /// given.
    pub(super) fn in_namespace<'a>(
        &'a self,
        namespace: &Namespace,
        after: Option<KeyRange>,
    ) -> impl Iterator<Item = (&'a BundleId, &'a Row)> + use<'a> {
        let namespace_rows = self.namespaces.get(namespace).into_iter();
        namespace_rows
            .flat_map(move |namespace_rows| namespace_rows.ranges.values_after(after))
            // Rows that were loaded or created together have consecutive slots.
            .inspect(|slot| self.slots.prefetch_ahead(**slot))
            .filter_map(|slot| self.row(*slot))
    }

    /// Sets the phase of a namespace. `None` removes the namespace, and the caller must remove its
    /// rows.
    pub(super) fn set_phase(&mut self, namespace: &Namespace, phase: Option<Phase>) {
        self.ending_count += usize::from(phase == Some(Phase::BeingDeleted));
        self.ending_count -= usize::from(self.phase(namespace) == Some(Phase::BeingDeleted));
        match (phase, self.namespaces.get_mut(namespace)) {
            (Some(phase), Some(namespace_rows)) => namespace_rows.phase = phase,
            (Some(phase), None) => {
                self.name_bytes += namespace.as_str().len();
                let ranges = RangeList::default();
                self.namespaces
                    .insert(namespace.clone(), NamespaceRows { phase, ranges });
            }
            (None, Some(_)) => {
                self.name_bytes -= namespace.as_str().len();
                self.namespaces.remove(namespace);
            }
            (None, None) => {}
        }
    }

    /// Returns a mutable reference to the row in `slot`, or `None` if the slot is vacant.
    #[inline]
    pub(super) fn row_mut(&mut self, slot: SlotId) -> Option<&mut Row> {
        let (_, row) = self.slots.get_mut(slot)?.as_mut()?;
        Some(row)
    }

    /// Adds a row for a bundle that has none, and returns its slot. The namespace must exist.
    pub(super) fn insert(&mut self, bundle: &BundleId, row: Row) -> Option<SlotId> {
        if self.by_bundle.len() == self.by_bundle.capacity() {
            // The hash table's own rehash would read the rows in random order, with a cache miss
            // for each.
            self.reindex_with_capacity(self.slots.len() * 3 / 2).ok()?;
        }
        let slot = self.place(bundle.clone(), row)?;
        let slots = &self.slots;
        self.by_bundle
            .insert_unique(id_hash(bundle), slot, |slot| hash_of(slots, *slot));
        Some(slot)
    }

    /// Appends a row without indexing it. [`index_all`](Self::index_all) must be called before the
    /// row can be found.
    #[inline]
    pub(super) fn push(&mut self, bundle: BundleId, row: Row) {
        self.slots.push(bundle, row);
    }

    /// Stores a row in a vacant or new slot, adds that slot to the key ranges of the bundle's
    /// namespace, and returns the slot. Returns `None` if the namespace does not exist or no slot
    /// is available.
    fn place(&mut self, bundle: BundleId, row: Row) -> Option<SlotId> {
        let namespace_rows = self.namespaces.get_mut(bundle.namespace())?;
        let range = bundle.range();
        let slot = match self.vacant.pop() {
            Some(slot) => {
                *self.slots.get_mut(slot)? = Some((bundle, row));
                slot
            }
            None => self.slots.push(bundle, row)?,
        };
        namespace_rows.ranges.set(range, Some(slot));
        Some(slot)
    }

    /// Builds the lookups by bundle and by key for all pushed rows. Returns the number of
    /// namespaces that were found to have neither gaps nor overlaps, which saves the caller a
    /// second pass over them.
    ///
    /// # Errors
    ///
    /// The first bundle that has two rows.
    pub(super) fn index_all(&mut self) -> Result<usize, BundleId> {
        let slots = &self.slots;
        self.by_bundle = HashTable::with_capacity(slots.len());
        // The rows of a snapshot form one sorted run for each namespace.
        let mut is_sorted = true;
        let mut run = Vec::new();
        // The key up to which the run has neither a gap nor an overlap.
        let mut covered = Some(0);
        let mut whole_count = 0;
        let mut rows = slots.iter().peekable();
        while let Some((slot, bundle, row)) = rows.next() {
            self.by_bundle
                .insert_unique(id_hash(bundle), slot, |slot| hash_of(slots, *slot));
            let range = bundle.range();
            run.push((range, slot));
            if row.record.state() != State::Deleted {
                covered = (covered == Some(range.lower())).then_some(range.upper());
            }
            let namespace = bundle.namespace();
            if rows
                .peek()
                .is_some_and(|(_, next, _)| next.namespace() == namespace)
            {
                continue;
            }
            if let Some(namespace_rows) = self.namespaces.get_mut(namespace) {
                is_sorted &= namespace_rows.ranges.set_all(&run);
            }
            whole_count += usize::from(covered.replace(0) == Some(u32::MAX));
            run.clear();
        }
        if is_sorted {
            return Ok(whole_count);
        }
        drop(rows);
        // Rows in any other order may repeat a bundle.
        self.reindex_with_capacity(self.slots.len()).map(|()| 0)
    }

    fn reindex_with_capacity(&mut self, capacity: usize) -> Result<(), BundleId> {
        let slots = &self.slots;
        self.by_bundle = HashTable::with_capacity(capacity);
        for (slot, bundle, _) in slots.iter() {
            let matches = |other: &SlotId| bundle_in(slots, *other) == Some(bundle);
            let hasher = |other: &SlotId| hash_of(slots, *other);
            match self.by_bundle.entry(id_hash(bundle), matches, hasher) {
                Entry::Vacant(entry) => _ = entry.insert(slot),
                Entry::Occupied(_) => return Err(bundle.clone()),
            }
        }
        Ok(())
    }

    /// Removes a row and returns it.
    pub(super) fn remove(&mut self, slot: SlotId) -> Option<Row> {
        let (bundle, row) = self.slots.get_mut(slot)?.take()?;
        if let Some(namespace_rows) = self.namespaces.get_mut(bundle.namespace()) {
            namespace_rows.ranges.set(bundle.range(), None);
        }
        if let Ok(entry) = self
            .by_bundle
            .find_entry(id_hash(&bundle), |kept| *kept == slot)
        {
            entry.remove();
        }
        self.vacant.push(slot);
        Some(row)
    }
}

fn bundle_in(slots: &Slots, slot: SlotId) -> Option<&BundleId> {
    let (bundle, _) = slots.get(slot)?;
    Some(bundle)
}

fn hash_of(slots: &Slots, slot: SlotId) -> u64 {
    bundle_in(slots, slot).map_or(0, id_hash)
}
