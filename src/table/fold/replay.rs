//! A faster fold for readers of many entries that do not need the effect of each one.

use super::Table;
use crate::ids::{Position, SessionToken};
use crate::log::{Entries, Payload, Replayed, ReplayedEntry};
use crate::state::{
    Context, Fault, OFFERS_SINCE, Phase, Signature, State, change_row, resolve_changes,
};
use crate::table::Error;
use crate::table::rows::SlotHints;

/// A row is fetched so many changes before it is needed, and its hint as many before that.
const AHEAD: usize = 8;

/// What a replay remembers of its table, by the numbers that the log gives to names.
#[derive(Debug, Default)]
pub(in crate::table) struct Hints {
    slots: SlotHints,
    /// The highest session of each author.
    sessions: Vec<Option<SessionToken>>,
    /// These hold in this segment, while the table's sessions have changed so often.
    sessions_of: (Position, u64),
}

impl Table {
    /// Applies the payloads that a log passes on at `position` and behind it.
    ///
    /// # Errors
    ///
    /// As [`Table::apply`]. The table then contains everything before the entry that failed.
    pub(in crate::table) fn replay(
        &mut self,
        hints: &mut Hints,
        position: Position,
        replayed: Replayed<'_>,
    ) -> Result<(), Error> {
        match replayed {
            Replayed::Entries(entries) => self.replay_entries(hints, position, entries),
            Replayed::Payload(Payload::Entry(entry)) => self.absorb(position, entry),
            Replayed::Payload(Payload::Member(_)) => {
                self.skip(position);
                Ok(())
            }
        }
    }

    fn replay_entries(
        &mut self,
        hints: &mut Hints,
        first: Position,
        entries: Entries<'_>,
    ) -> Result<(), Error> {
        self.rows.guess_new(&mut hints.slots, entries);
        let (mut far, mut near) = (entries.bundles(), entries.bundles());
        far.by_ref()
            .take(AHEAD)
            .for_each(|bundle| hints.slots.prefetch(bundle));
        let (mut lead, mut changes) = (AHEAD, Vec::new());
        let positions = (first.get()..).map(Position::new);
        for (position, entry) in positions.zip(entries.iter()) {
            let count = std::mem::take(&mut lead) + entry.changes().len();
            for bundle in near.by_ref().take(count) {
                if let Some(later) = far.next() {
                    hints.slots.prefetch(later);
                }
                self.rows.prefetch(&mut hints.slots, bundle);
            }
            let present = (entries.segment, self.session_changes);
            if hints.sessions_of != present {
                hints.sessions_of = present;
                hints.sessions.clear();
            }
            if self.step(hints, position, entry).is_none() {
                changes.clear();
                changes.extend(entry.changes());
                self.fold(position, entry.signature(), None, |table, rows| {
                    resolve_changes(table, position, entry.signature(), &changes, rows)
                })?;
            }
        }
        Ok(())
    }

    fn session_of_author(
        &self,
        hints: &mut Hints,
        entry: ReplayedEntry<'_>,
    ) -> Option<SessionToken> {
        let number = entry.author_number() as usize;
        if number >= hints.sessions.len() {
            hints.sessions.resize(number + 1, None);
        }
        let session = hints.sessions.get_mut(number)?;
        if session.is_none() {
            *session = self.sessions.get(entry.signature().author.broker).copied();
        }
        *session
    }

    /// A fast path for most entries: a single change that sets one row by protocol version 1 or
    /// is rejected, by an author whose session and epoch are known. Returns none, and does nothing,
    /// for any other entry.
    fn step(
        &mut self,
        hints: &mut Hints,
        position: Position,
        entry: ReplayedEntry<'_>,
    ) -> Option<()> {
        let (number, bundle) = entry.only_bundle()?;
        let Signature { author, epoch } = entry.signature();
        let is_known = self.session_of_author(hints, entry) == Some(author.session)
            && epoch.is_none_or(|epoch| epoch <= self.facts.epoch);
        if position < self.next || !is_known {
            return None;
        }
        // No change of a former leader is accepted, and none of an absent bundle.
        if epoch.is_none_or(|epoch| epoch == self.facts.epoch)
            && let Some(slot) = self.rows.find(&mut hints.slots, number, bundle)
        {
            let context = Context {
                position,
                author,
                forced: epoch.is_some(),
                phase: if self.is_ending(bundle.namespace()) {
                    Phase::BeingDeleted
                } else {
                    Phase::Live
                },
            };
            let row = self
                .rows
                .row_mut(slot)
                .filter(|row| row.record.state() != State::Splitting)?;
            let mut indexed = self.indexes.get_mut().map(|indexes| (indexes, row.clone()));
            let verdict = entry.with_only_change(
                #[inline(always)]
                |change| {
                    change.next.as_ref()?;
                    Some(change_row(row, &change, context))
                },
            )?;
            match verdict {
                Ok(()) => {
                    if let Some((indexes, before)) = &mut indexed {
                        indexes.update(slot, Some(before), Some(row));
                    }
                    if !self.offers.is_empty() {
                        self.offers.remove(bundle);
                    }
                }
                Err(Fault::Version) => {}
                Err(_) if self.facts.rules_version >= OFFERS_SINCE => return None,
                Err(_) => {}
            }
        }
        self.next = position.next();
        Some(())
    }
}
