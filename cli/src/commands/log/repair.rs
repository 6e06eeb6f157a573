//! `deedbook log repair`: saves what can be read of a damaged log.

use super::Directory;
use super::continuation::above_lost_records;
use super::verify::verify;
use crate::directory::{LogDirectory, Staging, log_files};
use crate::printer::Printer;
use crate::progress::Tracker;
use crate::text::{count, one_line};
use crate::{Error, Status};
use clap::Args;
use deedbook::ids::Position;
use deedbook::log::file::{OpenError, inspect, repair};
use deedbook::log::{Payload, ReadError};
use deedbook::snapshot::Snapshot;
use deedbook::storage::Storage;
use deedbook::table::Table;
use serde::Serialize;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

/// Show what can be recovered from a damaged log; with --apply, replace the log and keep the
/// original
#[derive(Debug, Args)]
pub(crate) struct Repair {
    #[command(flatten)]
    directory: Directory,
    /// Replace the damaged log with everything that can be recovered
    #[arg(long)]
    apply: bool,
}

#[derive(Debug, Serialize)]
struct Output {
    /// Whether there is nothing to repair.
    sound: bool,
    /// The damage, file by file.
    flaws: Vec<String>,
    saved: Option<Saved>,
    applied: bool,
    /// Where the damaged log is now.
    original: Option<String>,
}

#[derive(Debug, Serialize)]
struct Saved {
    /// The horizon of the snapshot that is used; 0 without one.
    snapshot: u64,
    /// How many records after the snapshot can be read.
    records: u64,
    /// The first lost position, or `None` if nothing is lost.
    lost_from: Option<u64>,
    /// The damage after which nothing can be read.
    damage: Option<String>,
    /// The position at which the repaired log continues.
    goes_on_at: u64,
    rows: usize,
    digest: String,
}

/// The table that was recovered from a damaged log, before it is written as a new log.
struct Salvaged {
    table: Table,
    salvage: repair::Salvage,
    saved: Saved,
}

impl Repair {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let storage = LogDirectory::existing(&self.directory.dir)?;
        let _lock = self.apply.then(|| storage.lock()).transpose()?;
        let report = verify(&*storage, &self.directory.dir)?;
        let mut output = Output {
            sound: report.is_sound(),
            flaws: list_damage(&report),
            saved: None,
            applied: false,
            original: None,
        };

        if output.sound {
            printer.print(&output)?;
            return Ok(Status::Good);
        }
        let last = report.segments.last();
        let end = last.map_or(Position::ZERO, |last| last.end);
        let salvage = match repair::salvage(storage.clone()) {
            Err(OpenError::Read(gap @ ReadError::Gap { .. })) => {
                return Err(Error::BeyondRepair { gap });
            }
            salvage => salvage?,
        };
        let mut salvaged = read_all(salvage, end)?;
        let saved = &mut salvaged.saved;
        let is_end_intact = last.is_some_and(|last| last.flaw.is_none());
        if !is_end_intact || saved.goes_on_at != end.get() {
            // The files that remain cannot show how many positions the lost ones had.
            let reached = end.max(salvaged.table.next());
            let beyond = above_lost_records(storage.path(), reached)?;
            saved.goes_on_at = saved.goes_on_at.max(beyond.get());
        }
        if self.apply {
            output.original = Some(replace(&storage, &salvaged)?.display().to_string());
            output.applied = true;
        }
        output.saved = Some(salvaged.saved);
        printer.verdict(&output, output.applied)
    }
}

/// Replaces the damaged log by the new one, and returns the new path of the damaged one.
///
/// The old files leave last, so the directory is never empty, which would make a broker start a log
/// at position 1. After a crash, another repair recovers the same ownership: from the old files, or
/// from the new snapshot.
fn replace(directory: &Arc<LogDirectory>, salvaged: &Salvaged) -> Result<PathBuf, Error> {
    let staging = Staging::begin(Arc::clone(directory))?;
    let next = Position::new(salvaged.saved.goes_on_at);
    let epoch = salvaged.table.facts().epoch;
    let sink = repair::create_log(staging.storage(), salvaged.salvage.log(), next, epoch)?;
    salvaged.table.save(sink, next)?;

    let old_files = log_files(directory.path())?;
    let original = directory.preserve_damaged(&old_files)?;
    let new_files = staging.commit()?;
    for name in old_files.iter().filter(|name| !new_files.contains(name)) {
        directory.remove(name)?;
    }
    directory.sync()?;
    Ok(original)
}

/// Describes each piece of damage in one line.
fn list_damage(report: &inspect::Report) -> Vec<String> {
    let segments = report.segments.iter().flat_map(|file| &file.flaw);
    let snapshots = report.snapshots.iter().flat_map(|file| &file.flaw);
    let mut flaws = Vec::from_iter(segments.map(ToString::to_string));
    flaws.extend(snapshots.map(ToString::to_string));
    flaws.extend(report.flaw.iter().map(ToString::to_string));
    flaws.dedup();
    flaws
}

/// Builds a table from the newest intact snapshot and the records after it, up to the first damage.
fn read_all(mut salvage: repair::Salvage, end: Position) -> Result<Salvaged, Error> {
    let mut table = Table::default();
    if let Some(source) = salvage.snapshot()? {
        table = Table::load(Snapshot::open(source)?)?;
    }
    let snapshot = table.next();
    let tracker = Tracker::records(end.get());
    let mut records = 0;
    let damage = loop {
        match salvage.read() {
            Ok(None) => break None,
            Ok(Some((position, payload))) => {
                tracker.at(position.get())?;
                records += 1;
                match payload {
                    Payload::Entry(entry) => _ = table.apply(position, &entry)?,
                    Payload::Member(_) => table.skip(position),
                }
            }
            Err(damage) => break Some(damage.to_string()),
        }
    };
    let beyond = salvage.beyond()?;
    let lost_from = (table.next() < beyond).then(|| table.next().get());
    let saved = Saved {
        snapshot: if snapshot > Position::ZERO.next() {
            snapshot.get()
        } else {
            0
        },
        records,
        lost_from,
        damage,
        goes_on_at: beyond.get(),
        rows: table.row_count(),
        digest: table.digest().to_string(),
    };
    Ok(Salvaged {
        table,
        salvage,
        saved,
    })
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.sound {
            return writeln!(f, "nothing to repair: the log has no damage");
        }
        self.flaws
            .iter()
            .try_for_each(|flaw| writeln!(f, "damage: {}", one_line(flaw)))?;
        if let Some(saved) = &self.saved {
            let base = match saved.snapshot {
                0 => "from the beginning".to_owned(),
                horizon => format!("from the snapshot of horizon {horizon}"),
            };
            writeln!(
                f,
                "recoverable: {} with {} {base}; ownership {}",
                count(saved.rows, "row"),
                count(saved.records, "record"),
                saved.digest,
            )?;
            match saved.lost_from {
                Some(first) => writeln!(f, "LOST: every record from position {first} on")?,
                None => writeln!(f, "lost: only history")?,
            }
            writeln!(
                f,
                "the repaired log continues at position {}",
                saved.goes_on_at
            )?;
        }
        match &self.original {
            Some(original) => {
                writeln!(f, "done; the damaged log is kept as {}", one_line(original))
            }
            None => writeln!(
                f,
                "nothing was changed; run with --apply to repair the log and keep the original"
            ),
        }
    }
}
