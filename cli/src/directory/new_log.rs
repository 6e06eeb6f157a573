//! A new log in an empty or new directory.

use super::staging::partly_moved;
use super::{LOCK, LogDirectory, Staging, check_has_only, with_added_extension};
use crate::Error;
use crate::engine::is_address;
use deedbook::storage::{FsStorage, Storage};
use std::fs;
use std::path::Path;
use std::sync::Arc;

/// Lets `write` create a log, and moves it into `target` if that succeeds.
///
/// An existing directory keeps its owner and mode. A new one gets those of the `source` log.
pub(crate) fn write_new_log<T>(
    source: &Path,
    target: &Path,
    write: impl FnOnce(Arc<LogDirectory>) -> Result<T, Error>,
) -> Result<T, Error> {
    if target.is_file() {
        let path = target.to_owned();
        return Err(Error::FolderInUse { path });
    }
    // Taking the lock creates a file, which must not happen in a directory that is refused.
    check_has_only(target, &partly_moved(target))?;
    let is_new = !target.exists();
    let directory = if is_new {
        create_directory(source, target)?
    } else {
        LogDirectory::existing(target)?
    };

    let lock = directory.lock()?;
    let written = write_locked(directory, write);
    if written.is_err() && is_new {
        let _ = fs::remove_file(target.join(LOCK));
        drop(lock);
        let _ = fs::remove_dir(target);
    }
    written
}

fn create_directory(source: &Path, target: &Path) -> Result<Arc<LogDirectory>, Error> {
    // Releases up to 0.3.0 write here, and rename it to the target at the end.
    let part = with_added_extension(target, "part");
    if part.exists() {
        return Err(Error::InTheWay { path: part });
    }
    if is_address(source) {
        return LogDirectory::create(target);
    }
    if let Some(parent) = part.parent().filter(|parent| !parent.exists()) {
        FsStorage::create(parent)?;
    }
    LogDirectory::existing(source)?.create_similar_atomically(target)
}

fn write_locked<T>(
    directory: Arc<LogDirectory>,
    write: impl FnOnce(Arc<LogDirectory>) -> Result<T, Error>,
) -> Result<T, Error> {
    let leftovers = partly_moved(directory.path());
    check_has_only(directory.path(), &leftovers)?;
    for name in leftovers.iter().rev() {
        directory.remove(name)?;
        directory.sync()?;
    }
    let staging = Staging::begin(directory)?;
    let written = write(staging.storage())?;
    staging.commit()?;
    Ok(written)
}
