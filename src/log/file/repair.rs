//! Saves what is readable of a damaged log, and creates a log that continues it.
//!
//! Nothing is changed in place. A repair folds the readable entries into a table, creates a log
//! whose snapshot is that table, and replaces the old log with the new one. The new log continues
//! above every position that the old one can have used. So versions, fences, tokens and epochs keep
//! growing although entries are lost.

use super::directory::{self, Listing, segment_name};
use super::header::{Header, Kind};
use super::open_error::OpenError;
use super::reader::LogReader;
use super::recovery;
use super::segment::SegmentReader;
use super::snapshot::{SnapshotReader, SnapshotWriter};
use crate::ids::{Epoch, LogId, Position};
use crate::log::{Payload, ReadError, SnapshotError, SnapshotSink, SnapshotSource};
use crate::storage::{Access, Storage};
use std::collections::VecDeque;
use std::sync::Arc;

#[allow(deprecated, reason = "its old path")]
pub use crate::compat::renamed::found_log;

/// The readable part of a damaged log: the newest intact snapshot, and the records after it up to
/// the first corruption.
#[derive(Debug)]
pub struct Salvage {
    storage: Arc<dyn Storage>,
    listing: Listing,
    log: LogId,
    horizon: Option<Position>,
    reader: LogReader,
    ready: VecDeque<(Position, Payload)>,
    is_damaged: bool,
}

/// Finds the readable part of a log, without modifying it.
///
/// # Errors
///
/// [`OpenError::Empty`] if there is no log. [`ReadError::Gap`] if there is no intact snapshot and
/// the records before the first segment are gone. Other errors do not indicate corruption: a newer
/// format, files of two logs, or files that are temporarily unreadable.
///
/// # Examples
///
/// ```
/// use deedbook::ids::Position;
/// use deedbook::log::file::{FileLog, repair};
/// use deedbook::storage::FsStorage;
/// use std::sync::Arc;
///
/// # let dir = tempfile::tempdir().unwrap();
/// # let dir = dir.path();
/// FileLog::open(dir)?.close();
/// let mut salvage = repair::salvage(Arc::new(FsStorage::existing(dir)?))?;
/// assert!(salvage.snapshot()?.is_none());
/// assert!(salvage.read()?.is_some()); // the opening
/// assert!(salvage.read()?.is_none());
/// assert_eq!(salvage.beyond()?, Position::new(2));
/// # Ok::<(), deedbook::log::file::OpenError>(())
/// ```
pub fn salvage(storage: Arc<dyn Storage>) -> Result<Salvage, OpenError> {
    let listing = directory::list(&*storage)?;
    if listing.segments.is_empty() && listing.snapshots.is_empty() {
        return Err(OpenError::Empty {
            path: storage.path().to_owned(),
        });
    }
    let log = find_log(&*storage, &listing)?;
    let horizon = find_snapshot(&*storage, &listing)?;
    let log_start = Position::ZERO.next();
    let first = listing.segments.first().copied().unwrap_or_default();
    if horizon.is_none() && first != log_start {
        return Err(ReadError::Gap {
            expected: log_start,
            found: first,
        }
        .into());
    }
    Ok(Salvage {
        reader: LogReader::new(storage.clone(), log, horizon.unwrap_or(log_start)),
        storage,
        listing,
        log,
        horizon,
        ready: VecDeque::new(),
        is_damaged: false,
    })
}

/// The id of the log, from all readable headers.
fn find_log(storage: &dyn Storage, listing: &Listing) -> Result<LogId, OpenError> {
    let mut log = None;
    let mut flaw = None;
    for &first in &listing.segments {
        match SegmentReader::open(storage, first, log) {
            Ok(segment) => log = Some(segment.log()),
            Err(error @ ReadError::Damaged { .. }) => flaw = Some(OpenError::Read(error)),
            Err(error) => return Err(error.into()),
        }
    }
    for &horizon in &listing.snapshots {
        match SnapshotReader::open(storage, horizon, log) {
            Ok(snapshot) => log = Some(snapshot.log()),
            Err(error @ SnapshotError::Damaged { .. }) => flaw = Some(OpenError::Snapshot(error)),
            Err(error) => return Err(error.into()),
        }
    }
    let empty = || OpenError::Empty {
        path: storage.path().to_owned(),
    };
    log.ok_or_else(|| flaw.unwrap_or_else(empty))
}

/// The horizon of the newest intact snapshot.
fn find_snapshot(
    storage: &dyn Storage,
    listing: &Listing,
) -> Result<Option<Position>, SnapshotError> {
    for &horizon in listing.snapshots.iter().rev() {
        let opened = SnapshotReader::open(storage, horizon, None);
        match opened.and_then(|mut reader| reader.verify()) {
            Ok(()) => return Ok(Some(horizon)),
            Err(SnapshotError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

impl Salvage {
    /// Returns the ID of the damaged log.
    #[must_use]
    pub fn log(&self) -> LogId {
        self.log
    }

    /// The newest intact snapshot. If there is none, the records start with the first one of the
    /// log.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if the snapshot has become unreadable.
    pub fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        let open = |horizon| SnapshotReader::open(&*self.storage, horizon, Some(self.log));
        let reader = self.horizon.map(open).transpose()?;
        Ok(reader.map(|reader| Box::new(reader) as Box<dyn SnapshotSource>))
    }

    /// Returns the next record after the snapshot, or `None` at the end. A torn write is omitted.
    ///
    /// # Errors
    ///
    /// Returns the error for the first corruption, after which nothing is readable.
    pub fn read(&mut self) -> Result<Option<(Position, Payload)>, ReadError> {
        if self.ready.is_empty() {
            let segments = &self.listing.segments;
            let read = self.reader.read(&|| Ok(segments.clone()));
            let read = match read {
                Ok(records) if records.is_empty() => self.check_length().map(|()| records),
                read => read,
            };
            self.is_damaged = read.is_err();
            self.ready = read?;
        }
        Ok(self.ready.pop_front())
    }

    /// Returns a position above all that the log could have used. After damage, it assumes one
    /// record for each byte of the last segment, which is more than can fit.
    ///
    /// The result is valid only if the last segment was neither removed nor truncated. If you
    /// cannot rule that out, use the Unix time in microseconds or this position, whichever is
    /// higher.
    ///
    /// # Errors
    ///
    /// [`OpenError::Storage`] if the size of a file cannot be read.
    pub fn beyond(&self) -> Result<Position, OpenError> {
        let newest = self.listing.snapshots.last().copied().unwrap_or_default();
        let beyond = self.reader.next().max(newest);
        if !self.is_damaged {
            return Ok(beyond);
        }
        let Some(&last) = self.listing.segments.last() else {
            return Ok(beyond);
        };
        let file = self.storage.open(&segment_name(last), Access::Read)?;
        Ok(beyond.max(Position::new(last.get().saturating_add(file.size()?))))
    }

    /// Fails if the last segment file was truncated. The reader alone would mistake that for a torn
    /// write, which loses nothing.
    fn check_length(&self) -> Result<(), ReadError> {
        self.listing.segments.last().map_or(Ok(()), |&last| {
            recovery::read_tail(&*self.storage, last, self.log)?.check_length()
        })
    }
}

/// Creates a log in an empty directory. It begins with a snapshot of everything below `next` and
/// continues at `next`. The log exists once the snapshot is committed. An
/// [`OwnershipLog`](crate::OwnershipLog) that opens it renews the fencing tokens below `next`.
///
/// # Errors
///
/// [`SnapshotError`] if the directory cannot be written.
pub fn create_log(
    target: Arc<dyn Storage>,
    log: LogId,
    next: Position,
    epoch: Epoch,
) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
    let writer = SnapshotWriter::create(target.clone(), log, next, epoch, 0)?;
    Ok(Box::new(NewLogSink {
        target,
        log,
        writer,
    }))
}

#[derive(Debug)]
struct NewLogSink {
    target: Arc<dyn Storage>,
    log: LogId,
    writer: SnapshotWriter,
}

impl SnapshotSink for NewLogSink {
    fn write_block(&mut self, block: &[u8]) -> Result<(), SnapshotError> {
        self.writer.write_block(block)
    }

    /// Publishes the snapshot, and then creates the log's first segment. A crash before the segment
    /// is created leaves a snapshot without a segment, which is not a valid log.
    fn commit(mut self: Box<Self>) -> Result<(), SnapshotError> {
        self.writer.write_footer()?;
        self.writer.sync()?;
        self.writer.publish()?;
        let first = self.writer.horizon();
        let header = Header {
            kind: Kind::Segment,
            log: self.log,
            start: first.get(),
            origin: 0,
        };
        let file = self.target.create(&segment_name(first))?;
        file.write_at(0, &header.encode())?;
        file.sync()?;
        self.target.sync()?;
        Ok(())
    }
}
