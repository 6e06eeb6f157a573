//! `deedbook log digest`: a checksum of ownership.

use super::replay::replay_all;
use super::{Source, positions};
use crate::printer::Printer;
use crate::text::count;
use crate::{Error, Status};
use clap::Args;
use serde::Serialize;
use std::fmt;

/// Rebuild ownership and print its checksum, which is equal for equal ownership
///
/// In place of DIR, you can give the postgres:// or etcd:// address of a cluster.
#[derive(Debug, Args)]
pub(crate) struct Digest {
    #[command(flatten)]
    source: Source,
}

#[derive(Debug, Serialize)]
struct Output {
    digest: String,
    log: String,
    /// Where reading began: the horizon of the newest snapshot, or the first position.
    from: u64,
    /// The next position that will be written.
    next: u64,
    rows: usize,
    namespaces: usize,
    accepted: u64,
    rejected: u64,
}

impl Digest {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let (log, end) = self.source.open()?;
        let id = log.id();
        let read = replay_all(log, end)?;
        printer.print(&Output {
            digest: read.table.digest().to_string(),
            log: id.to_string(),
            from: read.from.get(),
            next: read.table.next().get(),
            rows: read.table.row_count(),
            namespaces: read.table.namespaces().count(),
            accepted: read.tally.accepted,
            rejected: read.tally.conflicts(),
        })?;
        Ok(Status::Good)
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.digest)?;
        writeln!(
            f,
            "log {}: {} in {}; read {}: {} accepted, {} rejected",
            self.log,
            count(self.rows, "row"),
            count(self.namespaces, "namespace"),
            positions(self.from, self.next),
            count(self.accepted, "change"),
            self.rejected,
        )
    }
}
