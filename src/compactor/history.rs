//! Finds where a compaction must stop in order to leave the newest changes in the log.

use crate::ids::Position;
use std::collections::VecDeque;

/// The shortest suffix of the log that contains at least `limit` changes.
///
/// Records without changes, such as membership records, are counted separately against the same
/// limit. So the suffix is bounded even in a log without changes.
#[derive(Debug)]
pub(super) struct History {
    limit: u64,
    /// The position of each record, and how many changes it has.
    records: VecDeque<(Position, u64)>,
    changes: u64,
    other_records: u64,
    start: Option<Position>,
}

impl History {
    pub(super) const fn new(limit: u64) -> Self {
        Self {
            limit,
            records: VecDeque::new(),
            changes: 0,
            other_records: 0,
            start: None,
        }
    }

    /// Returns the position at which the retained suffix begins, or `None` if it includes every
    /// record pushed so far.
    pub(super) const fn start(&self) -> Option<Position> {
        self.start
    }

    /// Adds the next record of the log.
    pub(super) fn push(&mut self, position: Position, changes: u64) {
        self.records.push_back((position, changes));
        self.changes += changes;
        self.other_records += u64::from(changes == 0);
        while let Some(&(oldest, changes)) = self.records.front() {
            let changes_left = self.changes - changes;
            let others_left = self.other_records - u64::from(changes == 0);
            if changes_left.max(others_left) < self.limit {
                break;
            }
            self.records.pop_front();
            self.changes = changes_left;
            self.other_records = others_left;
            self.start = Some(oldest.next());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the start of the retained suffix, for records with these numbers of changes at the
    /// positions 10, 20, 30 and so on.
    fn start(limit: u64, records: &[u64]) -> Option<u64> {
        let mut history = History::new(limit);
        for (index, changes) in (1..).zip(records) {
            history.push(Position::new(10 * index), *changes);
        }
        history.start().map(Position::get)
    }

    #[test]
    fn keeps_the_fewest_whole_entries_that_reach_the_limit() {
        assert_eq!(start(3, &[1, 1, 1]), None);
        assert_eq!(start(3, &[1, 1, 1, 1]), Some(11));
        assert_eq!(start(3, &[1, 1, 500, 2]), Some(21));
        assert_eq!(start(u64::MAX, &[1, 1_000]), None);
    }

    #[test]
    fn records_without_changes_have_their_own_limit() {
        assert_eq!(start(3, &[1, 0, 1, 0, 1]), None);
        assert_eq!(start(3, &[1, 0, 0, 0, 0]), Some(21));
    }
}
