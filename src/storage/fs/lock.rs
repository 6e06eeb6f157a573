//! The lock that admits one writer to a directory.
//!
//! A writer locks the file `LOCK`, which every release respects. Start scripts delete such files as
//! stale, and the next writer would lock a new one. So it also locks the directory itself, where
//! the file system allows that. NFS and Windows do not.
//!
//! A writer's lock on the directory is a shared one. That tells it from the exclusive lock of
//! `flock DIR program`, or of a program that locks its own data directory, which is no obstacle.

use super::os;
use crate::clock::{BootClock, Clock};
use crate::storage::{Error, Lock};
use std::fs::{self, TryLockError};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The file that a writer locks. It stays in the directory, empty.
pub(super) const LOCK: &str = "LOCK";

/// How long a writer waits for readers that probe the lock.
const PROBE_WAIT_MAX: Duration = Duration::from_secs(1);

/// Dropping it releases the lock, and so does the end of the process.
#[derive(Debug)]
pub(super) struct FsLock {
    file: fs::File,
    pub(super) directory: Arc<fs::File>,
}

impl FsLock {
    pub(super) fn acquire(dir: &Path) -> Result<Self, Error> {
        let directory = os::open_directory(dir).map_err(|error| Error::of(dir, &error))?;
        Self::acquire_with(dir, directory)
    }

    fn acquire_with(dir: &Path, directory: fs::File) -> Result<Self, Error> {
        let path = dir.join(LOCK);
        let file = fs::OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(|error| Error::of(&path, &error))?;
        let directory = Arc::new(directory);
        let lock = Self { file, directory };
        let locked =
            lock_exclusively(&lock.file, &path).and_then(|()| lock_directory(&lock.directory));
        match locked {
            Ok(()) => Ok(lock),
            Err(TryLockError::WouldBlock) => Err(Error::Locked {
                path: dir.to_owned(),
            }),
            Err(TryLockError::Error(error)) => Err(Error::of(&path, &error)),
        }
    }

    /// Whether a writer holds the lock file of this directory.
    pub(super) fn is_held(dir: &Path) -> Result<bool, Error> {
        probe(&dir.join(LOCK))
    }
}

impl Lock for FsLock {}

impl Drop for FsLock {
    fn drop(&mut self) {
        // Closing is not enough: a child that is being spawned shares the files until it executes.
        let _ = self.directory.unlock();
        let _ = self.file.unlock();
    }
}

fn lock_exclusively(file: &fs::File, path: &Path) -> Result<(), TryLockError> {
    let started = BootClock.now();
    let mut locked = file.try_lock();
    // A reader that probes holds a shared lock for a moment. That is not a writer.
    while matches!(locked, Err(TryLockError::WouldBlock))
        && BootClock.now().since(started) < PROBE_WAIT_MAX
        && probe(path) == Ok(false)
    {
        std::thread::yield_now();
        locked = file.try_lock();
    }
    locked
}

/// Takes a shared lock on the directory if that is possible, and fails if there is another one.
/// The lock file keeps two writers from doing this at the same time.
fn lock_directory(directory: &fs::File) -> Result<(), TryLockError> {
    match directory.try_lock() {
        Ok(()) => {
            let _ = directory.unlock();
            let _ = directory.try_lock_shared();
            Ok(())
        }
        Err(TryLockError::WouldBlock) if directory.try_lock_shared().is_ok() => {
            Err(TryLockError::WouldBlock)
        }
        // The lock is not a writer's, or this file system cannot lock a directory.
        Err(_) => Ok(()),
    }
}

/// Whether a file is locked exclusively.
fn probe(path: &Path) -> Result<bool, Error> {
    let probed = match fs::File::open(path) {
        Ok(file) => file.try_lock_shared(),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => return Err(Error::of(path, &error)),
    };
    match probed {
        Ok(()) => Ok(false),
        Err(TryLockError::WouldBlock) => Ok(true),
        Err(TryLockError::Error(error)) => Err(Error::of(path, &error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_refused(dir: &Path) -> bool {
        matches!(FsLock::acquire(dir), Err(Error::Locked { .. }))
    }

    #[test]
    fn dropped_lock_is_released_while_a_child_shares_its_files() {
        let dir = tempfile::tempdir().unwrap();
        let lock = FsLock::acquire(dir.path()).unwrap();
        let _inherited = [&lock.file, &*lock.directory].map(|file| file.try_clone().unwrap());
        assert!(FsLock::is_held(dir.path()).unwrap());
        drop(lock);
        assert!(!FsLock::is_held(dir.path()).unwrap());
        FsLock::acquire(dir.path()).unwrap();
    }

    #[cfg(unix)]
    #[test]
    fn lock_outlives_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let lock = FsLock::acquire(dir.path()).unwrap();
        fs::remove_file(dir.path().join(LOCK)).unwrap();
        assert!(is_refused(dir.path()));
        assert!(is_refused(dir.path()), "also with the new file");
        drop(lock);
        FsLock::acquire(dir.path()).unwrap();
    }

    #[cfg(unix)]
    #[test]
    fn program_may_lock_the_directory_itself() {
        let dir = tempfile::tempdir().unwrap();
        let own_lock = fs::File::open(dir.path()).unwrap();
        own_lock.try_lock().unwrap();
        let _lock = FsLock::acquire(dir.path()).unwrap();
        assert!(is_refused(dir.path()));
    }

    #[test]
    fn writer_that_locks_only_the_file_excludes_and_is_excluded() {
        let dir = tempfile::tempdir().unwrap();
        let earlier_release = fs::File::create(dir.path().join(LOCK)).unwrap();
        earlier_release.try_lock().unwrap();
        assert!(is_refused(dir.path()));
        earlier_release.unlock().unwrap();
        let _lock = FsLock::acquire(dir.path()).unwrap();
        assert!(earlier_release.try_lock().is_err());
    }

    /// Locking a descriptor with `O_PATH` fails with `EBADF`, as locking a directory does on NFS.
    #[cfg(target_os = "linux")]
    #[test]
    fn file_suffices_where_a_directory_cannot_be_locked() {
        use rustix::fs::{Mode, OFlags, open};
        let dir = tempfile::tempdir().unwrap();
        let directory = fs::File::from(open(dir.path(), OFlags::PATH, Mode::empty()).unwrap());
        assert!(matches!(directory.try_lock(), Err(TryLockError::Error(_))));
        let _lock = FsLock::acquire_with(dir.path(), directory).unwrap();
        assert!(is_refused(dir.path()));
    }
}
