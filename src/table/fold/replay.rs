//! Replay: a faster way to apply entries, for readers of many entries that do not need the outcome
//! of each one.
//!
//! Starting brokers, followers and compactions all replay the log. A separate fold for replay would
//! be faster, but could disagree with the ordinary one. So both validate changes with the same
//! function, which is generic over owned and borrowed names. Replay saves only the work around it:
//! it reads entries in batches, and applies most entries with a single change directly to their
//! row. A property test compares the two paths.
//!
//! The file log stores names as numbers, with one dictionary for each segment. Replay is dominated
//! by cache misses, so it fetches a name only when a rule compares it or a row stores it. It also
//! caches where the row of each number is. That cache can be stale, so every hit is checked against
//! the row's name.
//!
//! Rows themselves hold names. Numbers would be faster, but every reader of a row would have to
//! resolve them.
//!
//! An optimisation of replay that spans modules is kept only if it gains 20 %.

use super::{Resolution, RowChange, Table};
use crate::ids::{BrokerId, BundleId, Position};
use crate::log::{Entries, Payload, Replayed, ReplayedEntry};
use crate::state::{
    Change, Context, Fault, OFFERS_SINCE, Offer, Phase, Row, Signature, State, change_row,
    resolve_changes,
};
use crate::table::class::EntryClass;
use crate::table::notice::is_notice;
use crate::table::rows::SlotHints;
use crate::table::{Destination, Error};
use std::borrow::Borrow;

/// How many changes ahead a replay prefetches a row into the CPU cache. The hint that locates the
/// row is prefetched twice as far ahead.
const PREFETCH_DISTANCE: usize = 8;

/// A callback that receives a position, a bundle, and its row before and after the change.
pub(in crate::table) type OnChange<'a> =
    &'a mut dyn FnMut(Position, &BundleId, Option<&Row>, Option<&Row>);

/// Counts the records that a replay has applied since the last snapshot.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tally {
    /// The number of entries and membership records.
    pub records: u64,
    /// The number of accepted entries.
    pub accepted: u64,
    /// The number of entries that were not accepted: [conflicts](Self::conflicts) and notices.
    pub rejected: u64,
    /// The number of entries that were not meant to change a row: notices and heartbeats.
    pub notices: u64,
    /// The number of changes beyond the first one of each entry, summed over all entries.
    pub(crate) extra_changes: u64,
}

impl Tally {
    /// Returns the number of rejected entries that are not notices.
    #[must_use]
    pub const fn conflicts(&self) -> u64 {
        self.rejected - self.notices
    }

    fn count_resolved<Bundle>(
        &mut self,
        changes: &[Change<Bundle, impl Borrow<BrokerId>>],
        resolution: Option<Resolution>,
    ) {
        if let Some(resolution) = resolution {
            let class = EntryClass::of_changes(changes, resolution.as_ref().err());
            self.count_entry(class == EntryClass::Accepted);
            self.notices += u64::from(class == EntryClass::Notice);
            self.extra_changes += changes.len().saturating_sub(1) as u64;
        }
    }

    fn count_entry(&mut self, is_accepted: bool) {
        self.records += 1;
        self.accepted += u64::from(is_accepted);
        self.rejected += u64::from(!is_accepted);
    }
}

/// The state of a replay, apart from its table.
pub(in crate::table) struct ReplayState<'a> {
    pub(in crate::table) hints: SlotHints,
    pub(in crate::table) tally: Tally,
    pub(in crate::table) on_change: Option<OnChange<'a>>,
}

impl ReplayState<'_> {
    /// Returns an empty list in which to collect changed rows, or `None` if there is no callback.
    fn change_buffer(&self) -> Option<Vec<RowChange>> {
        self.on_change.is_some().then(Vec::new)
    }

    pub(in crate::table) fn report(&mut self, position: Position, rows: Option<Vec<RowChange>>) {
        if let Some(on_change) = &mut self.on_change
            && let Some(rows) = rows
        {
            for row in &rows {
                let before = row.before.as_ref();
                let after = row.after.as_ref();
                on_change(position, &row.bundle, before, after);
            }
        }
    }
}

impl Table {
    /// Applies the payloads that start at `position`, none of which was applied before.
    ///
    /// # Errors
    ///
    /// As [`Table::apply`]. The table then contains everything before the entry that failed.
    pub(in crate::table) fn replay(
        &mut self,
        replay_state: &mut ReplayState<'_>,
        position: Position,
        replayed: Replayed<'_>,
    ) -> Result<(), Error> {
        match replayed {
            Replayed::Entries(entries) => self.replay_entries(replay_state, position, entries)?,
            Replayed::Payload(Payload::Entry(entry)) => {
                let mut rows = replay_state.change_buffer();
                let resolution = self.fold_entry(position, entry, rows.as_mut())?;
                replay_state
                    .tally
                    .count_resolved(entry.changes(), resolution);
                replay_state.report(position, rows);
            }
            Replayed::Payload(Payload::Member(_)) => {
                self.skip(position);
                replay_state.tally.records += 1;
            }
        }
        Ok(())
    }

    fn replay_entries(
        &mut self,
        replay_state: &mut ReplayState<'_>,
        first: Position,
        entries: Entries<'_>,
    ) -> Result<(), Error> {
        self.rows
            .add_hints_for_new_bundles(&mut replay_state.hints, entries);

        // In a large table, most lookups miss the CPU cache twice: for the hint that says where
        // the row is, and for the row. Two cursors run ahead of the changes and prefetch both.
        let mut hint_cursor = entries.bundles();
        let mut row_cursor = entries.bundles();
        hint_cursor
            .by_ref()
            .take(PREFETCH_DISTANCE)
            .for_each(|bundle| replay_state.hints.prefetch(bundle));
        let mut head_start = PREFETCH_DISTANCE;
        let mut changes = Vec::new();
        let positions = (first.get()..).map(Position::new);
        for (position, entry) in positions.zip(entries.iter()) {
            let count = std::mem::take(&mut head_start) + entry.changes().len();
            for bundle in row_cursor.by_ref().take(count) {
                if let Some(later) = hint_cursor.next() {
                    replay_state.hints.prefetch(later);
                }
                self.rows.prefetch(&mut replay_state.hints, bundle);
            }

            if let Some(is_accepted) = self.apply_single_change(replay_state, position, entry) {
                self.next = position.next();
                replay_state.tally.count_entry(is_accepted);
                continue;
            }

            changes.clear();
            changes.extend(entry.changes());
            let signature = entry.signature();
            let mut rows = replay_state.change_buffer();
            let resolution = self.fold(
                position,
                signature,
                &changes,
                rows.as_mut(),
                |table, resolved| {
                    resolve_changes(&table.stored(), position, signature, &changes, resolved)
                },
            )?;
            replay_state.tally.count_resolved(&changes, resolution);
            replay_state.report(position, rows);
        }
        Ok(())
    }

    /// Applies the most common kind of entry in place: a single change of an existing row by a rule
    /// of version 1, from an author whose session and epoch are current. Returns whether the entry
    /// is accepted. Returns `None`, and changes nothing, for any other entry.
    fn apply_single_change(
        &mut self,
        replay_state: &mut ReplayState<'_>,
        position: Position,
        entry: ReplayedEntry<'_>,
    ) -> Option<bool> {
        let (number, change) = entry.only_change()?;
        let bundle = change.bundle;
        let signature = entry.signature();
        let next = change.next.as_ref()?;
        if !self.is_current(signature) {
            return None;
        }
        let Some(slot) = self.rows.find(&mut replay_state.hints, number, bundle) else {
            // Only splits and merges create rows. Those of signals are kept elsewhere.
            let needs_full_fold = bundle.namespace().is_signal() || is_notice(&change);
            return (!needs_full_fold).then_some(false);
        };
        let Signature { author, epoch } = signature;
        let context = Context {
            position,
            author,
            forced: epoch.is_some(),
            phase: if self.is_being_deleted(bundle.namespace()) {
                Phase::BeingDeleted
            } else {
                Phase::Live
            },
        };
        // The end of a split creates rows, which cannot be done in place.
        let row = self.rows.row_mut(slot);
        let row = row.filter(|row| row.record.state() != State::Splitting)?;
        // Giving up a bundle that is marked as being opened counts as a failure.
        let offered = self.offers.get(bundle).and_then(Offer::destination);
        let is_opening = offered.map(Destination::from_name) == Some(Destination::Opening);
        if is_opening || !self.attempts.ignores(bundle, author.broker, row, next) {
            return None;
        }
        let indexes = self.indexes.get_mut();
        let before = (indexes.is_some() || replay_state.on_change.is_some()).then(|| row.clone());
        match change_row(row, &change, context) {
            Ok(()) => {}
            // A notice is always rejected as a change, but the full fold has to record it.
            Err(_) if is_notice(&change) => return None,
            Err(Fault::Version) => return Some(false),
            // The change may be an offer, which only the general path handles.
            Err(_) if self.facts.rules_version >= OFFERS_SINCE => return None,
            Err(_) => return Some(false),
        }
        if let Some(indexes) = indexes {
            indexes.update(slot, before.as_ref(), Some(row));
        }
        if let Some(on_change) = &mut replay_state.on_change {
            on_change(position, bundle, before.as_ref(), Some(row));
        }
        // Any change of a row ends its offer.
        if !self.offers.is_empty() {
            self.offers.remove(bundle);
        }
        Some(true)
    }
}
