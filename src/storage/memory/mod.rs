//! Files in memory. They keep the visible content apart from what would survive a crash, and fail
//! on demand.
//!
//! All faults happen only on request: an operation fails, or the process "dies" before it
//! ([`halt_at`](MemoryStorage::halt_at)). A sync fails; its bytes may then be lost unless they are
//! written again, and may become invisible. The disk fills up in the middle of a write. A crash
//! loses any part of the unsynced changes, in any order: sectors of any size, older contents of a
//! sector, and names ([`crash`](MemoryStorage::crash)). A bit flips
//! ([`flip`](MemoryStorage::flip)). Synced data is never lost otherwise.

mod disk;

pub use disk::Unsynced;

use super::{Access, Error, File, Lock, Storage};
use crate::sync::Mutex;
use disk::Disk;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A directory in memory. Clones share the same files.
///
/// # Examples
///
/// ```
/// use deedbook::storage::{Access, MemoryStorage, Storage};
///
/// let storage = MemoryStorage::new();
/// let file = storage.create("a")?;
/// storage.sync()?; // the name is durable
/// file.write_at(0, b"kept")?;
/// file.sync()?; // and so are these bytes
/// file.write_at(0, b"lost")?;
///
/// let after = storage.crash(|_| false);
/// let mut bytes = [0; 4];
/// after.open("a", Access::Read)?.read_at(0, &mut bytes)?;
/// assert_eq!(&bytes, b"kept");
/// # Ok::<(), deedbook::storage::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct MemoryStorage {
    shared: Arc<Mutex<Shared>>,
    path: PathBuf,
    /// The number of simulated crashes and restarts before this handle was created. The next crash
    /// or restart invalidates the handle.
    generation: u64,
}

/// The state that all handles share. No other lock is taken while it is locked.
#[derive(Debug)]
struct Shared {
    disk: Disk,
    generation: u64,
    is_locked: bool,
    faults: Faults,
}

/// The faults to inject.
#[derive(Debug, Default)]
struct Faults {
    /// The number of operations so far that change or sync something.
    operation_count: u64,
    fail_at: Option<u64>,
    halt_at: Option<u64>,
    /// The kind of error with which the operation number `fail_at` fails.
    fail_with: Option<ErrorKind>,
    failing_syncs: u64,
    drops_pages: bool,
    capacity: Option<usize>,
}

impl Default for MemoryStorage {
    fn default() -> Self {
        Self::new()
    }
}

impl MemoryStorage {
    /// Creates an empty directory in memory.
    #[must_use]
    pub fn new() -> Self {
        Self::with_sector_bytes(disk::SECTOR_BYTES)
    }

    /// Creates an empty directory on a disk with this sector size, at least 1 byte. A crash can
    /// interrupt a write between two sectors. Default: 512.
    #[must_use]
    pub fn with_sector_bytes(bytes: usize) -> Self {
        let shared = Shared {
            disk: Disk::new(bytes),
            generation: 0,
            is_locked: false,
            faults: Faults::default(),
        };
        Self {
            shared: Arc::new(Mutex::new(shared)),
            path: PathBuf::from("memory"),
            generation: 0,
        }
    }

    /// Simulates a machine crash. Synced data survives, and `keep` decides the fate of the rest.
    /// Scheduled failures and halts are cleared, the lock is released, and all older handles fail
    /// from then on. The settings of [`set_capacity`](Self::set_capacity) and
    /// [`drop_pages_of_failed_syncs`](Self::drop_pages_of_failed_syncs) remain.
    #[must_use]
    pub fn crash(&self, mut keep: impl FnMut(Unsynced<'_>) -> bool) -> Self {
        let mut shared = self.shared.lock();
        shared.disk.crash(&mut keep);
        self.next_generation(&mut shared)
    }

    /// Simulates a process being killed and restarted while the machine keeps running. Nothing is
    /// lost, and nothing is synced. Scheduled failures and halts are cleared, the lock is released,
    /// and all older handles fail from then on. The settings of
    /// [`set_capacity`](Self::set_capacity) and
    /// [`drop_pages_of_failed_syncs`](Self::drop_pages_of_failed_syncs) remain.
    #[must_use]
    pub fn restart(&self) -> Self {
        self.next_generation(&mut self.shared.lock())
    }

    fn next_generation(&self, shared: &mut Shared) -> Self {
        shared.faults = Faults {
            capacity: shared.faults.capacity,
            drops_pages: shared.faults.drops_pages,
            ..Faults::default()
        };
        shared.is_locked = false;
        shared.generation += 1;
        Self {
            generation: shared.generation,
            ..self.clone()
        }
    }

    /// How many operations changed or synced something since the start, or since the last crash or
    /// restart.
    #[must_use]
    pub fn operation_count(&self) -> u64 {
        self.shared.lock().faults.operation_count
    }

    /// Makes the operation with this number fail. The first one has number 1. A failing write
    /// leaves half of its bytes.
    pub fn fail_at(&self, operation: u64) {
        self.fail_at_with(operation, ErrorKind::Other);
    }

    /// Like [`fail_at`](Self::fail_at), with this kind of error.
    pub fn fail_at_with(&self, operation: u64, kind: ErrorKind) {
        let faults = &mut self.shared.lock().faults;
        faults.fail_at = Some(operation);
        faults.fail_with = Some(kind);
    }

    /// Stops the process before the operation with this number. The first one has number 1. This
    /// and all later operations fail and do nothing, until the machine [crashes](Self::crash).
    pub fn halt_at(&self, operation: u64) {
        self.shared.lock().faults.halt_at = Some(operation);
    }

    /// Makes the next sync of a file or the directory fail. The file's unsynced bytes stay visible
    /// and may be on disk, but no later sync persists them.
    pub fn fail_next_sync(&self) {
        self.shared.lock().faults.failing_syncs += 1;
    }

    /// Sets whether a failed sync persists every second sector and discards the rest, like file
    /// systems that drop pages that they cannot write. Default: `false`, like file systems that
    /// keep such pages and mark them clean.
    pub fn drop_pages_of_failed_syncs(&self, drops: bool) {
        self.shared.lock().faults.drops_pages = drops;
    }

    /// Flips a bit of a file on the disk. Bit 0 is the lowest bit of the first byte. Returns false
    /// if there is no such file or bit.
    pub fn flip(&self, name: &str, bit: usize) -> bool {
        self.shared.lock().disk.flip(name, bit)
    }

    /// Limits the total size of all files, in bytes. `None` removes the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.shared.lock().faults.capacity =
            bytes.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    }

    fn file(&self, disk: &Disk, inode: u64, name: &str, access: Access) -> Arc<dyn File> {
        Arc::new(MemoryFile {
            storage: self.clone(),
            inode,
            _handle: disk.open(inode),
            path: self.path.join(name),
            access,
        })
    }

    /// Reads from the disk, if this handle is still alive.
    fn read_disk<T>(&self, path: &Path, action: impl FnOnce(&Disk) -> T) -> Result<T, Error> {
        let shared = self.shared.lock();
        if shared.generation != self.generation || shared.faults.is_halted() {
            return Err(process_dead_error(path));
        }
        Ok(action(&shared.disk))
    }

    /// Counts an operation and runs `action` on the disk. The `Outcome` tells `action` whether to
    /// simulate a failure. Fails without running it if this handle is outdated or the process has
    /// halted.
    fn modify_disk<T>(
        &self,
        path: &Path,
        action: impl FnOnce(&mut Disk, &mut Faults, Outcome) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut shared = self.shared.lock();
        let Shared {
            disk,
            generation,
            faults,
            ..
        } = &mut *shared;
        if *generation != self.generation {
            return Err(process_dead_error(path));
        }
        faults.operation_count += 1;
        if faults.is_halted() {
            return Err(process_dead_error(path));
        }
        let outcome = if faults.fail_at == Some(faults.operation_count) {
            Outcome::Fail(faults.fail_with.unwrap_or(ErrorKind::Other))
        } else {
            Outcome::Succeed
        };
        action(disk, faults, outcome)
    }
}

/// Whether a simulated operation is to succeed, or to fail with an injected error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Succeed,
    Fail(ErrorKind),
}

impl Outcome {
    fn check(self, path: &Path) -> Result<(), Error> {
        match self {
            Self::Succeed => Ok(()),
            Self::Fail(kind) => Err(Error::of(path, &kind.into())),
        }
    }
}

impl Faults {
    fn is_halted(&self) -> bool {
        self.halt_at.is_some_and(|at| self.operation_count >= at)
    }

    /// Decides whether this sync fails.
    fn sync_outcome(&mut self, outcome: Outcome) -> Outcome {
        if self.failing_syncs == 0 {
            return outcome;
        }
        self.failing_syncs -= 1;
        Outcome::Fail(ErrorKind::Other)
    }
}

fn process_dead_error(path: &Path) -> Error {
    Error::Io {
        path: path.to_owned(),
        kind: ErrorKind::BrokenPipe,
    }
}

impl Storage for MemoryStorage {
    fn path(&self) -> &Path {
        &self.path
    }

    fn list(&self) -> Result<Vec<String>, Error> {
        self.read_disk(&self.path, Disk::names)
    }

    fn open(&self, name: &str, access: Access) -> Result<Arc<dyn File>, Error> {
        let path = self.path.join(name);
        let open = |disk: &Disk| Some(self.file(disk, disk.find(name)?, name, access));
        self.read_disk(&path, open)?.ok_or(Error::NotFound { path })
    }

    fn create(&self, name: &str) -> Result<Arc<dyn File>, Error> {
        let path = self.path.join(name);
        self.modify_disk(&path, |disk, _, outcome| {
            outcome.check(&path)?;
            if disk.find(name).is_some() {
                return Err(Error::AlreadyExists { path: path.clone() });
            }
            let inode = disk.create(name);
            Ok(self.file(disk, inode, name, Access::Write))
        })
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), Error> {
        let path = self.path.join(from);
        self.modify_disk(&path, |disk, _, outcome| {
            outcome.check(&path)?;
            if disk.find(from).is_none() {
                return Err(Error::NotFound { path: path.clone() });
            }
            disk.rename(from, to);
            Ok(())
        })
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        let path = self.path.join(name);
        self.modify_disk(&path, |disk, _, outcome| {
            outcome.check(&path)?;
            if disk.find(name).is_none() {
                return Err(Error::NotFound { path: path.clone() });
            }
            disk.remove(name);
            Ok(())
        })
    }

    fn sync(&self) -> Result<(), Error> {
        self.modify_disk(&self.path, |disk, faults, outcome| {
            faults.sync_outcome(outcome).check(&self.path)?;
            disk.sync_names();
            Ok(())
        })
    }

    fn lock(&self) -> Result<Box<dyn Lock>, Error> {
        let mut shared = self.shared.lock();
        if shared.generation != self.generation {
            return Err(process_dead_error(&self.path));
        }
        if std::mem::replace(&mut shared.is_locked, true) {
            return Err(Error::Locked {
                path: self.path.clone(),
            });
        }
        Ok(Box::new(MemoryLock(self.clone())))
    }

    fn free_bytes(&self) -> Option<u64> {
        let shared = self.shared.lock();
        Some(shared.faults.capacity?.saturating_sub(shared.disk.used()) as u64)
    }
}

#[derive(Debug)]
struct MemoryLock(MemoryStorage);

impl Lock for MemoryLock {}

impl Drop for MemoryLock {
    fn drop(&mut self) {
        let mut shared = self.0.shared.lock();
        if shared.generation == self.0.generation {
            shared.is_locked = false;
        }
    }
}

#[derive(Debug)]
struct MemoryFile {
    storage: MemoryStorage,
    inode: u64,
    _handle: Arc<()>,
    path: PathBuf,
    access: Access,
}

impl MemoryFile {
    fn modify_disk(
        &self,
        action: impl FnOnce(&mut Disk, &mut Faults, Outcome) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if self.access == Access::Read {
            let path = self.path.clone();
            return Err(Error::Permission { path });
        }
        self.storage.modify_disk(&self.path, action)
    }
}

impl File for MemoryFile {
    fn size(&self) -> Result<u64, Error> {
        self.storage
            .read_disk(&self.path, |disk| disk.size(self.inode) as u64)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, Error> {
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        self.storage
            .read_disk(&self.path, |disk| disk.read(self.inode, offset, buffer))
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), Error> {
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        self.modify_disk(|disk, faults, outcome| {
            let free = faults
                .capacity
                .map_or(usize::MAX, |capacity| capacity.saturating_sub(disk.used()));
            // Bytes inside the existing file need no more space.
            let fits = disk
                .size(self.inode)
                .saturating_sub(offset)
                .saturating_add(free);
            let half = bytes.get(..bytes.len() / 2).unwrap_or_default();
            match (outcome, bytes.get(..fits)) {
                (Outcome::Fail(_), _) => disk.write(self.inode, offset, half),
                (Outcome::Succeed, Some(part)) if part.len() < bytes.len() => {
                    disk.write(self.inode, offset, part);
                    let path = self.path.clone();
                    return Err(Error::Full { path });
                }
                (Outcome::Succeed, _) => disk.write(self.inode, offset, bytes),
            }
            outcome.check(&self.path)
        })
    }

    fn set_size(&self, bytes: u64) -> Result<(), Error> {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        self.modify_disk(|disk, _, outcome| {
            outcome.check(&self.path)?;
            disk.resize(self.inode, bytes);
            Ok(())
        })
    }

    fn sync(&self) -> Result<(), Error> {
        self.modify_disk(|disk, faults, outcome| {
            let outcome = faults.sync_outcome(outcome);
            match outcome {
                Outcome::Succeed => disk.sync(self.inode),
                Outcome::Fail(_) => disk.fail_sync(self.inode, faults.drops_pages),
            }
            outcome.check(&self.path)
        })
    }

    fn check_name(&self) -> Result<(), Error> {
        let path = self.path.clone();
        let is_linked = self
            .storage
            .read_disk(&path, |disk| disk.is_linked(self.inode))?;
        is_linked.then_some(()).ok_or(Error::NotFound { path })
    }
}

#[cfg(test)]
mod tests;
