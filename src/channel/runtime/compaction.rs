//! Compaction of the log while this broker leads.

use crate::channel::observe::failures::{Failures, Source};
use crate::channel::observe::trace;
use crate::clock::Tick;
use crate::compactor::{self, Compactor, Counters, End, Policy, Report};
use crate::ids::Epoch;
use crate::log::EventLog;
use crate::log::file::FileLog;
use crate::pending::{self, Pending};
use crate::state::Entry;
use std::sync::Arc;
use std::time::Duration;

/// How soon a failed compaction is repeated. The policy alone might wait for an hour, and the
/// problem would be listed long after its cause was fixed.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Starts compactions by the policy, one at a time, while this broker leads.
#[derive(Debug)]
pub(crate) struct Compaction {
    log: Arc<dyn EventLog>,
    /// The same log, if it is in files.
    file_log: Option<FileLog>,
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
    has_failed: bool,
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
    /// The space that a snapshot of the table may need.
    pub(crate) snapshot_bytes: u64,
}

impl Compaction {
    pub(crate) fn new(log: Arc<dyn EventLog>, file_log: Option<FileLog>, policy: Policy) -> Self {
        Self {
            log,
            file_log,
            policy,
            compactor: None,
            running: None,
            requested_at: 0,
            compacted_at: 0,
            snapshot_rows: 0,
            extra_changes: 0,
            last_attempt: None,
            has_failed: false,
        }
    }

    /// Counts an entry that was read. Each of its changes costs a new reader as much as an entry.
    pub(crate) fn count_entry(&mut self, entry: &Entry) {
        self.extra_changes += entry.changes().len().saturating_sub(1) as u64;
    }

    /// Records the result of the last attempt, and starts another if one is due.
    pub(crate) fn check(&mut self, now: Tick, state: LogState, failures: &Failures) {
        if let Some(answer) = self.running.as_ref().and_then(Pending::get) {
            self.running = None;
            self.last_attempt = Some(now);
            self.record_result(answer.unwrap_or(Err(compactor::Error::Stopped)), failures);
        }
        let Some(epoch) = state.epoch else {
            // The policy restarts its timer when this broker leads again.
            self.last_attempt = None;
            if std::mem::take(&mut self.has_failed) {
                failures.set(Source::Compaction, None);
            }
            return;
        };
        let counters = Counters {
            entries: state.records.saturating_sub(self.compacted_at) + self.extra_changes,
            bytes: None,
            snapshot_rows: self.snapshot_rows,
            rows: state.rows,
            last_attempt: *self.last_attempt.get_or_insert(now),
        };
        let retry_interval = RETRY_INTERVAL.max(self.policy.interval_min);
        let is_retry_due = self.has_failed && now.since(counters.last_attempt) >= retry_interval;
        let mut due_by = now;
        if let Some(log) = &self.file_log {
            log.reserve_for_snapshot(state.snapshot_bytes);
            // A full log gets no more entries, so only time would make a compaction due. Skip that
            // wait, unless the user has chosen a longer one to keep the history.
            if log.needs_compaction() && !self.has_failed {
                due_by = now.after(Policy::default().interval_max);
            }
        }
        let is_due = is_retry_due || self.policy.due(&counters, due_by).is_some();
        if self.running.is_none() && is_due {
            self.requested_at = state.records;
            self.extra_changes = 0;
            self.running = Some(self.request(epoch));
        }
    }

    fn record_result(&mut self, result: Result<Report, compactor::Error>, failures: &Failures) {
        trace::compacted(&result);
        self.has_failed = result.is_err();
        match result {
            Ok(report) => {
                self.compacted_at = self.requested_at;
                self.snapshot_rows = report.rows_after;
                failures.set(Source::Compaction, None);
            }
            Err(error) => {
                // A compactor that has panicked refuses all further requests.
                self.compactor = None;
                let problem = format!("compaction failed, so the log keeps growing: {error}");
                failures.set(Source::Compaction, Some(problem));
            }
        }
    }

    fn request(&mut self, epoch: Epoch) -> Pending<Result<Report, compactor::Error>> {
        let start = || Compactor::start(Arc::clone(&self.log), compactor::Config::default());
        match self.compactor.take().map_or_else(start, Ok) {
            Ok(compactor) => self
                .compactor
                .insert(compactor)
                .request(epoch, End::CaughtUp),
            Err(error) => pending::ready(Err(error)),
        }
    }
}
