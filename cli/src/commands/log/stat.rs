//! `deedbook log stat`: the size of a log, and how much of it is still needed.

use super::replay::{Replay, replay_all};
use super::{Source, file_name, positions, torn};
use crate::commands::offers::{describe_record, is_probe};
use crate::printer::Printer;
use crate::text::{self, Grid, count};
use crate::{Error, Status};
use clap::Args;
use deedbook::ids::{LogId, Position};
use deedbook::log::file::inspect;
use deedbook::log::{EventLog, ReadError};
use deedbook::table::Table;
use serde::Serialize;
use std::fmt;
use std::sync::Arc;

/// Show segments, snapshots, sizes, the share of obsolete records, and the oldest bundle in flight
///
/// In place of DIR, you can give the postgres:// or etcd:// address of a cluster.
#[derive(Debug, Args)]
pub(crate) struct Stat {
    #[command(flatten)]
    source: Source,
}

#[derive(Debug, Serialize)]
struct Output {
    log: String,
    /// The first position that is retained.
    first: u64,
    /// The next position that will be written.
    end: u64,
    /// The horizon of the newest snapshot; 0 without one.
    horizon: u64,
    /// The lowest position at which ownership can still be rebuilt.
    told_from: u64,
    /// The files of the log, or `None` for a log on a server.
    #[serde(flatten)]
    files: Option<Files>,
    rows: usize,
    /// How many records a new broker reads after the snapshot.
    records_behind_snapshot: u64,
    rejected: u64,
    /// The obsolete percentage of the records that a new broker reads.
    dead_percent: f64,
    /// The log's protocol version.
    rules: u32,
    /// How many transfers and merges are being prepared.
    offers: usize,
    in_flight: usize,
    oldest_in_flight: Option<InFlight>,
}

#[derive(Debug, Serialize)]
struct Files {
    bytes: u64,
    segments: Vec<File>,
    snapshots: Vec<File>,
    spare_bytes: u64,
    torn_end: Option<String>,
}

#[derive(Debug, Serialize)]
struct File {
    file: String,
    /// The first position of a segment, or the horizon of a snapshot.
    position: u64,
    bytes: u64,
}

#[derive(Debug, Serialize)]
struct InFlight {
    bundle: String,
    record: String,
    since: u64,
    /// The number of log positions since the bundle's last change. The text output omits it,
    /// because a restore skips many positions.
    records_ago: u64,
}

impl Stat {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        if let Some(log) = self.source.directory.open_shared()? {
            printer.print(&Output::from_server(log)?)?;
            return Ok(Status::Good);
        }
        let stat = self.source.directory.stat()?;
        let read = replay_all(Arc::new(self.source.open_read_only()?), Some(stat.end))?;
        printer.print(&Output {
            first: stat.first().get(),
            end: stat.end.get(),
            horizon: stat.horizon().get(),
            told_from: stat.rebuilt_from().get().saturating_sub(1).max(1),
            files: Some(Files::new(&stat)),
            ..Output::new(stat.log, &read)
        })?;
        Ok(Status::Good)
    }
}

impl Output {
    /// Creates the output from a replay alone. The caller adds the horizon and the files.
    fn new(log: LogId, read: &Replay) -> Self {
        let offers = read.table.offers();
        Self {
            log: log.to_string(),
            first: read.from.get(),
            end: read.table.next().get(),
            horizon: 0,
            told_from: read.from.get(),
            files: None,
            rows: super::bundle_count(&read.table),
            records_behind_snapshot: read.tally.records,
            rejected: read.tally.conflicts(),
            dead_percent: dead_percent(read),
            rules: read.table.facts().rules_version,
            offers: offers.filter(|(_, offer)| !is_probe(offer)).count(),
            in_flight: read.table.in_flight().count(),
            oldest_in_flight: oldest_in_flight(&read.table),
        }
    }

    /// Reads a log on PostgreSQL or etcd, and creates the output for it.
    fn from_server(log: Arc<dyn EventLog>) -> Result<Self, Error> {
        let horizon = log.snapshot()?.map(|snapshot| snapshot.horizon());
        let id = log.id();
        let first = match log.tail(Position::ZERO) {
            Err(ReadError::Trimmed { horizon }) => horizon,
            tail => tail.map(|_| Position::ZERO.next())?,
        };
        let read = replay_all(log, None)?;
        Ok(Self {
            first: first.get(),
            horizon: horizon.unwrap_or_default().get(),
            ..Self::new(id, &read)
        })
    }
}

impl Files {
    fn new(stat: &inspect::Stat) -> Self {
        let segments = stat.segments.iter().map(|segment| File {
            file: file_name(&segment.path),
            position: segment.first.get(),
            bytes: segment.bytes,
        });
        let snapshots = stat.snapshots.iter().map(|snapshot| File {
            file: file_name(&snapshot.path),
            position: snapshot.horizon.get(),
            bytes: snapshot.bytes,
        });
        let (segments, snapshots): (Vec<_>, Vec<_>) = (segments.collect(), snapshots.collect());
        let files = segments.iter().chain(&snapshots);
        Self {
            bytes: files.map(|file| file.bytes).sum::<u64>() + stat.spare_bytes,
            segments,
            snapshots,
            spare_bytes: stat.spare_bytes,
            torn_end: stat.cut.as_ref().map(torn),
        }
    }
}

/// Returns the percentage of the snapshot's rows and the later records that are obsolete.
fn dead_percent(read: &Replay) -> f64 {
    let weight = read.snapshot_rows + read.tally.records;
    let dead = weight.saturating_sub(read.table.row_count() as u64);
    if weight == 0 {
        return 0.0;
    }
    (1000.0 * dead as f64 / weight as f64).round() / 10.0
}

fn oldest_in_flight(table: &Table) -> Option<InFlight> {
    let (bundle, row) = table.in_flight().min_by_key(|(_, row)| row.version)?;
    Some(InFlight {
        bundle: bundle.to_string(),
        record: describe_record(&row.record),
        since: row.version.get(),
        records_ago: table.next().get() - row.version.get() - 1,
    })
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(files) = &self.files {
            let table = Grid::new(files.segments.iter().chain(&files.snapshots))
                .text("file", |row| &row.file)
                .number("position", |row| row.position)
                .number("size", |row| text::bytes(row.bytes));
            writeln!(f, "{table}")?;
        }
        write!(f, "log {}: {}", self.log, positions(self.first, self.end))?;
        if let Some(files) = &self.files {
            write!(
                f,
                ", {} in {} and {}, {} of it spare",
                text::bytes(files.bytes),
                count(files.segments.len(), "segment"),
                count(files.snapshots.len(), "snapshot"),
                text::bytes(files.spare_bytes),
            )?;
        }
        writeln!(f)?;
        writeln!(
            f,
            "horizon {}; ownership is known from position {} on",
            self.horizon, self.told_from,
        )?;
        writeln!(
            f,
            "{}; a new broker reads {} after the snapshot, {} rejected; {:.1} % is obsolete",
            count(self.rows, "bundle"),
            count(self.records_behind_snapshot, "record"),
            self.rejected,
            self.dead_percent,
        )?;
        writeln!(
            f,
            "protocol version {}; {} being prepared",
            self.rules,
            count(self.offers, "change")
        )?;
        let torn = self
            .files
            .as_ref()
            .and_then(|files| files.torn_end.as_ref());
        if let Some(torn) = torn {
            let advice = "`deedbook log verify` tells which";
            writeln!(
                f,
                "torn write at the end, or a truncated file ({advice}): {torn}"
            )?;
        }
        match &self.oldest_in_flight {
            None => writeln!(f, "nothing is in flight"),
            Some(oldest) => writeln!(
                f,
                "{} in flight; the oldest is {}: {} since position {}",
                count(self.in_flight, "bundle"),
                oldest.bundle,
                oldest.record,
                oldest.since,
            ),
        }
    }
}
