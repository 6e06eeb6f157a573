//! Access to files: a single directory, on a real disk or in memory.
//!
//! This is a bottom layer; the file log builds on it. Written data is visible immediately, but
//! durable only after a sync: [`File::sync`] for the content of a file, [`Storage::sync`] for its
//! name. The in-memory storage tracks the two separately, so that tests can simulate a crash at
//! every operation.

mod cause;
mod error;
#[cfg(any(unix, windows))]
mod fs;
mod memory;

pub(crate) use cause::cause;
pub use error::Error;
pub(crate) use error::advice;
#[cfg(any(unix, windows))]
pub use fs::FsStorage;
#[cfg(target_os = "linux")]
pub(crate) use fs::read_kernel_file;
#[cfg(target_os = "linux")]
pub(crate) use fs::witness::{Witness, WitnessDir};
pub use memory::{MemoryStorage, Unsynced};

use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;

/// The buffer from which files are zeroed. It is small, because Linux caches a file in folios as
/// large as the writes that created them, and each later write and sync walks its whole folio.
static ZEROES: [u8; 8 * 1024] = [0; 8 * 1024];

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Open the file for reading only.
    Read,
    /// Open the file for reading and writing.
    Write,
}

/// A directory of files.
///
/// An implementation must:
///
/// - make a rename replace its target atomically, so that a crash leaves either the old file or the
///   new one;
/// - make the current names durable with [`sync`](Storage::sync);
/// - keep an open file readable after it was renamed or removed;
/// - grant the lock to one holder at a time, across processes, and release it when the holder dies.
pub trait Storage: Send + Sync + Debug {
    /// The path of the directory, for messages.
    fn path(&self) -> &Path;

    /// The names of all files, sorted.
    ///
    /// # Errors
    ///
    /// [`Error`] if the directory cannot be read.
    fn list(&self) -> Result<Vec<String>, Error>;

    /// Opens an existing file.
    ///
    /// # Errors
    ///
    /// [`Error::NotFound`], [`Error::Permission`] and other errors of the operating system.
    fn open(&self, name: &str, access: Access) -> Result<Arc<dyn File>, Error>;

    /// Creates an empty file for reading and writing.
    ///
    /// # Errors
    ///
    /// [`Error::AlreadyExists`] if the name is taken; [`Error::Full`], [`Error::Permission`],
    /// [`Error::ReadOnly`].
    fn create(&self, name: &str) -> Result<Arc<dyn File>, Error>;

    /// Renames a file. Replaces an existing file with the new name.
    ///
    /// # Errors
    ///
    /// [`Error::NotFound`] if the file does not exist.
    fn rename(&self, from: &str, to: &str) -> Result<(), Error>;

    /// Removes a file.
    ///
    /// # Errors
    ///
    /// [`Error::NotFound`] if the file does not exist.
    fn remove(&self, name: &str) -> Result<(), Error>;

    /// Makes the directory's entries durable: all files that were created, renamed or removed.
    ///
    /// # Errors
    ///
    /// [`Error`] if the sync fails. It is then unknown which of the changed names are durable.
    fn sync(&self) -> Result<(), Error>;

    /// Locks the directory for a single writer, until the result is dropped.
    ///
    /// # Errors
    ///
    /// [`Error::Locked`] if there is another writer.
    fn lock(&self) -> Result<Box<dyn Lock>, Error>;

    /// How many more bytes the files can take. A log uses it to leave space for its compaction.
    /// The default returns `None`, which means unknown or unlimited.
    fn free_bytes(&self) -> Option<u64> {
        None
    }
}

/// An open file.
///
/// An implementation must write all given bytes or fail, and continue after an interruption.
/// Unsynced bytes may be lost.
pub trait File: Send + Sync + Debug {
    /// Returns the size of the file, in bytes.
    ///
    /// # Errors
    ///
    /// [`Error`] if the size cannot be determined.
    fn size(&self) -> Result<u64, Error>;

    /// Fills the buffer from `offset`, up to the end of the file. Returns the number of bytes read.
    ///
    /// # Errors
    ///
    /// [`Error`] if the read fails.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, Error>;

    /// Writes all bytes at `offset`. The file grows if needed.
    ///
    /// # Errors
    ///
    /// [`Error::Full`] and others. Some of the bytes may have been written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), Error>;

    /// Truncates the file, or extends it with a hole.
    ///
    /// # Errors
    ///
    /// [`Error`] if the size cannot be changed.
    fn set_size(&self, bytes: u64) -> Result<(), Error>;

    /// Makes the file's content and size durable. Two threads may call it concurrently; if a write
    /// was lost, both must fail.
    ///
    /// # Errors
    ///
    /// [`Error`] if the sync fails. It is then unknown what is durable, and another sync proves
    /// nothing.
    fn sync(&self) -> Result<(), Error>;

    /// Checks that the file is still linked. A removed file accepts writes and syncs like any
    /// other, but disappears once it is closed.
    ///
    /// # Errors
    ///
    /// [`Error::NotFound`] if the file was removed, or replaced by a rename. A file that was moved,
    /// alone or with its directory, is still linked.
    fn check_name(&self) -> Result<(), Error>;

    /// Returns a direct I/O writer that starts at an offset. The file must hold durable zeroes from
    /// there, and nothing else may write to it while the writer is in use. The default returns
    /// `None`, which means that direct I/O is unavailable.
    fn direct_writer(&self, _from: u64) -> Option<Box<dyn DirectWriter>> {
        None
    }
}

/// Writes a file sequentially, bypassing the page cache.
pub trait DirectWriter: Send + Debug {
    /// Appends bytes durably.
    ///
    /// # Errors
    ///
    /// As [`File::sync`]: the bytes may be durable despite the error.
    fn append(&mut self, bytes: &[u8]) -> Result<(), Error>;
}

/// A writer's exclusive lock on a directory. Dropping the value releases the lock.
pub trait Lock: Send + Sync + Debug {}

/// Fills `[start, end)` with zeroes. This allocates the space, so later writes to it change no
/// metadata.
///
/// # Errors
///
/// As [`File::write_at`].
pub fn write_zeroes(file: &dyn File, start: u64, end: u64) -> Result<(), Error> {
    let mut offset = start;
    while offset < end {
        let remaining = usize::try_from(end - offset).unwrap_or(usize::MAX);
        let chunk = ZEROES.get(..remaining.min(ZEROES.len())).unwrap_or(&ZEROES);
        file.write_at(offset, chunk)?;
        offset += chunk.len() as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tests the guarantees of both kinds of storage, with an empty directory.
    fn check_storage_contract(storage: &dyn Storage) {
        let file = storage.create("b").unwrap();
        assert!(matches!(
            storage.create("b"),
            Err(Error::AlreadyExists { .. })
        ));
        file.write_at(3, b"deed").unwrap();
        assert_eq!(file.size().unwrap(), 7);
        let mut found = [9; 9];
        assert_eq!(file.read_at(1, &mut found).unwrap(), 6);
        assert_eq!(found, *b"\0\0deed\x09\x09\x09");
        assert_eq!(file.read_at(8, &mut found).unwrap(), 0);
        file.set_size(5).unwrap();
        file.sync().unwrap();

        let replaced = storage.create("a").unwrap();
        assert_eq!(storage.list().unwrap(), ["a", "b"]);
        storage.rename("b", "a").unwrap();
        assert!(matches!(replaced.check_name(), Err(Error::NotFound { .. })));
        storage.sync().unwrap();
        assert_eq!(storage.list().unwrap(), ["a"]);
        let reader = storage.open("a", Access::Read).unwrap();
        assert_eq!(reader.size().unwrap(), 5);
        assert!(reader.write_at(0, b"x").is_err());
        reader.check_name().unwrap();
        file.check_name().unwrap();
        storage.remove("a").unwrap();
        assert!(matches!(reader.check_name(), Err(Error::NotFound { .. })));
        assert!(matches!(file.check_name(), Err(Error::NotFound { .. })));
        assert_eq!(
            reader.read_at(3, &mut found).unwrap(),
            2,
            "still open, still there"
        );
        assert!(matches!(
            storage.rename("a", "c"),
            Err(Error::NotFound { .. })
        ));

        let lock = storage.lock().unwrap();
        assert!(matches!(storage.lock(), Err(Error::Locked { .. })));
        drop(lock);
        storage.lock().unwrap();
        assert!(
            storage.list().unwrap().is_empty(),
            "the lock file is not listed"
        );
    }

    #[test]
    fn memory_storage_meets_the_contract() {
        check_storage_contract(&MemoryStorage::new());
    }

    #[cfg(any(unix, windows))]
    #[test]
    fn fs_storage_meets_the_contract() {
        let dir = tempfile::tempdir().unwrap();
        check_storage_contract(&FsStorage::create(dir.path()).unwrap());
    }
}
