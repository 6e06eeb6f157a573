//! Compaction of the log while this broker leads.

use crate::channel::observe::failures::{Failures, Source};
use crate::channel::observe::trace;
use crate::clock::Tick;
use crate::compactor::{self, Compactor, Counters, End, Goal, Policy, Report};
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

/// The shortest time between two trims of a quiet log. A policy may have intervals of zero, in order
/// to compact after every entry.
const PERIOD_MIN: Duration = Duration::from_secs(1);

/// Starts compactions by the policy, one at a time, while this broker leads.
#[derive(Debug)]
pub(crate) struct Compaction {
    log: Arc<dyn EventLog>,
    /// The log as a `FileLog`, if it is stored in files.
    file_log: Option<FileLog>,
    is_on_server: bool,
    policy: Policy,
    /// The compactor, whose thread starts with the first compaction, and again after a failure.
    compactor: Option<Compactor>,
    running: Option<Pending<Result<Report, compactor::Error>>>,
    /// The number of records that had been read when the last attempt began. `compacted_at` is that
    /// number for the last successful attempt.
    requested_at: u64,
    compacted_at: u64,
    /// The number of rows in the table when the last compaction attempt began. A successful attempt
    /// copies it to `compacted_rows`, which the policy uses in place of the snapshot's row count.
    /// The two counts differ if recent history is kept after the snapshot, and that history must
    /// not make the next compaction due any sooner.
    requested_rows: u64,
    compacted_rows: u64,
    /// The number of changes beyond the first in each entry, summed since the last compaction
    /// attempt began.
    extra_changes: u64,
    last_attempt: Option<Tick>,
    has_failed: bool,
}

/// The inputs of the compaction policy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogState {
    /// The epoch in which this broker leads, or `None` if it is not the leader.
    pub(crate) epoch: Option<Epoch>,
    /// How many records were read. Positions are no substitute: some engines skip many at a
    /// restart.
    pub(crate) records: u64,
    /// Rows in the table.
    pub(crate) rows: u64,
    /// The number of bytes that a file log should reserve for a snapshot of the table.
    pub(crate) snapshot_bytes: u64,
}

impl Compaction {
    pub(crate) fn new(
        log: Arc<dyn EventLog>,
        file_log: Option<FileLog>,
        mut policy: Policy,
    ) -> Self {
        let is_on_server = log.is_on_server();
        if !is_on_server {
            policy.changes_kept = 0;
        }
        Self {
            log,
            file_log,
            is_on_server,
            policy,
            compactor: None,
            running: None,
            requested_at: 0,
            compacted_at: 0,
            requested_rows: 0,
            compacted_rows: 0,
            extra_changes: 0,
            last_attempt: None,
            has_failed: false,
        }
    }

    /// Counts an entry that was read. Each of its changes costs a new reader as much as an entry.
    pub(crate) fn count_entry(&mut self, entry: &Entry) {
        self.extra_changes += entry.changes().len().saturating_sub(1) as u64;
    }

    /// Records the result of the last attempt, and starts another if one is due. Returns when the
    /// next periodic compaction is due, if one is scheduled.
    pub(crate) fn check(
        &mut self,
        now: Tick,
        state: LogState,
        failures: &Failures,
    ) -> Option<Tick> {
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
            return None;
        };
        let counters = Counters {
            entries: self.removable_changes(state),
            bytes: None,
            snapshot_rows: self.compacted_rows,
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
        // On a server, the interval also ends while the log is quiet. Otherwise the next entry would
        // set off its own compaction, and etcd would keep every load report until then.
        let period = self.policy.interval_max.max(self.policy.interval_min);
        let periodic_at = self
            .is_on_server
            .then(|| counters.last_attempt.after(period.max(PERIOD_MIN)));
        let is_due = is_retry_due
            || periodic_at.is_some_and(|at| at <= now)
            || self.policy.due(&counters, due_by).is_some();
        if self.running.is_none() && is_due {
            let goal = match self.policy.changes_kept {
                _ if state.records == self.compacted_at => Goal::Trim,
                0 => Goal::UpTo(End::CaughtUp),
                changes => Goal::Keep(changes),
            };
            self.requested_at = state.records;
            self.requested_rows = state.rows;
            self.extra_changes = 0;
            self.running = Some(self.request(epoch, goal));
        }
        periodic_at.filter(|_| self.running.is_none())
    }

    /// Estimates how many changes a compaction would remove.
    fn removable_changes(&self, state: LogState) -> u64 {
        let read = state.records.saturating_sub(self.compacted_at) + self.extra_changes;
        // Until this broker's first compaction, what it has read includes the history that stays.
        // After that, each new change displaces an old one.
        if self.compacted_at == 0 {
            read.saturating_sub(self.policy.changes_kept)
        } else {
            read
        }
    }

    fn record_result(&mut self, result: Result<Report, compactor::Error>, failures: &Failures) {
        let has_only_trimmed = result == Ok(Report::default());
        if !has_only_trimmed {
            trace::compacted(&result);
        }
        self.has_failed = result.is_err();
        match result {
            Ok(_) => {
                self.compacted_at = self.requested_at;
                self.compacted_rows = self.requested_rows;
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

    fn request(&mut self, epoch: Epoch, goal: Goal) -> Pending<Result<Report, compactor::Error>> {
        let start = || Compactor::start(Arc::clone(&self.log), compactor::Config::default());
        match self.compactor.take().map_or_else(start, Ok) {
            Ok(compactor) => self.compactor.insert(compactor).request_goal(epoch, goal),
            Err(error) => pending::ready(Err(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::BootClock;
    use crate::ids::LogId;
    use crate::log::MemoryLog;

    fn in_memory() -> Compaction {
        let log = Arc::new(MemoryLog::new(LogId::new(1), Arc::new(BootClock)));
        Compaction::new(log, None, Policy::with_history())
    }

    fn on_server(policy: Policy) -> Compaction {
        Compaction {
            is_on_server: true,
            policy,
            ..in_memory()
        }
    }

    /// The minutes in which an attempt begins, given how many records were read by each minute.
    fn attempts(mut compaction: Compaction, minutes: u64, records: fn(u64) -> u64) -> Vec<u64> {
        let failures = Failures::default();
        let begins = |minute: &u64| {
            let now = Tick::ZERO.after(Duration::from_secs(60 * minute));
            let state = LogState {
                epoch: Some(Epoch::new(1)),
                records: records(*minute),
                rows: 100,
                snapshot_bytes: 0,
            };
            compaction.check(now, state, &failures);
            let Some(running) = compaction.running.clone() else {
                return false;
            };
            running.wait().unwrap().unwrap();
            compaction.check(now, state, &failures);
            true
        };
        (0..=minutes).filter(begins).collect()
    }

    #[test]
    fn entry_after_a_quiet_period_starts_no_compaction_on_a_server() {
        let records = |minute| if minute < 150 { 5 } else { 6 };
        for policy in [Policy::default(), Policy::with_history()] {
            assert_eq!(attempts(on_server(policy), 200, records), [60, 120, 180]);
        }
        assert_eq!(attempts(in_memory(), 200, records), [60, 150]);
    }

    #[test]
    fn intervals_of_zero_do_not_trim_a_quiet_log_continuously() {
        let mut compaction = on_server(Policy {
            interval_min: Duration::ZERO,
            interval_max: Duration::ZERO,
            ..Policy::default()
        });
        let mut begins = |records| {
            let state = LogState {
                epoch: Some(Epoch::new(1)),
                records,
                rows: 0,
                snapshot_bytes: 0,
            };
            compaction.check(Tick::ZERO, state, &Failures::default());
            compaction.running.is_some()
        };
        assert!(!begins(0));
        assert!(begins(1));
    }

    #[test]
    fn history_does_not_make_compactions_more_frequent() {
        let without = attempts(in_memory(), 35, |minute| 1_000 * minute);
        assert_eq!(without, [10, 20, 30]);
        // This leader reads a full history when it starts.
        let with = attempts(on_server(Policy::with_history()), 35, |minute| {
            10_000 + 1_000 * minute
        });
        assert_eq!(with, without);
    }
}
