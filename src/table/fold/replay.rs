//! A faster fold for readers of many entries that do not need the effect of each one.

use super::Table;
use crate::ids::{Position, SessionToken};
use crate::log::{Payload, Replayed, ReplayedEntry};
use crate::state::{
    Context, OFFERS_SINCE, Rejection, Signature, State, resolve_change, resolve_changes,
};
use crate::table::Error;
use crate::table::rows::SlotHints;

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
            Replayed::Entries(entries) => {
                self.rows.prefetch(&mut hints.slots, entries);
                let mut changes = Vec::new();
                let positions = (position.get()..).map(Position::new);
                for (position, entry) in positions.zip(entries.iter()) {
                    let present = (entries.segment, self.session_changes);
                    if hints.sessions_of != present {
                        hints.sessions_of = present;
                        hints.sessions.clear();
                    }
                    if self.step(hints, position, entry).is_none() {
                        changes.clear();
                        changes.extend(entry.changes());
                        self.rows.prefetch_changes(&changes);
                        self.fold(position, entry.signature(), None, |table, rows| {
                            resolve_changes(table, position, entry.signature(), &changes, rows)
                        })?;
                    }
                }
                Ok(())
            }
            Replayed::Payload(Payload::Entry(entry)) => self.absorb(position, entry),
            Replayed::Payload(Payload::Member(_)) => {
                self.skip(position);
                Ok(())
            }
        }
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

    /// A fast path for most entries: a single change that sets one row by version 1 of the rules or
    /// is rejected, by an author whose session and epoch are known. Returns none, and does nothing,
    /// for any other entry.
    fn step(
        &mut self,
        hints: &mut Hints,
        position: Position,
        entry: ReplayedEntry<'_>,
    ) -> Option<()> {
        let (number, change) = entry.only_change()?;
        let Signature { author, epoch } = entry.signature();
        let is_known = self.session_of_author(hints, entry) == Some(author.session)
            && epoch.is_none_or(|epoch| epoch <= self.facts.epoch);
        if position < self.next || !is_known {
            return None;
        }
        // No change of a former leader is accepted, and none of an absent bundle.
        if epoch.is_none_or(|epoch| epoch == self.facts.epoch)
            && let Some((slot, kept)) = self.rows.find(&mut hints.slots, number, change.bundle)
        {
            if kept.record.state() == State::Splitting {
                return None;
            }
            let context = Context {
                position,
                author,
                forced: epoch.is_some(),
                phase: self.rows.phase_of_row(change.bundle)?,
            };
            match resolve_change(Some(kept), &change, context) {
                Ok(after) => {
                    self.replace(slot, after?);
                    if !self.offers.is_empty() {
                        self.offers.remove(change.bundle);
                    }
                }
                Err(Rejection::StaleVersion { .. }) => {}
                Err(_) if self.facts.rules_version >= OFFERS_SINCE => return None,
                Err(_) => {}
            }
        }
        self.next = position.next();
        Some(())
    }
}
