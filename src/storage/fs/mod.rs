//! Files on a real file system. No other module of the library accesses it.

use super::{Access, Error, File, Lock, Storage};
use crate::sync::Mutex;
use lock::{FsLock, LOCK};
use std::fs;
use std::io::{self, ErrorKind};
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

#[cfg(target_os = "linux")]
mod direct;
mod lock;
#[cfg(unix)]
mod unix;
#[cfg(target_os = "linux")]
mod volume;
#[cfg(windows)]
mod windows;
#[cfg(target_os = "linux")]
pub(super) mod witness;

#[cfg(unix)]
use unix as os;
#[cfg(windows)]
use windows as os;

/// Reads a text file of `/proc` or `/sys`. The paths that such a file lists need not be UTF-8.
#[cfg(target_os = "linux")]
pub(crate) fn read_kernel_file(path: &Path) -> Option<String> {
    let bytes = fs::read(path).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// A directory of the file system.
///
/// # Examples
///
/// ```
/// use deedbook::storage::{FsStorage, Storage};
///
/// # let dir = tempfile::tempdir().unwrap();
/// # let dir = dir.path();
/// let storage = FsStorage::create(dir)?;
/// let file = storage.create("a")?;
/// file.write_at(0, b"deed")?;
/// file.sync()?; // the bytes
/// storage.sync()?; // the name
/// assert_eq!(storage.list()?, ["a"]);
/// # Ok::<(), deedbook::storage::Error>(())
/// ```
#[derive(Debug)]
pub struct FsStorage {
    dir: PathBuf,
    /// Guards the descriptor of the directory, which is open while this storage holds the lock.
    /// A failed sync stops a log, so a sync must not depend on a free descriptor.
    locked_directory: AssertUnwindSafe<Mutex<Weak<fs::File>>>,
}

impl FsStorage {
    /// Opens the directory `dir`, creating it and its parents durably if needed.
    ///
    /// # Errors
    ///
    /// [`Error`] if it cannot be created.
    pub fn create(dir: impl Into<PathBuf>) -> Result<Self, Error> {
        let storage = Self::new(dir.into());
        let parents = unsynced_parents(&storage.dir);
        storage.with_path(fs::create_dir_all(&storage.dir))?;
        for parent in parents {
            match sync_directory(parent) {
                // Without permission to open a directory, this process created nothing in it.
                Err(Error::Permission { .. }) => {}
                synced => synced?,
            }
        }
        Ok(storage)
    }

    /// Opens the existing directory `dir` without modifying it.
    ///
    /// # Errors
    ///
    /// [`Error::NotFound`] if it does not exist.
    pub fn existing(dir: impl Into<PathBuf>) -> Result<Self, Error> {
        let storage = Self::new(dir.into());
        storage.with_path(fs::read_dir(&storage.dir))?;
        Ok(storage)
    }

    fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            locked_directory: AssertUnwindSafe::default(),
        }
    }

    /// Whether a process holds the writer's lock. Changes nothing, and needs only read permission.
    ///
    /// # Errors
    ///
    /// [`Error`] if the lock file exists and cannot be opened.
    #[doc(hidden)]
    pub fn is_locked(&self) -> Result<bool, Error> {
        FsLock::is_held(&self.dir)
    }

    fn with_path<T>(&self, result: io::Result<T>) -> Result<T, Error> {
        result.map_err(|error| Error::of(&self.dir, &error))
    }
}

/// The directories that may hold a name that is not durable: the parents of all directories that do
/// not exist yet. If `dir` exists, its own parent: an earlier process may have created `dir` just
/// before a crash.
fn unsynced_parents(dir: &Path) -> Vec<&Path> {
    let mut parents: Vec<_> = dir
        .ancestors()
        .take_while(|dir| !dir.is_dir())
        .filter_map(Path::parent)
        .collect();
    if parents.is_empty() {
        parents.extend(dir.parent());
    }
    parents
}

/// A relative path with a single part has an empty parent.
fn or_current(dir: &Path) -> &Path {
    if dir.as_os_str().is_empty() {
        Path::new(".")
    } else {
        dir
    }
}

fn sync_directory(dir: &Path) -> Result<(), Error> {
    let dir = or_current(dir);
    let synced = os::open_directory(dir).and_then(|directory| directory.sync_all());
    synced.map_err(|error| Error::of(dir, &error))
}

impl Storage for FsStorage {
    fn path(&self) -> &Path {
        &self.dir
    }

    fn list(&self) -> Result<Vec<String>, Error> {
        let mut names = Vec::new();
        for entry in self.with_path(fs::read_dir(&self.dir))? {
            // The library uses no names that are not UTF-8.
            if let Ok(name) = self.with_path(entry)?.file_name().into_string()
                && name != LOCK
            {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn open(&self, name: &str, access: Access) -> Result<Arc<dyn File>, Error> {
        let path = self.dir.join(name);
        let file = fs::OpenOptions::new()
            .read(true)
            .write(access == Access::Write)
            .open(&path);
        FsFile::from_open_result(file, path)
    }

    fn create(&self, name: &str) -> Result<Arc<dyn File>, Error> {
        let path = self.dir.join(name);
        FsFile::from_open_result(fs::File::create_new(&path), path)
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), Error> {
        let from = self.dir.join(from);
        let to = self.dir.join(to);
        fs::rename(&from, to).map_err(|error| Error::of(&from, &error))
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        let path = self.dir.join(name);
        fs::remove_file(&path).map_err(|error| Error::of(&path, &error))
    }

    fn sync(&self) -> Result<(), Error> {
        let directory = self.locked_directory.lock().upgrade();
        match directory {
            Some(directory) => self.with_path(directory.sync_all()),
            None => sync_directory(&self.dir),
        }
    }

    fn lock(&self) -> Result<Box<dyn Lock>, Error> {
        let lock = FsLock::acquire(or_current(&self.dir))?;
        *self.locked_directory.lock() = Arc::downgrade(&lock.directory);
        Ok(Box::new(lock))
    }

    #[cfg(target_os = "linux")]
    fn free_bytes(&self) -> Option<u64> {
        use std::os::unix::fs::MetadataExt;
        // The answer is about the writer. Another process, such as an operator's command under
        // `sudo`, finds that user as the owner of the lock file.
        let is_writer = self.locked_directory.lock().strong_count() > 0;
        // Older clients of CephFS always report this, so the writer finds out by creating a file.
        if !is_writer && volume::lacks_inodes(&self.dir) {
            return Some(0);
        }
        let lock_file = (!is_writer).then(|| fs::metadata(self.dir.join(LOCK)));
        let user = match lock_file {
            Some(Ok(lock_file)) => lock_file.uid(),
            _ => nix::unistd::geteuid().as_raw(),
        };
        volume::free_bytes(&self.dir, user)
    }
}

#[derive(Debug)]
struct FsFile {
    file: fs::File,
    /// The path when the file was opened. A rename does not change it.
    path: PathBuf,
    /// Held during each sync, and keeps the first failure. The system reports a lost write only
    /// once, so a concurrent or later sync would report success.
    synced: Mutex<Result<(), Error>>,
}

impl FsFile {
    fn new(file: fs::File, path: PathBuf) -> Self {
        let synced = Mutex::new(Ok(()));
        Self { file, path, synced }
    }

    fn from_open_result(file: io::Result<fs::File>, path: PathBuf) -> Result<Arc<dyn File>, Error> {
        match file {
            Ok(file) => Ok(Arc::new(Self::new(file, path))),
            Err(error) => Err(Error::of(&path, &error)),
        }
    }

    fn with_path<T>(&self, result: io::Result<T>) -> Result<T, Error> {
        result.map_err(|error| Error::of(&self.path, &error))
    }
}

impl File for FsFile {
    fn size(&self) -> Result<u64, Error> {
        Ok(self.with_path(self.file.metadata())?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, Error> {
        let mut count = 0;
        while let Some(rest) = buffer.get_mut(count..).filter(|rest| !rest.is_empty()) {
            match os::read_at(&self.file, rest, offset + count as u64) {
                Ok(0) => break,
                Ok(read) => count += read,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(Error::of(&self.path, &error)),
            }
        }
        Ok(count)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), Error> {
        // Continues after a short write and after an interruption.
        self.with_path(os::write_all_at(&self.file, bytes, offset))
    }

    fn set_size(&self, bytes: u64) -> Result<(), Error> {
        self.with_path(self.file.set_len(bytes))
    }

    fn sync(&self) -> Result<(), Error> {
        let mut synced = self.synced.lock();
        if synced.is_ok() {
            *synced = self.with_path(self.file.sync_data());
        }
        synced.clone()
    }

    #[cfg(target_os = "linux")]
    fn direct_writer(&self, from: u64) -> Option<Box<dyn super::DirectWriter>> {
        Some(Box::new(direct::DirectFile::open(
            &self.file, &self.path, from,
        )?))
    }

    fn check_name(&self) -> Result<(), Error> {
        if self.with_path(os::link_count(&self.file))? > 0 {
            return Ok(());
        }
        let path = self.path.clone();
        Err(Error::NotFound { path })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_cause_and_path() {
        let dir = tempfile::tempdir().unwrap();
        let storage = FsStorage::create(dir.path()).unwrap();
        let path = dir.path().join("a");
        let missing = Error::NotFound { path: path.clone() };
        assert_eq!(storage.open("a", Access::Read).unwrap_err(), missing);
        assert_eq!(storage.remove("a").unwrap_err(), missing);
        storage.create("a").unwrap();
        assert_eq!(
            storage.create("a").unwrap_err(),
            Error::AlreadyExists { path }
        );
        let absent = FsStorage::existing(dir.path().join("b"));
        assert!(matches!(absent, Err(Error::NotFound { .. })));
    }

    #[test]
    fn create_makes_missing_parents() {
        let dir = tempfile::tempdir().unwrap();
        let storage = FsStorage::create(dir.path().join("a/b")).unwrap();
        assert_eq!(storage.list().unwrap(), Vec::<String>::new());
    }

    #[test]
    fn create_syncs_the_parent_of_each_new_directory() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, below) = (dir.path(), dir.path().join("a/b/c"));
        let a = dir.join("a");
        assert_eq!(unsynced_parents(&below), [&a.join("b"), &a, dir]);
        FsStorage::create(&below).unwrap();
        // The process that created it may have been killed before syncing it.
        assert_eq!(unsynced_parents(&below), [a.join("b")]);
        assert_eq!(unsynced_parents(Path::new("one-part")), [Path::new("")]);
    }

    #[cfg(unix)]
    #[test]
    fn sync_keeps_failing_after_one_failure() {
        let (_, pipe) = io::pipe().unwrap();
        let mut file = FsFile::new(std::os::fd::OwnedFd::from(pipe).into(), "a".into());
        let error = file.sync().unwrap_err();
        file.file = tempfile::tempfile().unwrap();
        assert_eq!(file.sync(), Err(error));
    }

    #[test]
    fn full_disk_is_reported_as_full() {
        let full = fs::OpenOptions::new().write(true).open("/dev/full");
        let Ok(file) = full else { return };
        let path = PathBuf::from("/dev/full");
        let file = FsFile::new(file, path);
        assert!(matches!(file.write_at(0, b"x"), Err(Error::Full { .. })));
    }
}
