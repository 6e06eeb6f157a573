//! The lock that admits one writer to a directory.
//!
//! A writer locks the file `LOCK`, which every release respects. Start scripts delete such files as
//! stale, and the next writer would lock a new one. So on Linux it also locks the directory itself,
//! where the file system allows that.
//!
//! The lock on the directory is an open file description lock (`F_OFD_SETLK`). It is independent of
//! `flock`, which scripts and programs use on their data directories for purposes of their own.

use super::directory::{Directory, OpenMode};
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

/// The maximum time that a writer waits for readers that probe the lock.
const PROBE_WAIT_MAX: Duration = Duration::from_secs(1);

/// A writer's exclusive lock on a directory. Dropping it releases the lock, and so does the end of
/// the process.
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
        let directory = Arc::new(directory);
        let opened = Directory {
            path: dir,
            descriptor: Some(Arc::clone(&directory)),
        };
        let file = opened
            .open(LOCK, OpenMode::WriteOrCreate)
            .map_err(|error| Error::of(&path, &error))?;
        let lock = Self { file, directory };
        let locked = lock_exclusively(&lock.file, &path);
        #[cfg(target_os = "linux")]
        let locked = locked.and_then(|()| directory::lock(&lock.directory));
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
        #[cfg(target_os = "linux")]
        directory::unlock(&self.directory);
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

#[cfg(target_os = "linux")]
mod directory {
    use nix::fcntl::{FcntlArg, fcntl};
    use nix::libc::{F_RDLCK, F_UNLCK, F_WRLCK, SEEK_SET, c_int, c_short, flock};
    use std::fs::{File, TryLockError};

    /// Locks the directory for this writer. Fails if another writer has locked the directory.
    /// Succeeds if it cannot be locked at all.
    ///
    /// A directory cannot be opened for writing, which an exclusive lock needs. So each writer takes
    /// a shared lock, and then looks for another one. Of two writers, at least the later finds it.
    pub(super) fn lock(directory: &File) -> Result<(), TryLockError> {
        let mut conflict = whole_file(F_WRLCK);
        let checked = fcntl(directory, FcntlArg::F_OFD_SETLK(&whole_file(F_RDLCK)))
            .and_then(|_| fcntl(directory, FcntlArg::F_OFD_GETLK(&mut conflict)));
        if checked.is_ok() && c_int::from(conflict.l_type) == F_RDLCK {
            return Err(TryLockError::WouldBlock);
        }
        Ok(())
    }

    pub(super) fn unlock(directory: &File) {
        let _ = fcntl(directory, FcntlArg::F_OFD_SETLK(&whole_file(F_UNLCK)));
    }

    const fn whole_file(kind: c_int) -> flock {
        flock {
            l_type: kind as c_short,
            l_whence: SEEK_SET as c_short,
            l_start: 0,
            l_len: 0,
            l_pid: 0,
        }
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

    #[cfg(target_os = "linux")]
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

    #[cfg(target_os = "linux")]
    #[test]
    fn program_may_lock_the_directory_itself() {
        for flock in [fs::File::try_lock, fs::File::try_lock_shared] {
            let dir = tempfile::tempdir().unwrap();
            let own_lock = fs::File::open(dir.path()).unwrap();
            flock(&own_lock).unwrap();
            let _lock = FsLock::acquire(dir.path()).unwrap();
            fs::remove_file(dir.path().join(LOCK)).unwrap();
            assert!(is_refused(dir.path()));

            own_lock.unlock().unwrap();
            flock(&own_lock).expect("also while the log is open");
        }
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

    /// A descriptor with `O_PATH` refuses all locks, as a network file system may for a directory.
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
