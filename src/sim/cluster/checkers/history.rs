//! The simulator's own reader of the whole log, with which every broker's table is compared.

use super::{Fences, FirstValid, Leaders, OneFold, Violation, check_whole};
use crate::ids::Position;
use crate::log::{MemberLog, Members, Payload, Tail, TailItem};
use crate::state::{Row, State};
use crate::table::{Applied, Table};

/// The simulator's own reader of the whole log. It keeps the reference table and member list, and
/// checks each entry against the invariants.
#[derive(Debug)]
pub(in crate::sim) struct History {
    tail: Box<dyn Tail>,
    pub(in crate::sim) table: Table,
    pub(in crate::sim) members: Members,
    pub(in crate::sim) fold: OneFold,
    pub(in crate::sim) first_valid: FirstValid,
    pub(in crate::sim) fences: Fences,
    leaders: Leaders,
    /// How many bundles have an owner, or are being assigned.
    pub(in crate::sim) assigned: usize,
}

/// A record that [`History`] has read, with the result of applying it to the table. `applied` is
/// `None` for a membership record.
#[derive(Debug)]
pub(in crate::sim) struct HistoryItem {
    pub(in crate::sim) position: Position,
    pub(in crate::sim) payload: Payload,
    pub(in crate::sim) applied: Option<Applied>,
}

impl History {
    /// Begins a history at the log's first entry.
    pub(in crate::sim) fn new(log: &dyn MemberLog) -> Result<Self, Violation> {
        Ok(Self {
            tail: log.tail(Position::ZERO)?,
            table: Table::default(),
            members: Members::default(),
            fold: OneFold::default(),
            first_valid: FirstValid::default(),
            fences: Fences::default(),
            leaders: Leaders::default(),
            assigned: 0,
        })
    }

    /// Resumes reading at the same position, after another process has opened the log.
    pub(in crate::sim) fn reopen_log(&mut self, log: &dyn MemberLog) -> Result<(), Violation> {
        self.tail = log.tail(self.table.next())?;
        Ok(())
    }

    /// Resets the reference table to an older one, after the log has lost its newest entries. The
    /// fencing tokens of the lost entries are remembered, so that reusing one is a violation.
    pub(in crate::sim) fn continue_from(&mut self, table: Table) {
        self.assigned = table
            .rows()
            .filter(|(_, row)| is_assigned(Some(row)))
            .count();
        self.first_valid = FirstValid::default();
        self.fold.record(&table);
        self.table = table;
    }

    /// Applies, checks and returns the records that were appended since the last call.
    pub(in crate::sim) fn read(&mut self) -> Result<Vec<HistoryItem>, Violation> {
        let mut all = Vec::new();
        while let Some(item) = self.tail.poll()? {
            if let TailItem::Payload { position, payload } = item {
                all.push(self.apply(position, payload)?);
            }
        }
        Ok(all)
    }

    fn apply(&mut self, position: Position, payload: Payload) -> Result<HistoryItem, Violation> {
        let applied = match &payload {
            Payload::Entry(entry) => self.table.apply(position, entry)?,
            Payload::Member(member) => {
                self.table.skip(position);
                self.members.apply(position, member);
                None
            }
        };
        self.fold.record(&self.table);
        if let Some(applied) = &applied {
            self.first_valid.check_entry(&payload, applied)?;
            self.leaders.check_entry(&payload, applied)?;
            self.fences.check_entry(applied)?;
            check_whole(&self.table, applied)?;
            for change in applied.outcome.iter().flatten() {
                self.assigned += usize::from(is_assigned(change.after.as_ref()));
                self.assigned -= usize::from(is_assigned(change.before.as_ref()));
            }
        }
        Ok(HistoryItem {
            position,
            payload,
            applied,
        })
    }
}

fn is_assigned(row: Option<&Row>) -> bool {
    !matches!(
        Row::state_of(row),
        State::Init | State::Free | State::Deleted
    )
}
