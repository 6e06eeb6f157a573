//! `deedbook log at`: ownership at a position of the log.

use super::replay::{Replay, replay_all};
use super::{Source, before};
use crate::commands::offers::record_with_offer;
use crate::printer::Printer;
use crate::text::{Grid, count};
use crate::{Error, Status};
use clap::Args;
use deedbook::ids::Position;
use deedbook::state::Phase;
use deedbook::table;
use serde::Serialize;
use std::fmt;
use std::sync::Arc;

/// List the owners of all bundles: the current ones, or those after the record at a position
///
/// This prints the table view, which is rebuilt from the log.
#[derive(Debug, Args)]
pub(crate) struct At {
    #[command(flatten)]
    source: Source,
    /// Position; `deedbook log dump` lists them [default: the last one]
    position: Option<Position>,
}

#[derive(Debug, Serialize)]
struct Output {
    position: u64,
    /// Where reading began: the horizon of a snapshot, or the first position.
    from: u64,
    digest: String,
    /// The highest epoch so far.
    epoch: u64,
    namespaces: Vec<Namespace>,
    rows: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Namespace {
    namespace: String,
    being_deleted: bool,
}

#[derive(Debug, Serialize)]
struct Row {
    bundle: String,
    state: String,
    /// The whole record, in words.
    record: String,
    version: u64,
    fence: u64,
}

impl At {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let read = match self.position {
            Some(position) => self.replay_through(position)?,
            None => {
                let end = self.source.directory.stat()?.end;
                replay_all(Arc::new(self.source.open_read_only()?), Some(end))?
            }
        };
        let position = self.position.unwrap_or(before(read.table.next()));
        let facts = read.table.facts();
        let namespaces = read.table.namespaces().map(|name| Namespace {
            namespace: name.to_string(),
            being_deleted: facts.namespaces.get(name) == Some(&Phase::BeingDeleted),
        });
        let rows = read.table.rows().map(|(bundle, row)| Row {
            bundle: bundle.to_string(),
            state: row.record.state().to_string(),
            record: record_with_offer(&read.table, bundle, row),
            version: row.version.get(),
            fence: row.fence.get(),
        });
        printer.print(&Output {
            position: position.get(),
            from: read.from.get(),
            digest: read.table.digest().to_string(),
            epoch: facts.epoch.get(),
            namespaces: namespaces.collect(),
            rows: rows.collect(),
        })?;
        Ok(Status::Good)
    }

    fn replay_through(&self, position: Position) -> Result<Replay, Error> {
        self.check_retained(position)?;
        let next = position.next();
        let log = self.source.open_read_only()?.with_snapshots_up_to(next);
        let read = replay_all(Arc::new(log), Some(next));
        if let Err(Error::Table(table::Error::SnapshotBehind { .. })) = read {
            // The newer snapshots are hidden, so a trim during the replay looks like lost data.
            self.check_retained(position)?;
        }
        read
    }

    fn check_retained(&self, position: Position) -> Result<(), Error> {
        let stat = self.source.directory.stat()?;
        if position.next() < stat.rebuilt_from() {
            return Err(Error::TrimmedAway {
                position,
                oldest: before(stat.rebuilt_from()),
            });
        }
        if position >= stat.end {
            return Err(Error::NotWritten {
                position,
                last: before(stat.end),
            });
        }
        Ok(())
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.rows.is_empty() {
            let table = Grid::new(&self.rows)
                .text("bundle", |row| &row.bundle)
                .text("record", |row| &row.record)
                .number("since", |row| row.version)
                .number("fence", |row| row.fence);
            writeln!(f, "{table}")?;
        }
        for namespace in self.namespaces.iter().filter(|n| n.being_deleted) {
            writeln!(f, "{} is being deleted", namespace.namespace)?;
        }
        writeln!(
            f,
            "at position {}: {} in {}, epoch {}, ownership {}",
            self.position,
            count(self.rows.len(), "row"),
            count(self.namespaces.len(), "namespace"),
            self.epoch,
            self.digest,
        )
    }
}
