//! Files on a real file system. No other module of the library accesses it.

use super::cause::remember_failed_sync;
use super::{Access, Error, File, Lock, Storage};
use crate::sync::Mutex;
use directory::{Directory, OpenMode};
use lock::{FsLock, LOCK};
use std::fs;
use std::io::{self, ErrorKind};
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

#[cfg(target_os = "linux")]
mod direct;
mod directory;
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
/// While this storage holds the [lock](Storage::lock), it uses only the directory that it has
/// locked. If its path no longer leads there, operations on names fail with [`Error::NotFound`]
/// until it does again. The process may change its working directory meanwhile.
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
    /// The absolute form of `dir`, resolved when the storage was created.
    absolute_dir: PathBuf,
    /// Guards the descriptor of the directory, which is open while this storage holds the lock.
    /// A failed sync stops a log, so a sync must not depend on a free descriptor.
    locked_directory: AssertUnwindSafe<Mutex<Weak<fs::File>>>,
}

impl FsStorage {
    /// Opens the directory `dir`, creating it and its parents durably if needed.
    ///
    /// # Errors
    ///
    /// [`Error`] if the directory cannot be created.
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
    /// [`Error::NotFound`] if the directory does not exist.
    pub fn existing(dir: impl Into<PathBuf>) -> Result<Self, Error> {
        let storage = Self::new(dir.into());
        storage.with_path(fs::read_dir(&storage.dir))?;
        Ok(storage)
    }

    fn new(dir: PathBuf) -> Self {
        Self {
            absolute_dir: absolute(&dir),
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
        FsLock::is_held(self.directory()?.path)
    }

    /// Resolves the directory for one operation. Fails if the path no longer leads to the locked
    /// directory. The writer could continue there, but its next start would not find what it has
    /// written.
    fn directory(&self) -> Result<Directory<'_>, Error> {
        let descriptor = self.locked_directory.lock().upgrade();
        let Some(locked) = &descriptor else {
            let path = &self.dir;
            return Ok(Directory { path, descriptor });
        };
        // A relative path still works if a parent has moved, or may not be searched.
        let mut path = self.dir.as_path();
        if !os::leads_to(path, locked).unwrap_or(false) {
            path = &self.absolute_dir;
            if !self.with_path(os::leads_to(path, locked))? {
                let path = self.dir.clone();
                return Err(Error::NotFound { path });
            }
        }
        Ok(Directory { path, descriptor })
    }

    fn open_file(&self, name: &str, mode: OpenMode) -> Result<Arc<dyn File>, Error> {
        FsFile::from_open_result(self.directory()?.open(name, mode), self.dir.join(name))
    }

    fn with_path<T>(&self, result: io::Result<T>) -> Result<T, Error> {
        result.map_err(|error| Error::of(&self.dir, &error))
    }
}

/// Returns the directories that must be synced to make the path `dir` durable: the parent of each
/// directory in the path that does not exist yet. If `dir` exists, returns its own parent, because
/// an earlier process may have created `dir` just before a crash.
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

/// Returns `dir`, or `.` if it is empty, as the parent of a relative path with a single component
/// is.
fn or_current(dir: &Path) -> &Path {
    if dir.as_os_str().is_empty() {
        Path::new(".")
    } else {
        dir
    }
}

fn absolute(dir: &Path) -> PathBuf {
    std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned())
}

fn sync_directory(dir: &Path) -> Result<(), Error> {
    let dir = or_current(dir);
    let directory = os::open_directory(dir).map_err(|error| Error::of(dir, &error))?;
    sync_open_directory(&directory, dir)
}

fn sync_open_directory(directory: &fs::File, path: &Path) -> Result<(), Error> {
    directory.sync_all().map_err(|cause| {
        // The parent of a relative path is often just ".".
        let error = Error::of(&absolute(path), &cause);
        remember_failed_sync(error.path(), &cause);
        error
    })
}

impl Storage for FsStorage {
    fn path(&self) -> &Path {
        &self.dir
    }

    fn list(&self) -> Result<Vec<String>, Error> {
        let mut names = Vec::new();
        for name in self.with_path(self.directory()?.list())? {
            // The library uses no names that are not UTF-8.
            if let Ok(name) = name.into_string()
                && name != LOCK
            {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn open(&self, name: &str, access: Access) -> Result<Arc<dyn File>, Error> {
        match access {
            Access::Read => self.open_file(name, OpenMode::Read),
            Access::Write => self.open_file(name, OpenMode::ReadWrite),
        }
    }

    fn create(&self, name: &str) -> Result<Arc<dyn File>, Error> {
        self.open_file(name, OpenMode::CreateNew)
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), Error> {
        let renamed = self.directory()?.rename(from, to);
        renamed.map_err(|error| Error::of(&self.dir.join(from), &error))
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        let removed = self.directory()?.remove(name);
        removed.map_err(|error| Error::of(&self.dir.join(name), &error))
    }

    fn sync(&self) -> Result<(), Error> {
        let directory = self.locked_directory.lock().upgrade();
        match directory {
            Some(directory) => sync_open_directory(&directory, &self.absolute_dir),
            None => sync_directory(&self.dir),
        }
    }

    fn lock(&self) -> Result<Box<dyn Lock>, Error> {
        let lock = FsLock::acquire(or_current(self.directory()?.path))?;
        *self.locked_directory.lock() = Arc::downgrade(&lock.directory);
        Ok(Box::new(lock))
    }

    #[cfg(target_os = "linux")]
    fn free_bytes(&self) -> Option<u64> {
        use std::os::unix::fs::MetadataExt;
        let directory = self.directory().ok()?;
        // The answer is about the writer. Another process, such as an operator's command under
        // `sudo`, finds that user as the owner of the lock file.
        let is_writer = directory.descriptor.is_some();
        // Older clients of CephFS always report this, so the writer finds out by creating a file.
        if !is_writer && volume::lacks_inodes(&self.dir) {
            return Some(0);
        }
        let lock_file = (!is_writer).then(|| fs::metadata(self.dir.join(LOCK)));
        let user = match lock_file {
            Some(Ok(lock_file)) => lock_file.uid(),
            _ => nix::unistd::geteuid().as_raw(),
        };
        volume::free_bytes(directory.path, user)
    }
}

#[derive(Debug)]
struct FsFile {
    file: fs::File,
    /// The path when the file was opened. A rename does not change it.
    path: PathBuf,
    /// Guards the error of the first failed sync. Held during each sync. The system reports a lost
    /// write only once, so a concurrent or later sync would report success.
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

    /// A pipe refuses a sync with the same error as a file system that cannot sync directories.
    #[cfg(unix)]
    #[test]
    fn directory_that_cannot_be_synced_is_named_with_its_whole_path() {
        let (_, pipe) = io::pipe().unwrap();
        let directory = std::os::fd::OwnedFd::from(pipe).into();
        let error = sync_open_directory(&directory, Path::new(".")).unwrap_err();
        let path = std::env::current_dir().unwrap();
        let expected = format!("{}: the directory cannot be synced: ", path.display());
        assert!(error.to_string().starts_with(&expected), "{error}");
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
