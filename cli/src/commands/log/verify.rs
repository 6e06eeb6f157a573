//! `deedbook log verify`: checks every byte of a log.

use super::replay::replay_all;
use super::{Directory, file_name, torn};
use crate::engine::is_unavailable;
use crate::printer::Printer;
use crate::progress::Tracker;
use crate::text::{Grid, count, one_line, or_dash};
use crate::{Error, Status};
use clap::Args;
use deedbook::ids::Position;
use deedbook::log::file::{FileLog, inspect};
use deedbook::log::{EventLog, ReadError};
use deedbook::storage::Storage;
use deedbook::{snapshot, table};
use serde::Serialize;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// Check every byte of every file and rebuild ownership; exit status 1 if anything is damaged
///
/// A crash can leave an incomplete record at the end, which is reported as a torn write. That is
/// not damage: the next writer removes it.
///
/// A file that ends in the middle of a record has been truncated, which is damage. Brokers,
/// `compact` and `backup` refuse such a log until you repair or restore it. Subcommands that only
/// read it stop at the cut.
///
/// In place of DIR, you can give the postgres:// or etcd:// address of a cluster.
#[derive(Debug, Args)]
pub(crate) struct Verify {
    #[command(flatten)]
    directory: Directory,
}

#[derive(Debug, Default, Serialize)]
struct Output {
    sound: bool,
    log: Option<String>,
    segments: Vec<Segment>,
    snapshots: Vec<Snapshot>,
    /// A torn write at the end, truncated when a broker opens the log. This is not damage.
    torn_end: Option<String>,
    /// The damage of the log as a whole.
    flaw: Option<String>,
    /// The checksum of ownership, or `None` if it cannot be rebuilt.
    digest: Option<String>,
    /// The last position of the log, or `None` if damage hides it.
    last_position: Option<u64>,
}

#[derive(Debug, Serialize)]
struct Segment {
    file: String,
    first: u64,
    end: u64,
    used_bytes: u64,
    flaw: Option<String>,
}

#[derive(Debug, Serialize)]
struct Snapshot {
    horizon: u64,
    epoch: Option<u64>,
    blocks: u64,
    flaw: Option<String>,
}

impl Verify {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        if let Some(log) = self.directory.open_shared()? {
            return verify_shared(log, printer);
        }
        let storage = self.directory.storage()?;
        let report = verify(&*storage, &self.directory.dir)?;
        let rebuilt = match end(&report) {
            Some(end) => rebuild(&self.directory.dir, end).map(Some),
            None => Ok(None),
        };
        let rebuilt = match rebuilt {
            Err(error) if matches!(error, Error::Interrupted) || is_unavailable(&error) => {
                return Err(error);
            }
            rebuilt => rebuilt,
        };
        let flaw = report.flaw.as_ref().map(ToString::to_string);
        let unreadable = rebuilt.as_ref().err().map(ToString::to_string);
        let output = Output {
            sound: report.is_sound() && rebuilt.is_ok(),
            log: report.log.map(|log| log.to_string()),
            segments: report.segments.iter().map(Segment::new).collect(),
            snapshots: report.snapshots.iter().map(Snapshot::new).collect(),
            torn_end: report.cut.as_ref().map(torn),
            flaw: flaw.or(unreadable),
            digest: rebuilt.ok().flatten(),
            last_position: end(&report).map(|end| end.previous().get()),
        };
        printer.verdict(&output, output.sound)
    }
}

/// Verifies a log on a server by replaying it from its newest snapshot, and prints the result.
fn verify_shared(log: Arc<dyn EventLog>, printer: &mut Printer<'_>) -> Result<Status, Error> {
    let id = log.id().to_string();
    let (flaw, table) = match replay_all(log, None) {
        Ok(read) => (None, Some(read.table)),
        Err(error) if is_unavailable(&error) => return Err(error),
        Err(Error::Table(flaw)) if is_damage(&flaw) => (Some(flaw.to_string()), None),
        Err(error) => return Err(error),
    };
    let output = Output {
        sound: flaw.is_none(),
        log: Some(id),
        flaw,
        digest: table.as_ref().map(|table| table.digest().to_string()),
        last_position: table.map(|table| table.next().previous().get()),
        ..Output::default()
    };
    printer.verdict(&output, output.sound)
}

/// Returns whether an error means that the log is damaged. A log that was replaced meanwhile, or
/// that a newer release wrote, is not damaged.
const fn is_damage(flaw: &table::Error) -> bool {
    use ReadError::{Closed, NewerFormat, WrongLog};
    !matches!(
        flaw,
        table::Error::NewerRules { .. }
            | table::Error::Log(Closed | NewerFormat { .. } | WrongLog { .. })
            | table::Error::Snapshot(snapshot::Error::NewerFormat { .. })
    )
}

/// Verifies a log in files by reading all its segments and snapshots, and returns the report. Shows
/// a progress bar meanwhile.
pub(super) fn verify(storage: &dyn Storage, path: &Path) -> Result<inspect::Report, Error> {
    let mut verification = inspect::Verification::begin(storage)?;
    let tracker = Tracker::bytes(verification.bytes());
    while verification.step()? {
        tracker.at(verification.bytes_done())?;
    }
    let report = verification.finish();
    if report.log.is_none() && report.segments.is_empty() && report.flaw.is_none() {
        let path = path.to_owned();
        return Err(Error::NoLog { path });
    }
    Ok(report)
}

/// Returns the end of the log, or `None` if damage hides it.
fn end(report: &inspect::Report) -> Option<Position> {
    let last = report.segments.last();
    let last = last.filter(|last| last.flaw.is_none());
    last.map(|last| last.end)
}

/// Rebuilds ownership and returns its checksum.
fn rebuild(path: &Path, end: Position) -> Result<String, Error> {
    let log = FileLog::open_read_only(path)?;
    let read = replay_all(Arc::new(log), Some(end))?;
    Ok(read.table.digest().to_string())
}

impl Segment {
    fn new(report: &inspect::SegmentReport) -> Self {
        Self {
            file: file_name(&report.path),
            first: report.first.get(),
            end: report.end.get(),
            used_bytes: report.used_bytes,
            flaw: report.flaw.as_ref().map(ToString::to_string),
        }
    }
}

impl Snapshot {
    fn new(report: &inspect::SnapshotReport) -> Self {
        Self {
            horizon: report.horizon.get(),
            epoch: report.epoch.map(|epoch| epoch.get()),
            blocks: report.block_count,
            flaw: report.flaw.as_ref().map(ToString::to_string),
        }
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fine = |flaw: &Option<String>| flaw.clone().unwrap_or_else(|| "no damage".to_owned());

        if self.segments.is_empty() && self.snapshots.is_empty() {
            return self.write_verdict(f, "the log on the server");
        }
        let segments = Grid::new(&self.segments)
            .text("segment", |row| &row.file)
            .number("first", |row| row.first)
            .number("end", |row| row.end)
            .number("bytes", |row| row.used_bytes)
            .text("", |row| fine(&row.flaw));
        writeln!(f, "{segments}")?;
        if !self.snapshots.is_empty() {
            let snapshots = Grid::new(&self.snapshots)
                .number("snapshot", |row| row.horizon)
                .number("epoch", |row| or_dash(row.epoch))
                .number("blocks", |row| row.blocks)
                .text("", |row| fine(&row.flaw));
            writeln!(f, "{snapshots}")?;
        }
        let files = count(self.segments.len() + self.snapshots.len(), "file");
        self.write_verdict(f, &files)
    }
}

impl Output {
    fn write_verdict(&self, f: &mut fmt::Formatter<'_>, what: &str) -> fmt::Result {
        if let Some(torn) = &self.torn_end {
            writeln!(
                f,
                "torn write at the end, truncated when a broker opens the log: {torn}"
            )?;
        }
        if let Some(flaw) = &self.flaw {
            writeln!(f, "damage: {}", one_line(flaw))?;
        }
        if let Some(digest) = &self.digest {
            writeln!(f, "ownership: {digest}")?;
        }
        if let Some(position) = self.last_position {
            writeln!(f, "last position: {position}")?;
        }
        let verdict = if self.sound { "no damage" } else { "DAMAGED" };
        writeln!(f, "{what} checked: {verdict}")
    }
}
