//! A log's directory, as commands write it.

use super::ownership::Ownership;
use super::{LOCK, remove_tree, staging, with_added_extension};
use crate::Error;
use deedbook::storage::{self, Access, File, FsStorage, Lock, Storage};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

/// A directory whose new files get the owner and mode of the log, whoever runs the command. They
/// get them when they are created, so that a crash leaves the log usable too.
#[derive(Debug)]
pub(crate) struct LogDirectory {
    storage: FsStorage,
    ownership: Ownership,
}

impl LogDirectory {
    /// Opens a directory, and creates it if needed.
    pub(crate) fn create(path: &Path) -> Result<Arc<Self>, Error> {
        FsStorage::create(path)?;
        Self::existing(path)
    }

    pub(crate) fn existing(path: &Path) -> Result<Arc<Self>, Error> {
        crate::engine::require_directory(path)?;
        Ok(Arc::new(Self {
            storage: FsStorage::existing(path)?,
            ownership: Ownership::of(path)?,
        }))
    }

    /// Fails if the path no longer leads to the locked directory. Call it before writing by path.
    pub(super) fn check_path(&self) -> Result<(), storage::Error> {
        self.storage.list().map(drop)
    }

    /// Creates another directory with the owner and mode of this one.
    pub(super) fn create_similar(&self, path: &Path) -> Result<Arc<Self>, Error> {
        let ownership = self.ownership.clone();
        let created = ownership.create_directory(path);
        created.map_err(Error::writing(path))?;
        // This makes its name durable.
        let storage = FsStorage::create(path)?;
        Ok(Arc::new(Self { storage, ownership }))
    }

    /// Like [`create_similar`](Self::create_similar), but sets the owner under a temporary name,
    /// and then renames the directory. A crash could otherwise leave it with the wrong owner, which
    /// the next run would keep.
    pub(super) fn create_similar_atomically(&self, path: &Path) -> Result<Arc<Self>, Error> {
        let ownership = self.ownership.clone();
        let unnamed = with_added_extension(path, staging::NAME);
        // An earlier crash can have left this directory behind, but only empty.
        let _ = fs::remove_dir(&unnamed);
        let created = ownership.create_directory(&unnamed);
        if let Err(error) = created.and_then(|()| fs::rename(&unnamed, path)) {
            let _ = fs::remove_dir(&unnamed);
            return Err(Error::writing(path)(error));
        }
        let storage = FsStorage::create(path)?;
        Ok(Arc::new(Self { storage, ownership }))
    }

    /// Preserves files in a new directory, and returns its path: `DIR.damaged-N`, or else
    /// `DIR/damaged-N`.
    pub(crate) fn preserve_damaged(&self, names: &[String]) -> Result<PathBuf, Error> {
        self.check_path()?;
        // The path may be a symbolic link or `.`.
        let dir = self.path().canonicalize();
        let dir = dir.map_err(Error::reading(self.path()))?;
        let link = |from: &Path, to: &Path| fs::hard_link(from, to);

        // Links fail across a mount point. That is wanted: outside the volume, the files might
        // disappear with a container.
        let beside = first_unused(|name| with_added_extension(&dir, name));
        if self.duplicate(names, &beside, link).is_ok() {
            return Ok(beside);
        }

        let inside = first_unused(|name| dir.join(name));
        self.duplicate(names, &inside, |from, to| {
            link(from, to).or_else(|_| self.copy_file(from, to))
        })?;
        Ok(inside)
    }

    /// Creates the directory `target`, and copies the named files into it with `duplicate_file`.
    /// Removes the directory again if a copy fails.
    fn duplicate(
        &self,
        names: &[String],
        target: &Path,
        duplicate_file: impl Fn(&Path, &Path) -> io::Result<()>,
    ) -> Result<(), Error> {
        let created = self.create_similar(target)?;
        for name in names {
            if let Err(error) = duplicate_file(&self.path().join(name), &target.join(name)) {
                remove_tree(target)?;
                return Err(Error::writing(target)(error));
            }
        }
        Ok(created.sync()?)
    }

    fn copy_file(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut copy = self.ownership.create_file(to)?;
        io::copy(&mut fs::File::open(from)?, &mut copy)?;
        copy.sync_all()
    }
}

fn first_unused(path_for: impl Fn(&str) -> PathBuf) -> PathBuf {
    let mut number = 1;
    loop {
        let path = path_for(&format!("damaged-{number}"));
        if !path.exists() {
            return path;
        }
        number += 1;
    }
}

impl Storage for LogDirectory {
    fn path(&self) -> &Path {
        self.storage.path()
    }

    fn list(&self) -> Result<Vec<String>, storage::Error> {
        self.storage.list()
    }

    fn open(&self, name: &str, access: Access) -> Result<Arc<dyn File>, storage::Error> {
        self.storage.open(name, access)
    }

    fn create(&self, name: &str) -> Result<Arc<dyn File>, storage::Error> {
        self.check_path()?;
        let path = self.path().join(name);
        let created = self.ownership.create_file(&path);
        created.map_err(|error| storage::Error::of(&path, &error))?;
        self.storage.open(name, Access::Write)
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), storage::Error> {
        self.storage.rename(from, to)
    }

    fn remove(&self, name: &str) -> Result<(), storage::Error> {
        self.storage.remove(name)
    }

    fn sync(&self) -> Result<(), storage::Error> {
        self.storage.sync()
    }

    fn lock(&self) -> Result<Box<dyn Lock>, storage::Error> {
        // The file usually exists. Locking reports any other failure.
        let path = self.path().join(LOCK);
        let _ = self.ownership.create_file(&path);
        #[cfg(unix)]
        let _ = self.ownership.adopt_empty_file(&path);
        self.storage.lock()
    }

    fn free_bytes(&self) -> Option<u64> {
        self.storage.free_bytes()
    }
}
