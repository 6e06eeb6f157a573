//! Describes a log by the names, headers and sizes of its files. Only the last segment is read
//! whole.

use crate::ids::{LogId, Position};
use crate::log::file::directory::{self, Listing, SPARE_RAW, SPARE_READY};
use crate::log::file::open_error::OpenError;
use crate::log::file::recovery::{self, Cut};
use crate::storage::{self, Access, Storage};
use std::path::PathBuf;

/// The content of a log's directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stat {
    /// The ID of the log.
    pub log: LogId,
    /// The segments, in order. There is at least one.
    pub segments: Vec<SegmentStat>,
    /// The snapshots, in order.
    pub snapshots: Vec<SnapshotStat>,
    /// The number of bytes preallocated for further segments.
    pub spare_bytes: u64,
    /// The next position to be written.
    pub end: Position,
    /// How many bytes of the last segment are used.
    pub last_used_bytes: u64,
    /// A torn write at the end, which the next opening truncates. A truncated file looks the same
    /// here, but [`verify`](super::verify()) reports it as damage.
    pub cut: Option<Cut>,
}

/// The path, first position and size of one segment file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentStat {
    /// The path of the segment file.
    pub path: PathBuf,
    /// The log position at which the segment begins.
    pub first: Position,
    /// The size of the file in bytes, including the preallocated zeroes at its end.
    pub bytes: u64,
}

/// The path, horizon and size of one snapshot file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotStat {
    /// The path of the snapshot file.
    pub path: PathBuf,
    /// The first log position that the snapshot does not cover.
    pub horizon: Position,
    /// The size of the file, in bytes.
    pub bytes: u64,
}

impl Stat {
    /// The first retained position.
    #[must_use]
    pub fn first(&self) -> Position {
        self.segments
            .first()
            .map_or(self.end, |segment| segment.first)
    }

    /// The horizon of the newest snapshot, or zero without one.
    #[must_use]
    pub fn horizon(&self) -> Position {
        let newest = self.snapshots.last();
        newest.map_or(Position::ZERO, |snapshot| snapshot.horizon)
    }

    /// Returns the earliest position as of which a table can still be rebuilt: the horizon of the
    /// oldest snapshot whose following entries are all there, or 1 if the log was never trimmed.
    #[must_use]
    pub fn rebuilt_from(&self) -> Position {
        let first = self.first();
        if first <= Position::ZERO.next() {
            return first;
        }
        let mut horizons = self.snapshots.iter().map(|snapshot| snapshot.horizon);
        horizons
            .find(|horizon| *horizon >= first)
            .unwrap_or(self.end)
    }
}

/// Describes the content of a log's directory.
///
/// # Errors
///
/// [`OpenError::Empty`] if there is no log; [`OpenError`] if the header of a segment, or the last
/// segment, cannot be read. Snapshots are only listed, not read.
///
/// # Examples
///
/// ```
/// use deedbook::ids::Position;
/// use deedbook::log::file::{FileLog, inspect};
/// use deedbook::storage::FsStorage;
///
/// # let dir = tempfile::tempdir().unwrap();
/// # let dir = dir.path();
/// FileLog::open(dir)?.close();
/// let stat = inspect::stat(&FsStorage::existing(dir)?)?;
/// assert_eq!(stat.end, Position::new(2)); // the opening stands at 1
/// assert_eq!(stat.rebuilt_from(), Position::new(1));
/// # Ok::<(), deedbook::log::file::OpenError>(())
/// ```
pub fn stat(storage: &dyn Storage) -> Result<Stat, OpenError> {
    directory::read_with_retry(storage, |listing| stat_listing(storage, listing))
}

fn stat_listing(storage: &dyn Storage, listing: &Listing) -> Result<Stat, OpenError> {
    let chain = recovery::require_chain(storage, listing)?;
    let size = |name: &str| storage.open(name, Access::Read)?.size();
    let mut segments = Vec::new();
    for &first in &chain.segments {
        let name = directory::segment_name(first);
        segments.push(SegmentStat {
            bytes: size(&name)?,
            path: storage.path().join(name),
            first,
        });
    }
    let mut snapshots = Vec::new();
    for &horizon in &listing.snapshots {
        let name = directory::snapshot_name(horizon);
        snapshots.push(SnapshotStat {
            bytes: size(&name)?,
            path: storage.path().join(name),
            horizon,
        });
    }
    let last = chain.segments.last().copied().unwrap_or_default();
    let tail = recovery::read_tail(storage, last, chain.log)?;
    if !directory::segments(storage)?.contains(&last) {
        // The segment was trimmed meanwhile, and its file may have been reused while it was read.
        let path = storage.path().join(directory::segment_name(last));
        return Err(storage::Error::NotFound { path }.into());
    }
    recovery::check_end(
        listing.snapshots.last().copied().unwrap_or_default(),
        tail.next(),
    )?;
    let spare = |name| match size(name) {
        Err(storage::Error::NotFound { .. }) => Ok(0),
        size => size,
    };
    Ok(Stat {
        log: chain.log,
        segments,
        snapshots,
        spare_bytes: spare(SPARE_RAW)? + spare(SPARE_READY)?,
        end: tail.next(),
        last_used_bytes: tail.used_bytes(),
        cut: tail.cut().cloned(),
    })
}
