//! `deedbook log backup` and `restore`: copies a log, and makes a new log from a copy.

use super::continuation::Continuation;
use super::{Directory, copy, positions};
use crate::directory::write_new_log;
use crate::engine::require_directory;
use crate::printer::Printer;
use crate::progress::Tracker;
use crate::text::{self, count, one_line};
use crate::{Error, Status};
use clap::Args;
use deedbook::ids::Position;
use deedbook::log::file::{Copied, Copying, Identity, inspect};
use deedbook::storage::FsStorage;
use serde::Serialize;
use std::fmt;
use std::path::{Path, PathBuf};

/// Copy a log, even while a broker writes to it
///
/// Never start a broker on the copy, because it would issue fencing tokens again. Make a new log
/// from it with `deedbook log restore`.
#[derive(Debug, Args)]
pub(crate) struct Backup {
    #[command(flatten)]
    directory: Directory,
    /// Directory for the copy, empty or new
    target: PathBuf,
}

/// Create a new log from a backup, with a new id so that it is never mistaken for the original
///
/// DIR is the backup. The new log has its ownership, without its history. Owners get new fencing
/// tokens when brokers start on it, or an `OwnershipLog` opens it. These are higher than any that the
/// original issued, even after the backup was made.
///
/// To restore to PostgreSQL or etcd, use `deedbook log copy BACKUP ADDRESS`.
///
/// Follow the steps under "Backup, restore and repair" in the manual.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    directory: Directory,
    /// Directory for the new log, empty or new
    target: PathBuf,
    #[command(flatten)]
    continuation: Continuation,
}

#[derive(Debug, Serialize)]
struct Output {
    target: String,
    log: String,
    first: u64,
    end: u64,
    horizon: u64,
    files: usize,
    bytes: u64,
    /// The last position in the backup. Comparing against it is the only way to notice later that
    /// the backup has lost its newest segment.
    last_position: u64,
}

impl Backup {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let source = self.directory.storage()?;
        let copied = write_new_log(&self.directory.dir, &self.target, |target| {
            let mut copying = Copying::begin(source, target, Identity::Same)?;
            let tracker = Tracker::bytes(copying.bytes());
            loop {
                tracker.at(copying.bytes_done())?;
                if let Some(copied) = copying.step()? {
                    return Ok(copied);
                }
            }
        })?;
        printer.print(&Output::new(&self.target, &copied, copied.end))?;
        Ok(Status::Good)
    }
}

impl Restore {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let backup = &self.directory.dir;
        require_directory(backup)?;
        let (_, reader, end) = copy::read(backup, printer.err)?;
        let next = self.continuation.first_position(end)?;
        copy::create_files(backup, &self.target, next, reader.table())?;

        let stat = inspect::stat(&FsStorage::existing(&self.target)?)?;
        let segments = stat.segments.iter().map(|file| file.bytes);
        let sizes = segments.chain(stat.snapshots.iter().map(|file| file.bytes));
        let restored = Copied {
            log: stat.log,
            first: next,
            end: next,
            horizon: next,
            files: sizes.clone().count(),
            bytes: sizes.sum(),
        };
        printer.print(&Output::new(&self.target, &restored, end))?;
        Ok(Status::Good)
    }
}

impl Output {
    fn new(target: &Path, copied: &Copied, backup_end: Position) -> Self {
        Self {
            target: target.display().to_string(),
            log: copied.log.to_string(),
            first: copied.first.get(),
            end: copied.end.get(),
            horizon: copied.horizon.get(),
            files: copied.files,
            bytes: copied.bytes,
            last_position: backup_end.previous().get(),
        }
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}: log {}, {}, horizon {}; {} in {}",
            one_line(&self.target),
            self.log,
            positions(self.first, self.end),
            self.horizon,
            text::bytes(self.bytes),
            count(self.files, "file"),
        )?;
        writeln!(f, "last position of the backup: {}", self.last_position)
    }
}
