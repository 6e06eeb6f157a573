//! `deedbook log at`: ownership at a position of the log.

use super::replay::replay_all;
use super::{Source, before};
use crate::commands::offers::record_with_offer;
use crate::printer::Printer;
use crate::text::{Grid, count};
use crate::{Error, Status};
use clap::Args;
use deedbook::ids::Position;
use deedbook::state::Phase;
use serde::Serialize;
use std::fmt;
use std::sync::Arc;

/// Show ownership as it was after the record at a position
#[derive(Debug, Args)]
pub(crate) struct At {
    #[command(flatten)]
    source: Source,
    /// Position; `deedbook log dump` lists them
    position: Position,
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
        let stat = self.source.directory.stat()?;
        let position = self.position;
        let next = self.position.next();
        if next < stat.rebuilt_from() {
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
        let log = self.source.open_read_only()?.with_snapshots_up_to(next);
        let read = replay_all(Arc::new(log), Some(next))?;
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
            count(self.rows.len(), "bundle"),
            count(self.namespaces.len(), "namespace"),
            self.epoch,
            self.digest,
        )
    }
}
