//! How far a broker has read the log, and when a reader tries again.

use crate::clock::Tick;
use crate::ids::Position;
use crate::sync::atomic::{AtomicU64, Ordering};
use crate::table::Error;
use std::sync::OnceLock;
use std::time::Duration;

/// How often a reader of the log checks for shutdown, or retries a failed read.
pub(crate) const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How far a broker has read the log, which may be ahead of its table, and the error that stopped
/// it.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    next: AtomicU64,
    records: AtomicU64,
    /// The time at which the reader last reached the end of the log, in nanoseconds of the log's
    /// clock, or 0 if it never has.
    at_end: AtomicU64,
    /// The error that stopped the reader. A reader never resumes, so there is at most one.
    error: OnceLock<Error>,
}

impl Progress {
    /// The next position to read.
    pub(crate) fn next(&self) -> Position {
        Position::new(self.next.load(Ordering::Acquire))
    }

    /// How many records were read, including those of the first replay. On a server, each change of
    /// that replay counts as a record.
    pub(crate) fn records(&self) -> u64 {
        self.records.load(Ordering::Acquire)
    }

    /// When the reader last reached the end of the log.
    pub(crate) fn at_end(&self) -> Option<Tick> {
        let nanos = self.at_end.load(Ordering::Acquire);
        (nanos > 0).then(|| Tick::from_nanos(nanos))
    }

    /// The error that stopped the reader.
    pub(crate) fn error(&self) -> Option<Error> {
        self.error.get().cloned()
    }

    pub(crate) fn record_next(&self, next: Position) {
        self.next.fetch_max(next.get(), Ordering::AcqRel);
    }

    pub(crate) fn add_records(&self, count: u64) {
        self.records.fetch_add(count, Ordering::AcqRel);
    }

    pub(crate) fn record_end(&self, at: Option<Tick>) {
        let nanos = at.map_or(0, Tick::nanos);
        self.at_end.fetch_max(nanos, Ordering::AcqRel);
    }

    pub(crate) fn fail(&self, error: Error) {
        let _ = self.error.set(error);
    }
}
