//! One attempt to compact a log, in bounded steps.

use super::error::Error;
use crate::ids::{BundleId, Epoch, Position};
use crate::log::EventLog;
use crate::snapshot::{BLOCK_BYTES, Sealed, Writer};
use crate::table::{Feed, Replay, Table};
use std::sync::Arc;
use std::time::Duration;

/// How a compaction attempt divides its work into steps and snapshot blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// How many entries to read, or rows to write, in one step. A file log is read in whole frames,
    /// and a long one in steps of up to 250,000 changes. Default: 1,024.
    pub step_items: usize,
    /// The approximate size of a snapshot block, in bytes. Default: [`BLOCK_BYTES`].
    pub block_bytes: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            step_items: 1_024,
            block_bytes: BLOCK_BYTES,
        }
    }
}

/// How far a compaction reads the log. Later entries stay in the log after the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Stop at the end of the log, the first time that it is reached. If the log then [asks
    /// for](EventLog::prepare_snapshot) a later position for the snapshot, read on to that
    /// position.
    CaughtUp,
    /// Stop as soon as the next position to read is at or after the given position, or at the end
    /// of the log if that comes earlier.
    At(Position),
}

/// What a compaction attempt will do in its next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// Reading more of the log.
    Replaying,
    /// Writing more of the snapshot, which is not visible yet.
    Writing,
    /// Publishing the snapshot.
    Publishing,
    /// Trimming the entries that the snapshot covers.
    Trimming,
    /// The compaction has finished, with this report.
    Done(Report),
}

/// Statistics of a compaction: what it read, and the snapshot that it wrote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The horizon (the first position not covered) of the snapshot from which the compaction
    /// started, or zero if there was none.
    pub horizon_before: Position,
    /// The horizon (the first position not covered) of the newest snapshot after the compaction. If
    /// nothing had been appended, it equals `horizon_before`, and no snapshot was written.
    pub horizon_after: Position,
    /// The number of rows in the snapshot from which the compaction started.
    pub rows_before: u64,
    /// The number of entries that the compaction read after the previous snapshot.
    pub entries_read: u64,
    /// How many rows the newest snapshot has.
    pub rows_after: u64,
    /// The size of the snapshot that the compaction wrote, in bytes.
    pub bytes_written: u64,
}

impl Report {
    /// How many rows and entries a new reader no longer has to read.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        (self.rows_before + self.entries_read).saturating_sub(self.rows_after)
    }
}

/// An attempt to compact a log. Each [`step`](Self::step) does a bounded part of the work.
///
/// The attempt reads the newest snapshot and the following entries, up to an end position, by the
/// same rules as every reader. It writes a new snapshot, publishes it under its epoch, and trims
/// the log. Nothing is visible before publication, and dropping the attempt undoes everything.
/// After publication only trimming remains, which any later attempt completes. An error ends the
/// attempt.
#[derive(Debug)]
pub struct Attempt {
    log: Arc<dyn EventLog>,
    epoch: Epoch,
    end: End,
    config: Config,
    stage: Stage,
    report: Report,
}

#[derive(Debug)]
enum Stage {
    Replay(Box<LogReplay>),
    Write(Box<SnapshotWrite>),
    Publish(Sealed),
    Trim,
    Done,
    Failed(Error),
}

#[derive(Debug)]
struct LogReplay {
    feed: Feed,
    table: Table,
}

#[derive(Debug)]
struct SnapshotWrite {
    table: Table,
    writer: Writer,
    /// The bundle of the last row that was written, or `None` before the first row.
    last: Option<BundleId>,
}

impl Attempt {
    /// Creates a compaction attempt on behalf of the leader of `epoch`.
    #[must_use]
    pub fn new(log: Arc<dyn EventLog>, epoch: Epoch, end: End, config: Config) -> Self {
        let table = Table::default();
        let feed = Feed::new(Arc::clone(&log), table.next());
        Self {
            log,
            epoch,
            end,
            config,
            stage: Stage::Replay(Box::new(LogReplay { feed, table })),
            report: Report::default(),
        }
    }

    /// Leaves one CPU to the broker in the same process, so that its appends are not delayed.
    pub(super) fn in_background(mut self) -> Self {
        if let Stage::Replay(replay) = &mut self.stage {
            replay.feed.reserved_cpus = 1;
        }
        self
    }

    /// Does part of the work and returns the next step. If there is nothing to read yet, waits for
    /// the log with the timeout `wait`.
    ///
    /// Loading the first snapshot is a single step, and so is writing the metadata before the rows.
    ///
    /// # Errors
    ///
    /// [`Error`], which ends the attempt: every later call returns the same error.
    pub fn step(&mut self, wait: Duration) -> Result<Progress, Error> {
        // If the step panics, the attempt stays in this failed stage.
        let stage = std::mem::replace(&mut self.stage, Stage::Failed(Error::Panicked));
        self.stage = self.advance(stage, wait).unwrap_or_else(Stage::Failed);
        match &self.stage {
            Stage::Replay(_) => Ok(Progress::Replaying),
            Stage::Write(_) => Ok(Progress::Writing),
            Stage::Publish(_) => Ok(Progress::Publishing),
            Stage::Trim => Ok(Progress::Trimming),
            Stage::Done => Ok(Progress::Done(self.report)),
            Stage::Failed(error) => Err(error.clone()),
        }
    }

    /// Returns what the compaction has read and written so far.
    #[must_use]
    pub fn report(&self) -> Report {
        self.report
    }

    /// Runs the attempt to completion. Does not wait for a log that has nothing to read yet.
    ///
    /// # Errors
    ///
    /// As [`Attempt::step`].
    pub fn run(mut self) -> Result<Report, Error> {
        loop {
            if let Progress::Done(report) = self.step(Duration::ZERO)? {
                return Ok(report);
            }
        }
    }

    fn advance(&mut self, stage: Stage, wait: Duration) -> Result<Stage, Error> {
        match stage {
            Stage::Replay(replay) => self.replay(replay, wait),
            Stage::Write(writing) => self.write(writing),
            Stage::Publish(sealed) => self.publish(sealed),
            Stage::Trim => self.trim(),
            Stage::Done | Stage::Failed(_) => Ok(stage),
        }
    }

    fn replay(&mut self, mut replay: Box<LogReplay>, wait: Duration) -> Result<Stage, Error> {
        let LogReplay { feed, table } = replay.as_mut();
        let end = match self.end {
            End::CaughtUp => Position::new(u64::MAX),
            End::At(end) => end,
        };
        let read_before = self.report.entries_read;
        while self.report.entries_read - read_before < self.config.step_items.max(1) as u64 {
            if table.next() >= end {
                return self.begin_snapshot(replay.table);
            }
            match feed.replay(table, end, wait)? {
                Replay::Nothing => break,
                Replay::Read(entries) => self.report.entries_read += entries,
                Replay::Jumped => {
                    self.report = Report {
                        horizon_before: table.next(),
                        rows_before: to_u64(table.row_count()),
                        ..Report::default()
                    };
                    break;
                }
                Replay::CaughtUp => {
                    // Entries that are appended meanwhile may still go into the old segment.
                    if self.end == End::CaughtUp
                        && let Some(horizon) = self.log.prepare_snapshot()
                        && horizon > table.next()
                    {
                        self.end = End::At(horizon);
                        break;
                    }
                    return self.begin_snapshot(replay.table);
                }
            }
        }
        Ok(Stage::Replay(replay))
    }

    /// Begins the snapshot, if there is anything new to put into it. Otherwise continues with
    /// trimming, which an earlier attempt may have left unfinished.
    fn begin_snapshot(&mut self, table: Table) -> Result<Stage, Error> {
        let horizon = table.next();
        self.report.rows_after = to_u64(table.row_count());
        self.report.horizon_after = self.report.horizon_before;
        if horizon <= self.report.horizon_before.max(Table::default().next()) {
            return Ok(Stage::Trim);
        }
        let sink = self.log.put_snapshot(horizon, self.epoch)?;
        let writer = table.begin_snapshot(sink, horizon, self.config.block_bytes)?;
        self.report.horizon_after = horizon;
        Ok(Stage::Write(Box::new(SnapshotWrite {
            table,
            writer,
            last: None,
        })))
    }

    fn write(&mut self, mut writing: Box<SnapshotWrite>) -> Result<Stage, Error> {
        let SnapshotWrite {
            table,
            writer,
            last,
        } = writing.as_mut();
        let mut written = None;
        let rows = table.stored().rows_after(last.as_ref());
        for (bundle, row) in rows.take(self.config.step_items.max(1)) {
            writer.write_row(bundle, row)?;
            written = Some(bundle.clone());
        }
        if written.is_some() {
            *last = written;
            return Ok(Stage::Write(writing));
        }
        let sealed = writing.table.seal_snapshot(writing.writer)?;
        Ok(Stage::Publish(sealed))
    }

    fn publish(&mut self, sealed: Sealed) -> Result<Stage, Error> {
        self.report.bytes_written = sealed.byte_count();
        sealed.commit()?;
        Ok(Stage::Trim)
    }

    /// Trims the entries that the snapshot covers. This runs only after publishing, so that a
    /// reader that misses trimmed entries finds the snapshot.
    fn trim(&self) -> Result<Stage, Error> {
        let horizon = self.report.horizon_after;
        let trimmed = self.log.trim(horizon);
        trimmed.map_err(|source| Error::Trim { horizon, source })?;
        Ok(Stage::Done)
    }
}

fn to_u64(items: usize) -> u64 {
    u64::try_from(items).unwrap_or(u64::MAX)
}
