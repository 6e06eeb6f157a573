//! `deedbook log backup` and `restore`: copies a log, and makes a new log from a copy.

use super::{Folder, positions};
use crate::folder::NewFolder;
use crate::printer::Printer;
use crate::progress::Tracker;
use crate::text::{self, count, one_line};
use crate::{Error, Status};
use clap::Args;
use deedbook::log::file::{Copied, Copying, Identity};
use serde::Serialize;
use std::fmt;
use std::path::{Path, PathBuf};

/// Copy a log, even while a broker writes to it
#[derive(Debug, Args)]
pub(crate) struct Backup {
    #[command(flatten)]
    folder: Folder,
    /// Directory for the copy, empty or new
    target: PathBuf,
}

/// Create a new log from a backup, with a new id so that it is never mistaken for the original
///
/// To restore to PostgreSQL or etcd, use `deedbook log copy BACKUP ADDRESS`.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    folder: Folder,
    /// Directory for the new log, empty or new
    target: PathBuf,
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
}

impl Backup {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        copy(&self.folder, &self.target, Identity::Same, printer)
    }
}

impl Restore {
    pub(super) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        copy(&self.folder, &self.target, Identity::New, printer)
    }
}

fn copy(
    folder: &Folder,
    target: &Path,
    identity: Identity,
    printer: &mut Printer<'_>,
) -> Result<Status, Error> {
    let source = folder.storage()?;
    let new = NewFolder::create(target)?;
    let mut copying = Copying::begin(source, new.storage()?, identity)?;
    let tracker = Tracker::bytes(copying.bytes());
    let copied = loop {
        tracker.at(copying.bytes_done())?;
        if let Some(copied) = copying.step()? {
            break copied;
        }
    };
    drop(copying);
    new.commit()?;
    printer.print(&Output::new(target, &copied))?;
    Ok(Status::Good)
}

impl Output {
    fn new(target: &Path, copied: &Copied) -> Self {
        Self {
            target: target.display().to_string(),
            log: copied.log.to_string(),
            first: copied.first.get(),
            end: copied.end.get(),
            horizon: copied.horizon.get(),
            files: copied.files,
            bytes: copied.bytes,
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
        )
    }
}
