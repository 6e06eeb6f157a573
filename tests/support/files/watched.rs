//! A storage that runs a callback before a chosen operation, or fails it.
#![allow(dead_code, reason = "not every test program uses every helper")]

use deedbook::storage::{Access, DirectWriter, Error, File, Lock, Storage};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A callback that runs before an operation. If it returns an error, the operation fails.
pub(crate) type Event = Box<dyn FnMut() -> Option<ErrorKind> + Send>;

/// The sizes of the reads of each file, by name, in their order.
pub(crate) type Reads = BTreeMap<String, Vec<usize>>;

/// A storage that counts operations and reads, and runs a callback before one of them.
#[derive(Clone)]
pub(crate) struct Watched {
    inner: Arc<dyn Storage>,
    count: Arc<AtomicU64>,
    reads: Arc<Mutex<Reads>>,
    event: Arc<Mutex<Option<(u64, Event)>>>,
    sync_events: Arc<Mutex<BTreeMap<String, Event>>>,
}

impl fmt::Debug for Watched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Watched")
    }
}

impl Watched {
    pub(crate) fn new(inner: Arc<dyn Storage>) -> Self {
        Self {
            inner,
            count: Arc::default(),
            reads: Arc::default(),
            event: Arc::default(),
            sync_events: Arc::default(),
        }
    }

    pub(crate) fn before(&self, operation: u64, event: Event) {
        *self.event.lock() = Some((operation, event));
    }

    /// Runs a callback before the next sync of a file.
    pub(crate) fn before_sync(&self, name: &str, event: Event) {
        self.sync_events.lock().insert(name.to_owned(), event);
    }

    /// Cancels the callbacks that have not run.
    pub(crate) fn cancel_events(&self) {
        *self.event.lock() = None;
    }

    fn file(&self, file: Arc<dyn File>, name: &str) -> Arc<dyn File> {
        Arc::new(WatchedFile {
            file,
            path: self.path().join(name),
            name: name.to_owned(),
            storage: self.clone(),
        })
    }

    /// The reads since the last call.
    pub(crate) fn take_reads(&self) -> Reads {
        std::mem::take(&mut *self.reads.lock())
    }

    /// How many operations there were.
    pub(crate) fn operations(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    fn tick(&self, path: &Path) -> Result<(), Error> {
        let operation = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        // The callback may use this storage, too.
        let event = self.event.lock().take_if(|(at, _)| *at == operation);
        run_event(event.map(|(_, event)| event), path)
    }
}

fn run_event(event: Option<Event>, path: &Path) -> Result<(), Error> {
    match event.and_then(|mut event| event()) {
        Some(kind) => Err(Error::of(path, &kind.into())),
        None => Ok(()),
    }
}

impl Storage for Watched {
    fn path(&self) -> &Path {
        self.inner.path()
    }

    fn list(&self) -> Result<Vec<String>, Error> {
        self.tick(self.path())?;
        self.inner.list()
    }

    fn open(&self, name: &str, access: Access) -> Result<Arc<dyn File>, Error> {
        self.tick(&self.path().join(name))?;
        Ok(self.file(self.inner.open(name, access)?, name))
    }

    fn create(&self, name: &str) -> Result<Arc<dyn File>, Error> {
        self.tick(&self.path().join(name))?;
        Ok(self.file(self.inner.create(name)?, name))
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), Error> {
        self.tick(&self.path().join(from))?;
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.tick(&self.path().join(name))?;
        self.inner.remove(name)
    }

    fn sync(&self) -> Result<(), Error> {
        self.tick(self.path())?;
        self.inner.sync()
    }

    fn lock(&self) -> Result<Box<dyn Lock>, Error> {
        self.inner.lock()
    }
}

#[derive(Clone, Debug)]
struct WatchedFile {
    file: Arc<dyn File>,
    path: PathBuf,
    name: String,
    storage: Watched,
}

impl File for WatchedFile {
    fn size(&self) -> Result<u64, Error> {
        self.storage.tick(&self.path)?;
        self.file.size()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, Error> {
        self.storage.tick(&self.path)?;
        let count = self.file.read_at(offset, buffer)?;
        let mut reads = self.storage.reads.lock();
        reads.entry(self.name.clone()).or_default().push(count);
        Ok(count)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), Error> {
        self.storage.tick(&self.path)?;
        self.file.write_at(offset, bytes)
    }

    fn set_size(&self, bytes: u64) -> Result<(), Error> {
        self.storage.tick(&self.path)?;
        self.file.set_size(bytes)
    }

    fn sync(&self) -> Result<(), Error> {
        self.storage.tick(&self.path)?;
        let event = self.storage.sync_events.lock().remove(&self.name);
        run_event(event, &self.path)?;
        self.file.sync()
    }

    fn check_name(&self) -> Result<(), Error> {
        self.storage.tick(&self.path)?;
        self.file.check_name()
    }

    fn direct_writer(&self, from: u64) -> Option<Box<dyn DirectWriter>> {
        Some(Box::new(WatchedDirect(self.clone(), from)))
    }
}

/// Emulates direct I/O at an offset: one operation, which writes even if it fails.
#[derive(Debug)]
struct WatchedDirect(WatchedFile, u64);

impl DirectWriter for WatchedDirect {
    fn append(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let Self(watched, offset) = self;
        watched.file.write_at(*offset, bytes)?;
        *offset += bytes.len() as u64;
        watched.sync()
    }
}
