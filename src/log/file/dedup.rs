//! The ids of the entries in the log, so that a repeated append is recognised.

use super::directory;
use super::reader::LogReader;
use crate::ids::{EntryId, LogId, Position, SessionToken};
use crate::log::{Payload, ReadError};
use crate::storage::Storage;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The ids and positions of retained entries.
///
/// Sessions count their entries upwards, and positions grow. So a new id nearly always belongs at
/// the end of its session's list, and a batch is one run in that list.
#[derive(Debug, Default)]
pub(super) struct DedupIndex {
    /// The entries of each session, as runs of consecutive counters, sorted by counter.
    sessions: BTreeMap<SessionToken, Vec<Run>>,
}

/// Entries with consecutive counters at consecutive positions.
#[derive(Debug)]
struct Run {
    /// The counter of the run's first entry.
    counter: u64,
    positions: Range<u64>,
}

impl Run {
    /// Returns the log position of the entry with this counter, extrapolating if the counter lies
    /// beyond the end of the run.
    fn position(&self, counter: u64) -> u64 {
        self.positions.start.saturating_add(counter - self.counter)
    }
}

impl DedupIndex {
    /// The position of an entry, if it is known.
    #[inline]
    pub(super) fn get(&self, id: EntryId) -> Option<Position> {
        let runs = self.sessions.get(&id.session)?;
        let run = runs.get(runs_up_to(runs, id.counter).checked_sub(1)?)?;
        let position = run.position(id.counter);
        (position < run.positions.end).then_some(Position::new(position))
    }

    /// Remembers an entry. If its id is known already, the first position stays.
    #[inline]
    pub(super) fn insert(&mut self, EntryId { session, counter }: EntryId, position: Position) {
        let runs = match self.sessions.get_mut(&session) {
            Some(runs) => runs,
            None => self.sessions.entry(session).or_default(),
        };
        let index = runs_up_to(runs, counter);
        let at = position.get();
        match index.checked_sub(1).and_then(|before| runs.get_mut(before)) {
            Some(run) if run.position(counter) < run.positions.end => {}
            Some(run) if run.position(counter) == at && run.positions.end == at => {
                run.positions.end += 1
            }
            _ => runs.insert(
                index,
                Run {
                    counter,
                    positions: at..at + 1,
                },
            ),
        }
    }

    /// Reads the ids of all retained entries below `end` from the files of a log.
    pub(super) fn read(
        &mut self,
        storage: &Arc<dyn Storage>,
        log: LogId,
        end: Position,
    ) -> Result<(), ReadError> {
        let segments = || directory::segments(&**storage);
        let first = segments()?.first().copied().unwrap_or(end);
        let mut reader = LogReader::new(Arc::clone(storage), log, first);
        while reader.next() < end {
            let payloads = reader.read(&segments)?;
            if payloads.is_empty() {
                break;
            }
            for (position, payload) in payloads {
                if let Payload::Entry(entry) = payload {
                    self.insert(entry.id(), position);
                }
            }
        }
        Ok(())
    }

    /// Forgets the entries outside these positions, which were trimmed or never written.
    pub(super) fn retain(&mut self, kept: Range<Position>) {
        self.sessions.retain(|_, runs| {
            runs.retain_mut(|Run { counter, positions }| {
                let start = positions.start.max(kept.start.get());
                *counter = counter.saturating_add(start - positions.start);
                *positions = start..positions.end.min(kept.end.get());
                start < positions.end
            });
            !runs.is_empty()
        });
    }
}

/// How many runs begin at or below a counter.
#[inline]
fn runs_up_to(runs: &[Run], counter: u64) -> usize {
    match runs.last() {
        Some(last) if last.counter > counter => runs.partition_point(|run| run.counter <= counter),
        _ => runs.len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn id((session, counter): (u64, u64)) -> EntryId {
        let session = SessionToken::new(session);
        EntryId { session, counter }
    }

    proptest! {
        /// Compares the index with a plain map, for batches in any order and cuts at both ends.
        #[test]
        fn dedup_index_matches_a_map(
            steps in vec((0..2_u64, 0..35_u64, 1..6_u64, 0..60_u64, 0..3_u64), 0..40)
        ) {
            let mut known = DedupIndex::default();
            let mut model = BTreeMap::new();
            let mut next = 100;
            for (session, first, count, retained, failed) in steps {
                for counter in first..first + count {
                    known.insert(id((session, counter)), Position::new(next));
                    model.entry((session, counter)).or_insert(Position::new(next));
                    next += 1;
                }
                next -= failed;
                let kept = Position::new(next - retained)..Position::new(next);
                model.retain(|_, position| kept.contains(position));
                known.retain(kept);
                for raw in (0..80).map(|both| (both / 40, both % 40)) {
                    prop_assert_eq!(known.get(id(raw)), model.get(&raw).copied());
                }
            }
        }
    }

    #[test]
    fn batch_takes_one_run_and_trim_frees_it() {
        let mut known = DedupIndex::default();
        for counter in 0..100 {
            known.insert(id((1, counter)), Position::new(1 + counter));
        }
        assert_eq!(known.sessions.values().flatten().count(), 1);
        known.retain(Position::new(101)..Position::new(102));
        assert!(known.sessions.is_empty());
    }
}
