//! `deedbook log compact`: writes a snapshot and trims the records before it.

use super::{Source, torn};
use crate::directory::LogDirectory;
use crate::printer::Printer;
use crate::progress::Tracker;
use crate::text::{count, one_line};
use crate::{Error, Status};
use clap::Args;
use deedbook::clock::BootClock;
use deedbook::compactor::{Attempt, Config, End, Progress, Report};
use deedbook::ids::{BrokerId, Epoch};
use deedbook::log::EventLog;
use deedbook::log::file::{FileLog, FileLogBuilder};
use deedbook::registry::{LogRegistry, Registry};
use serde::Serialize;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The broker's name under which the command is the leader while it compacts.
const NAME: &str = "deedbook-log-compact";

/// The time to live of the session, which must outlast the compaction. No other process can open
/// the log meanwhile.
const SESSION: Duration = Duration::from_secs(24 * 3600);

/// Compact a log that no broker has open
///
/// This writes a snapshot, and removes the history before the previous one. Run it twice to shrink
/// a log to the size of its table. It also works on a log that has filled its volume.
#[derive(Debug, Args)]
pub(crate) struct Compact {
    #[command(flatten)]
    source: Source,
}

#[derive(Debug, Serialize)]
struct Output {
    horizon_before: u64,
    horizon_after: u64,
    entries_read: u64,
    rows_before: u64,
    rows_after: u64,
    dropped: u64,
    bytes_written: u64,
}

impl Compact {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        // Opening a missing log for writing would create it.
        drop(self.source.open_read_only()?);
        let directory = LogDirectory::existing(&self.source.directory.dir)?;
        let builder = self.source.configure(FileLogBuilder::on(directory));
        // With threads, the log would also prepare its next segment, which is not needed here.
        let log = builder.without_threads().open()?;
        if let Some(cut) = log.cut() {
            let _ = writeln!(
                printer.err,
                "truncated a torn write at the end: {}",
                torn(cut)
            );
        }
        for path in log.set_aside() {
            let _ = writeln!(
                printer.err,
                "moved a damaged snapshot to {}",
                one_line(&path.to_string_lossy())
            );
        }
        let report = lead_and_compact(log)?;
        printer.print(&Output {
            horizon_before: report.horizon_before.get(),
            horizon_after: report.horizon_after.get(),
            entries_read: report.entries_read,
            rows_before: report.rows_before,
            rows_after: report.rows_after,
            dropped: report.dropped(),
            bytes_written: report.bytes_written,
        })?;
        Ok(Status::Good)
    }
}

/// Registers a session, becomes leader, compacts, and leaves. Only a leader may compact.
fn lead_and_compact(log: FileLog) -> Result<Report, Error> {
    let log = Arc::new(log);
    let registry = LogRegistry::new(log.clone(), Arc::new(BootClock), SESSION);
    let name = BrokerId::new(NAME).map_err(|_| Error::NotLeading)?;
    let session = registry.register(&name)?;
    let Some(epoch) = registry.campaign(session)? else {
        return Err(Error::NotLeading);
    };
    let report = compact(log, epoch);
    registry.leave(session)?;
    report
}

/// Compacts the log. If it stops before the snapshot is published, the log is unchanged.
fn compact(log: Arc<FileLog>, epoch: Epoch) -> Result<Report, Error> {
    let horizon = log.snapshot()?.map_or(0, |newest| newest.horizon().get());
    let tracker = Tracker::records(log.end().get().saturating_sub(horizon));
    let mut attempt = Attempt::new(log, epoch, End::CaughtUp, Config::default());
    loop {
        match attempt.step(Duration::ZERO)? {
            Progress::Replaying | Progress::Writing => tracker.at(attempt.report().entries_read)?,
            Progress::Publishing | Progress::Trimming => {}
            Progress::Done(report) => return Ok(report),
        }
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "horizon {} -> {}: {} and {} in, {} out, {} dropped; {} written",
            self.horizon_before,
            self.horizon_after,
            count(self.rows_before, "row"),
            count(self.entries_read, "change"),
            count(self.rows_after, "row"),
            self.dropped,
            count(self.bytes_written, "byte"),
        )
    }
}
