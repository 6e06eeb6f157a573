//! A subdirectory in which a log is written before its files move into place.

use super::{LogDirectory, log_files, remove_tree};
use crate::Error;
use deedbook::storage::Storage;
use std::fs;
use std::path::Path;
use std::sync::Arc;

/// The name of the subdirectory in which a new log is staged. Readers and writers of a log ignore
/// it.
pub(super) const NAME: &str = "deedbook-staging";

/// The name of the file that lists the staged files, one on each line. It is written before the
/// first of them is moved into the target.
const LIST: &str = "FILES";

/// A log that is being written. Dropping it before [`commit`](Self::commit) removes it.
pub(crate) struct Staging {
    target: Arc<LogDirectory>,
    staged: Arc<LogDirectory>,
    /// Whether a commit is moving files. If it fails, the subdirectory must then stay, because the
    /// next run needs its list of files.
    is_moving: bool,
}

impl Staging {
    /// Creates an empty staging directory, and discards what an interrupted run has staged. The
    /// caller must hold the target's lock.
    pub(crate) fn begin(target: Arc<LogDirectory>) -> Result<Self, Error> {
        target.check_path()?;
        let path = target.path().join(NAME);
        remove_tree(&path)?;
        Ok(Self {
            staged: target.create_similar(&path)?,
            target,
            is_moving: false,
        })
    }

    pub(crate) fn storage(&self) -> Arc<LogDirectory> {
        Arc::clone(&self.staged)
    }

    /// Moves the files, which must be synced, into the target. Returns their names.
    pub(crate) fn commit(mut self) -> Result<Vec<String>, Error> {
        // Snapshots move first, then segments, each newest first. After any step the target either
        // cannot be opened or has the new log's end. It never looks like an older log, which would
        // issue fencing tokens again.
        let mut names = log_files(self.staged.path())?;
        names.reverse();
        names.sort_by_key(|name| name.ends_with(".log"));

        let list = self.staged.create(LIST)?;
        list.write_at(0, names.join("\n").as_bytes())?;
        list.sync()?;
        drop(list);
        self.staged.sync()?;

        self.is_moving = true;
        for name in &names {
            self.target.check_path()?;
            let from = self.staged.path().join(name);
            let to = self.target.path().join(name);
            fs::rename(&from, &to).map_err(|source| Error::Rename { from, to, source })?;
            self.target.sync()?;
        }
        self.is_moving = false;
        Ok(names)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if !self.is_moving {
            // If this fails, the next run removes it.
            let _ = remove_tree(self.staged.path());
        }
    }
}

/// The files that an unfinished commit has moved into a directory, in the order of their moves.
pub(super) fn partly_moved(target: &Path) -> Vec<String> {
    let staged = target.join(NAME);
    let list = fs::read_to_string(staged.join(LIST)).unwrap_or_default();
    let is_staged = |name: &str| staged.join(name).exists();
    if !list.lines().any(is_staged) {
        // The log is complete, and a broker may have written to it since.
        return Vec::new();
    }
    let present = log_files(target).unwrap_or_default();
    let moved = list.lines().filter(|name| !is_staged(name));
    let moved = moved.map(str::to_owned);
    moved.filter(|name| present.contains(name)).collect()
}
