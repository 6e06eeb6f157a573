//! `deedbook log copy`: copies ownership into a new log, between files, PostgreSQL and etcd.

use super::continuation::Continuation;
use super::replay::replay_each;
use super::torn;
use crate::commands::COPIER;
use crate::directory::write_new_log;
use crate::engine::{self, is_address};
use crate::printer::Printer;
use crate::text::{count, one_line, warn};
use crate::{Error, Status};
use clap::Args;
use deedbook::compactor;
use deedbook::ids::{Epoch, LogId, Position, SessionToken};
use deedbook::log::file::{FileLog, inspect, repair};
use deedbook::log::{AppendError, EventLog, Indeterminate, Member};
use deedbook::storage::FsStorage;
use deedbook::table::{Reader, ReaderEvent, Table};
use serde::Serialize;
use std::fmt;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Create a new log with the current ownership of another one, in files, PostgreSQL or etcd;
/// exit status 1 if ownership differs in the end
///
/// For a backup, the brokers may keep running. To move a cluster, stop them first: later changes
/// are not copied. Neither is history: the new log begins with a snapshot. Its fencing tokens are
/// above all that were issued before, also if the source is an old backup.
#[derive(Debug, Args)]
pub(crate) struct Copy {
    /// Directory with the log, or its postgres:// or etcd:// address
    source: PathBuf,
    /// Empty or new directory for the new log, or an address without a log
    destination: PathBuf,
    #[command(flatten)]
    continuation: Continuation,
}

#[derive(Debug, Serialize)]
struct Output {
    destination: String,
    log: String,
    /// The lowest position that the new log can issue next.
    goes_on_at: u64,
    /// The last position that was read from the source.
    last_position: u64,
    rows: usize,
    namespaces: usize,
    /// The checksum of ownership in the source, which the copy must match.
    source_digest: String,
    destination_digest: String,
}

impl Copy {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let (_, source, end) = read(&self.source, printer.err)?;
        let table = source.table();
        let next = self.continuation.first_position(end)?;
        if is_address(&self.destination) {
            create_shared(&self.destination, next, table)?;
        } else {
            create_files(&self.source, &self.destination, next, table)?;
        }
        let (log, copy, _) = read(&self.destination, printer.err)?;
        let output = Output {
            destination: self.destination.display().to_string(),
            log: log.id().to_string(),
            goes_on_at: next.get(),
            last_position: table.next().previous().get(),
            rows: super::bundle_count(table),
            namespaces: table.namespaces().count(),
            source_digest: table.digest().to_string(),
            destination_digest: copy.table().digest().to_string(),
        };
        printer.verdict(&output, output.source_digest == output.destination_digest)
    }
}

/// Reads a log to its end. Returns the log, a reader with its current table, and the position at
/// which it would continue. A log that was restored from a backup continues far beyond its last
/// record.
///
/// A torn write at the end is only a warning, because a crash or a running writer leaves one too.
pub(super) fn read(
    place: &Path,
    err: &mut dyn Write,
) -> Result<(Arc<dyn EventLog>, Reader, Position), Error> {
    let (log, end) = match engine::open(place)? {
        Some(log) => (log, None),
        None => {
            let stat = inspect::stat(&FsStorage::existing(place)?)?;
            if let Some(cut) = &stat.cut {
                let advice = "if this is a backup, it may be damaged: compare its last position \
                              with the one that `deedbook log backup` printed";
                let torn = torn(cut);
                warn(err, &format!("a torn write is left out: {torn}; {advice}"));
            }
            let log: Arc<dyn EventLog> = Arc::new(FileLog::open_read_only(place)?);
            (log, Some(stat.end))
        }
    };
    let mut continues_at = Position::ZERO;
    let read = replay_each(Arc::clone(&log), end, |event, _| {
        if let ReaderEvent::CaughtUp { next } = event {
            continues_at = *next;
        }
    })?;
    let continues_at = continues_at.max(read.table().next());
    Ok((log, read, continues_at))
}

/// Creates a log in files, with a new id.
pub(super) fn create_files(
    source: &Path,
    destination: &Path,
    next: Position,
    table: &Table,
) -> Result<(), Error> {
    write_new_log(source, destination, |storage| {
        let sink = repair::create_log(storage, LogId::random(), next, table.facts().epoch)?;
        Ok(table.save(sink, next)?)
    })
}

/// Creates a log on a server. The command is its leader until the first snapshot is published.
fn create_shared(destination: &Path, next: Position, table: &Table) -> Result<(), Error> {
    let log = engine::create(destination, next.previous())?;
    let write = |member| {
        let written = log.append_member(member).wait();
        let written = written.unwrap_or(Err(AppendError::Unknown(Indeterminate::NoAnswer)));
        written.map(|written| written.position)
    };
    let broker = COPIER.parse().map_err(Error::Name)?;
    let session = SessionToken::at(write(Member::Joined { broker })?);
    let epoch = Epoch::at(write(Member::Elected { session })?);
    table.save(log.put_snapshot(next, epoch)?, next)?;
    // Readers of earlier positions then get the snapshot.
    let trimmed = log.trim(next);
    trimmed.map_err(|source| compactor::Error::Trim {
        horizon: next,
        source,
    })?;
    write(Member::Left { session })?;
    Ok(())
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}: log {}, {} in {}, continues at position {}",
            one_line(&self.destination),
            self.log,
            count(self.rows, "bundle"),
            count(self.namespaces, "namespace"),
            self.goes_on_at,
        )?;
        writeln!(f, "last position of the source: {}", self.last_position)?;
        if self.source_digest == self.destination_digest {
            writeln!(f, "ownership is equal in both logs: {}", self.source_digest)
        } else {
            writeln!(
                f,
                "OWNERSHIP DIFFERS: {} in the old log, {} in the new one",
                self.source_digest, self.destination_digest
            )
        }
    }
}
