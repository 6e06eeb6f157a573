//! Compaction of the log while this broker leads.

use crate::channel::observe::trace;
use crate::clock::Tick;
use crate::compactor::{self, Compactor, Counters, End, Policy, Report};
use crate::ids::Epoch;
use crate::log::EventLog;
use crate::pending::Pending;
use crate::state::Entry;
use std::sync::Arc;

/// Starts compactions by the policy, one at a time, while this broker leads.
#[derive(Debug)]
pub(crate) struct Compaction {
    log: Arc<dyn EventLog>,
    policy: Policy,
    /// Its thread starts with the first compaction.
    compactor: Option<Compactor>,
    running: Option<Pending<Result<Report, compactor::Error>>>,
    /// How many records had been read when the last attempt began, and the last successful one.
    requested_at: u64,
    compacted_at: u64,
    snapshot_rows: u64,
    /// The number of changes minus the number of entries read since the last attempt began.
    extra_changes: u64,
    last_attempt: Option<Tick>,
}

/// The inputs of the compaction policy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogState {
    /// The epoch in which this broker leads.
    pub(crate) epoch: Option<Epoch>,
    /// How many records were read. Positions are no substitute: some engines skip many at a
    /// restart.
    pub(crate) records: u64,
    /// Rows in the table.
    pub(crate) rows: u64,
}

impl Compaction {
    pub(crate) fn new(log: Arc<dyn EventLog>, policy: Policy) -> Self {
        Self {
            log,
            policy,
            compactor: None,
            running: None,
            requested_at: 0,
            compacted_at: 0,
            snapshot_rows: 0,
            extra_changes: 0,
            last_attempt: None,
        }
    }

    /// Counts an entry that was read. Each of its changes costs a new reader as much as an entry.
    pub(crate) fn count_entry(&mut self, entry: &Entry) {
        self.extra_changes += entry.changes().len().saturating_sub(1) as u64;
    }

    /// Records the result of the last attempt, and starts another if one is due.
    ///
    /// A failed attempt leaves nothing behind. Damage is not reported here: the reader of the log
    /// finds it too.
    pub(crate) fn check(&mut self, now: Tick, state: LogState) {
        if let Some(answer) = self.running.as_ref().and_then(Pending::get) {
            self.running = None;
            self.last_attempt = Some(now);
            let answer = answer.ok();
            if let Some(result) = &answer {
                trace::compacted(result);
            }
            if let Some(Ok(report)) = answer {
                self.compacted_at = self.requested_at;
                self.snapshot_rows = report.rows_after;
            }
        }
        let Some(epoch) = state.epoch else {
            // The policy restarts its timer when this broker leads again.
            self.last_attempt = None;
            return;
        };
        let counters = Counters {
            entries: state.records.saturating_sub(self.compacted_at) + self.extra_changes,
            bytes: None,
            snapshot_rows: self.snapshot_rows,
            rows: state.rows,
            last_attempt: *self.last_attempt.get_or_insert(now),
        };
        if self.running.is_none() && self.policy.due(&counters, now).is_some() {
            (self.requested_at, self.extra_changes) = (state.records, 0);
            self.request(epoch);
        }
    }

    fn request(&mut self, epoch: Epoch) {
        if self.compactor.is_none() {
            let log = Arc::clone(&self.log);
            // If no thread can be spawned, the log grows until a later check gets one.
            self.compactor = Compactor::start(log, compactor::Config::default()).ok();
        }
        let compactor = self.compactor.as_ref();
        self.running = compactor.map(|compactor| compactor.request(epoch, End::CaughtUp));
    }
}
