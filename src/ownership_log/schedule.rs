//! Decides when an ownership log compacts itself, without I/O.

use super::Error;
use crate::clock::Tick;
use crate::compactor::{Counters, Policy, Report};
use crate::ids::Position;
use crate::table::Table;
use std::time::Duration;

/// The inputs of the compaction policy, and the result of the last attempt.
#[derive(Debug)]
pub(super) struct Schedule {
    pub(super) is_enabled: bool,
    opened_at: Tick,
    /// The first position that the newest snapshot does not cover.
    horizon: Position,
    snapshot_rows: u64,
    last_attempt: Option<Tick>,
    has_new_entries: bool,
    error: Option<Error>,
}

impl Schedule {
    pub(super) const fn new(opened_at: Tick) -> Self {
        Self {
            is_enabled: false,
            opened_at,
            horizon: Position::ZERO,
            snapshot_rows: 0,
            last_attempt: None,
            has_new_entries: false,
            error: None,
        }
    }

    pub(super) const fn error(&self) -> Option<&Error> {
        self.error.as_ref()
    }

    /// Whether the policy asks for a compaction.
    pub(super) fn is_due(&self, table: &Table, now: Tick) -> bool {
        let mut policy = Policy::default();
        if self.last_attempt.is_none() {
            // Otherwise a program that runs for a few seconds at a time would never compact.
            policy.interval_min = Duration::ZERO;
        }
        let counters = Counters {
            entries: table.next().get().saturating_sub(self.horizon.get()),
            bytes: None,
            snapshot_rows: self.snapshot_rows,
            rows: table.row_count() as u64,
            last_attempt: self.last_attempt.unwrap_or(self.opened_at),
        };
        policy.due(&counters, now).is_some()
    }

    /// Returns whether a compaction may be attempted for a full disk: there are new entries, or the
    /// last attempt was long enough ago. This keeps a caller that retries in a loop from causing a
    /// snapshot each time.
    pub(super) fn may_free_space(&self, now: Tick) -> bool {
        let is_long_ago = |last| now.since(last) >= Policy::default().interval_min;
        self.has_new_entries || self.last_attempt.is_none_or(is_long_ago)
    }

    /// Records the horizon and row count of a table that was just loaded from the newest snapshot.
    pub(super) fn record_snapshot(&mut self, table: &Table) {
        self.horizon = table.next();
        self.snapshot_rows = table.row_count() as u64;
    }

    pub(super) const fn record_write(&mut self) {
        self.has_new_entries = true;
    }

    pub(super) fn record_attempt(&mut self, result: &Result<Report, Error>, now: Tick) {
        self.last_attempt = Some(now);
        self.has_new_entries = false;
        self.error = result.as_ref().err().cloned();
        if let Ok(report) = result {
            self.horizon = report.horizon_after;
            self.snapshot_rows = report.rows_after;
        }
    }
}
