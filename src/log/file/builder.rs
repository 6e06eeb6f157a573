//! Opens a file log.

use super::directory::{self, Listing};
use super::durability::Durability;
use super::file_log::FileLog;
use super::file_log::{RecoveryReport, Threads};
use super::format::{SEGMENT_BYTES_MIN, header};
use super::group::{self, WriterState};
use super::header::{Header, Kind};
use super::open_error::OpenError;
use super::published::Published;
use super::read_only::ReadOnlyFileLog;
use super::recovery::{self, LogEnd};
use super::shared::{Parts, Shared};
use super::snapshot::{OnDamagedSnapshot, SnapshotReader};
use super::spare::{Sizes, Spare, TakeError};
use super::writer::{ActiveSegment, Writer, WriterConfig};
use crate::clock::{BootClock, Clock};
use crate::ids::{LogId, Position, SessionToken};
use crate::log::codec::Dictionary;
use crate::log::{AppendError, Indeterminate};
use crate::pending;
#[cfg(any(unix, windows))]
use crate::storage::FsStorage;
use crate::storage::Storage;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

/// The size to which the log's segment files grow by default, in bytes: 64 MiB.
pub const SEGMENT_BYTES: u64 = 64 << 20;

/// The default size of the first segment, in bytes.
const FIRST_SEGMENT_BYTES: u64 = 256 << 10;

pub(super) const DEFAULT_SIZES: Sizes = Sizes {
    first: FIRST_SEGMENT_BYTES,
    full: SEGMENT_BYTES,
};

/// The maximum segment size, in bytes.
pub const SEGMENT_BYTES_MAX: u64 = 1 << 30;

/// Configures and opens a file log.
///
/// # Examples
///
/// ```
/// use deedbook::log::file::{Durability, FileLog};
/// use std::time::Duration;
///
/// # let dir = tempfile::tempdir().unwrap();
/// # let dir = dir.path();
/// let log = FileLog::builder(dir)
///     .segment_bytes(16 << 20)
///     .durability(Durability::Interval(Duration::from_millis(10)))
///     .open()?;
/// # Ok::<(), deedbook::log::file::OpenError>(())
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct FileLogBuilder {
    location: Location,
    sizes: Sizes,
    durability: Durability,
    snapshots_kept: Option<usize>,
    clock: Arc<dyn Clock>,
    new_log: Option<LogId>,
    threads: Threads,
    snapshots: OnDamagedSnapshot,
}

#[cfg(any(unix, windows))]
impl FileLog {
    /// Opens the log in a directory with the default settings of [`builder`](Self::builder).
    /// Creates the directory and the log if needed. Ends all sessions of earlier openings.
    ///
    /// # Errors
    ///
    /// [`OpenError`] if the log cannot be opened, for example because it is locked or damaged.
    pub fn open(dir: impl Into<PathBuf>) -> Result<Self, OpenError> {
        Self::builder(dir).open()
    }

    /// Opens the log in a directory for reading, whether or not another process writes to it.
    ///
    /// # Errors
    ///
    /// [`OpenError`] if there is no log, or it cannot be read.
    pub fn open_read_only(dir: impl Into<PathBuf>) -> Result<ReadOnlyFileLog, OpenError> {
        Self::builder(dir).open_read_only()
    }

    /// Returns a builder for a log in a directory.
    pub fn builder(dir: impl Into<PathBuf>) -> FileLogBuilder {
        FileLogBuilder::for_directory(dir.into())
    }
}

#[derive(Clone, Debug)]
enum Location {
    #[cfg(any(unix, windows))]
    Directory(PathBuf),
    Storage(Arc<dyn Storage>),
}

impl FileLogBuilder {
    #[cfg(any(unix, windows))]
    pub(super) fn for_directory(dir: PathBuf) -> Self {
        Self::new(Location::Directory(dir))
    }

    /// Returns a builder for a log on any storage, for example in memory.
    pub fn on(storage: Arc<dyn Storage>) -> Self {
        Self::new(Location::Storage(storage))
    }

    fn new(location: Location) -> Self {
        Self {
            location,
            sizes: DEFAULT_SIZES,
            durability: Durability::default(),
            snapshots_kept: None,
            clock: Arc::new(BootClock),
            new_log: None,
            threads: Threads::Own,
            snapshots: OnDamagedSnapshot::Fail,
        }
    }

    /// Sets a fixed size for all segments, the files that hold the entries. The size is in bytes,
    /// between [`SEGMENT_BYTES_MIN`] and [`SEGMENT_BYTES_MAX`]. A larger entry gets its own
    /// segment.
    ///
    /// Large segments keep more history, but the log opens more slowly, because a new reader
    /// decodes up to one segment of history. With any fixed size, the log reserves no space on the
    /// volume for a compaction.
    ///
    /// Default: 256 KiB for the first segment, and four times the previous size for each further
    /// one, up to [`SEGMENT_BYTES`]. A compaction then ends a segment that has grown, and the sizes
    /// start small again.
    pub fn segment_bytes(mut self, bytes: u64) -> Self {
        let full = bytes.clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX);
        self.sizes = Sizes { first: full, full };
        self
    }

    /// Lets segments grow from this size, in bytes. Call it after
    /// [`segment_bytes`](Self::segment_bytes). For tests.
    #[doc(hidden)]
    pub fn first_segment_bytes(mut self, bytes: u64) -> Self {
        self.sizes.first = bytes.max(SEGMENT_BYTES_MIN);
        self
    }

    /// Sets when the log syncs its writes, and so which acknowledged appends a power loss can
    /// remove. Default: [`Durability::Always`].
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = durability;
        self
    }

    /// Sets how many snapshots the log keeps, at least 1. It also keeps all entries after the
    /// oldest of them. Default: [`SNAPSHOTS_KEPT`](super::SNAPSHOTS_KEPT), or 1 if the volume is
    /// nearly full.
    pub fn snapshots_kept(mut self, count: usize) -> Self {
        self.snapshots_kept = Some(count.max(1));
        self
    }

    /// Sets the log's source of time. Default: [`BootClock`].
    pub fn clock(mut self, clock: Arc<dyn Clock>) -> Self {
        self.clock = clock;
        self
    }

    /// Sets the ID for a newly created log. Default: 128 random bits.
    pub fn new_log(mut self, id: LogId) -> Self {
        self.new_log = Some(id);
        self
    }

    /// Ignores damaged snapshots, and uses the newest intact snapshot and the entries after it
    /// instead. Opening for writing reads all snapshots and renames the damaged ones
    /// ([`FileLog::set_aside`]); opening for reading skips them. Without this setting, a reader of
    /// a damaged snapshot gets an error that names it, and the log trims nothing.
    ///
    /// Damage means that the disk cannot be trusted, so an operator has to choose this setting.
    pub fn without_damaged_snapshots(mut self) -> Self {
        self.snapshots = OnDamagedSnapshot::Skip;
        self
    }

    /// Starts no threads: [`FileLog::drive`] does all the work. For simulations and tests.
    pub fn without_threads(mut self) -> Self {
        self.threads = Threads::None;
        self
    }

    /// Starts only the thread that [`Durability::Interval`] needs, for a caller that does its own
    /// writing.
    pub(crate) fn without_writer_threads(mut self) -> Self {
        if self.threads == Threads::Own {
            self.threads = Threads::SyncOnly;
        }
        self
    }

    /// Opens the log for writing, and creates it if there is none. Ends all sessions of earlier
    /// openings.
    ///
    /// # Errors
    ///
    /// [`OpenError`]. No data is lost, and opening succeeds once the cause is fixed.
    pub fn open(self) -> Result<FileLog, OpenError> {
        let storage: Arc<dyn Storage> = match &self.location {
            #[cfg(any(unix, windows))]
            Location::Directory(dir) => Arc::new(FsStorage::create(dir)?),
            Location::Storage(storage) => Arc::clone(storage),
        };
        let lock = storage.lock()?;
        // An earlier process may have changed the directory without syncing it.
        storage.sync()?;
        let mut listing = directory::list(&*storage)?;
        let end_min = listing.snapshots.last().copied().unwrap_or_default();
        let set_aside = match self.snapshots {
            OnDamagedSnapshot::Fail => Vec::new(),
            OnDamagedSnapshot::Skip => {
                recovery::quarantine_damaged_snapshots(&*storage, &mut listing)?
            }
        };
        let spare_after = |bytes| Spare::new(storage.clone(), self.sizes, bytes);
        let chain = recovery::chain(&*storage, &listing, None)?;
        let restored_at = chain.as_ref().and_then(|chain| chain.restored_at);
        let (log, segments, end) = match chain {
            Some(chain) => {
                let end = recover(&*storage, &listing, &chain, end_min)?;
                (chain.log, chain.segments, end)
            }
            None => {
                let log = self.new_log.unwrap_or_else(LogId::random);
                let end = create(&spare_after(0), log)?;
                (log, vec![end.segment.first], end)
            }
        };
        let spare = spare_after(end.segment.size);
        let config = WriterConfig {
            storage: storage.clone(),
            log,
            durability: self.durability,
            opened: SessionToken::at(end.next),
        };
        let state = WriterState {
            dictionary: end.dictionary,
            ..WriterState::default()
        };
        let published = Published::new(end.next, segments);
        let parts = Parts {
            id: log,
            restored_at,
            clock: self.clock,
            storage,
            snapshots_kept: self.snapshots_kept,
            writer: Writer::new(config, end.segment, state, end.next),
            spare,
            published,
            snapshots: listing.snapshots,
            lock,
        };
        let recovery_report = RecoveryReport {
            cut: end.cut,
            set_aside,
        };
        start(Shared::new(parts), recovery_report, self.threads)
    }

    /// Opens the log for reading, whether or not another process writes to it.
    ///
    /// # Errors
    ///
    /// [`OpenError`]; [`OpenError::Empty`] if there is no log.
    pub fn open_read_only(self) -> Result<ReadOnlyFileLog, OpenError> {
        let storage: Arc<dyn Storage> = match &self.location {
            #[cfg(any(unix, windows))]
            Location::Directory(dir) => Arc::new(FsStorage::existing(dir)?),
            Location::Storage(storage) => Arc::clone(storage),
        };
        ReadOnlyFileLog::open(storage, self.clock, self.snapshots)
    }
}

/// Prepares an existing log for writing, and removes what a crash left behind.
fn recover(
    storage: &dyn Storage,
    listing: &Listing,
    chain: &recovery::Chain,
    end_min: Position,
) -> Result<LogEnd, OpenError> {
    let last = chain.segments.last().copied().unwrap_or_default();
    let tail = recovery::read_tail(storage, last, chain.log)?;
    tail.check_length()?;
    recovery::check_end(end_min, tail.next())?;
    if let (false, Some(&newest)) = (chain.leftovers.is_empty(), listing.snapshots.last()) {
        // This snapshot will be the only copy of what is removed next, so verify it first.
        SnapshotReader::open(storage, newest, Some(chain.log))?.verify()?;
    }
    let end = tail.repair(storage)?;
    for &first in &chain.leftovers {
        storage.remove(&directory::segment_name(first))?;
    }
    for part in &listing.parts {
        storage.remove(part)?;
    }
    if !(chain.leftovers.is_empty() && listing.parts.is_empty()) {
        storage.sync()?;
    }
    Ok(end)
}

/// Creates the first segment of a log.
fn create(spare: &Spare, log: LogId) -> Result<LogEnd, OpenError> {
    let first = Position::ZERO.next();
    let header = Header {
        kind: Kind::Segment,
        log,
        start: first.get(),
        origin: 0,
    };
    spare.prepare_first()?;
    let taken = spare.take(first, &header.encode(), 0);
    // Nothing was acknowledged yet, so both errors mean the same.
    let (file, size) =
        taken.map_err(|(TakeError::Prepare(error) | TakeError::SyncDirectory(error))| error)?;
    Ok(LogEnd {
        segment: ActiveSegment {
            file,
            first,
            offset: header::BYTES as u64,
            size,
        },
        next: first,
        dictionary: Dictionary::default(),
        cut: None,
    })
}

/// Writes the record that ends all earlier sessions, and then starts the log's threads and returns
/// the open log.
fn start(
    shared: Shared,
    recovery_report: RecoveryReport,
    threads: Threads,
) -> Result<FileLog, OpenError> {
    shared.update_reserve();
    let (completer, opened) = pending::channel();
    shared.write_now(VecDeque::from([group::opened(completer)]));
    let opened = opened.wait();
    opened.map_err(|_| AppendError::Unknown(Indeterminate::NoAnswer))??;
    FileLog::start(shared, recovery_report, threads)
        .map_err(|error| OpenError::Thread { kind: error.kind() })
}
