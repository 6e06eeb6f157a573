//! A directory that is written under a temporary name and renamed once it is complete.

use crate::Error;
use deedbook::storage::FsStorage;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A directory that is being written. It is removed again unless it gets its name.
pub(crate) struct NewFolder {
    target: PathBuf,
    part: PathBuf,
    is_named: bool,
}

impl NewFolder {
    /// Begins the directory `target`, which may exist if it is empty.
    pub(crate) fn create(target: &Path) -> Result<Self, Error> {
        crate::engine::require_directory(target)?;
        let is_free = match fs::read_dir(target) {
            Ok(mut entries) => entries.next().is_none(),
            Err(error) => error.kind() == ErrorKind::NotFound,
        };
        if !is_free {
            let path = target.to_owned();
            return Err(Error::FolderInUse { path });
        }
        let part = with_added_extension(target, "part");
        if part.exists() {
            return Err(Error::InTheWay { path: part });
        }
        FsStorage::create(&part)?;
        Ok(Self {
            target: target.to_owned(),
            part,
            is_named: false,
        })
    }

    /// The directory under its temporary name.
    pub(crate) fn storage(&self) -> Result<Arc<FsStorage>, Error> {
        Ok(Arc::new(FsStorage::existing(&self.part)?))
    }

    /// Renames the directory to its own name, durably. Its files must be synced.
    pub(crate) fn commit(mut self) -> Result<(), Error> {
        rename(&self.part, &self.target)?;
        self.is_named = true;
        sync_parent(&self.target)
    }
}

impl Drop for NewFolder {
    fn drop(&mut self) {
        if !self.is_named {
            // If this fails, the next run reports the directory.
            let _ = fs::remove_dir_all(&self.part);
        }
    }
}

/// Checks that a path is an empty directory, or does not exist.
pub(crate) fn check_unused(folder: &Path) -> Result<(), Error> {
    crate::engine::require_directory(folder)?;
    if fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_some()) {
        let path = folder.to_owned();
        return Err(Error::FolderInUse { path });
    }
    Ok(())
}

/// Checks before a long run that a new log can be written into a directory.
pub(crate) fn check_writable(folder: &Path) -> Result<(), Error> {
    check_unused(folder)?;
    let existing = folder.ancestors().find(|above| above.exists());
    let probe = tempfile::tempfile_in(existing.unwrap_or(Path::new(".")));
    probe.map(drop).map_err(Error::writing(folder))
}

/// The path of a directory with an extension added, also for `.`.
pub(crate) fn with_added_extension(folder: &Path, extension: &str) -> PathBuf {
    let named = std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned());
    let mut name = named.components().as_path().as_os_str().to_owned();
    name.push(".");
    name.push(extension);
    PathBuf::from(name)
}

pub(crate) fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    fs::rename(from, to).map_err(|source| Error::Rename {
        from: from.to_owned(),
        to: to.to_owned(),
        source,
    })
}

/// Makes the names in the parent of `folder` durable.
pub(crate) fn sync_parent(folder: &Path) -> Result<(), Error> {
    let parent = match folder.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let synced = File::open(parent).and_then(|parent| parent.sync_all());
    synced.map_err(Error::reading(parent))
}
