//! Copies a log file by file, even while another process writes it.

use super::directory::{self, Listing, restored_name, segment_name, snapshot_name};
use super::header::{Header, Kind};
use super::inspect;
use super::open_error::OpenError;
use super::recovery;
use super::restored;
use super::segment::{SegmentReader, Step};
use super::snapshot::{SnapshotReader, SnapshotWriter};
use crate::ids::{LogId, Position};
use crate::log::{ReadError, SnapshotSource};
use crate::storage::{self, Access, Lock, Storage};
use std::path::PathBuf;
use std::sync::Arc;

/// The maximum number of attempts to copy a live log that keeps removing files.
const ATTEMPTS_MAX: u32 = 8;

/// How many bytes to copy at a time.
const CHUNK_BYTES: usize = 256 * 1024;

/// Whether a copy keeps the ID of the original log, or gets a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identity {
    /// The copy keeps the original's log ID. It is a backup, which may be read or restored, but
    /// must never be written.
    Same,
    /// The copy gets a new log ID, and its own history from the position where it ends. Later
    /// positions of the original refer to different entries, so readers of the original reject the
    /// copy.
    ///
    /// The copy issues those positions again, and with them the original's fencing tokens. To
    /// continue safely, save the table to [`create_log`](super::repair::create_log) at a position
    /// above all of them, as `deedbook log restore` does.
    #[deprecated(note = "repeats fencing tokens; use `deedbook log restore` or `create_log`")]
    New,
}

/// Why a log cannot be copied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CopyError {
    /// The log cannot be read, or the copy cannot be written; the path in the error shows which.
    /// Corrupt data is never copied.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The target directory is not empty.
    #[error("{} is not empty; specify an empty or new directory", path.display())]
    NotEmpty {
        /// The target directory.
        path: PathBuf,
    },
    /// The log was trimmed faster than it could be copied.
    #[error("{} was trimmed while it was copied, {attempts} times; try again later", path.display())]
    Overtaken {
        /// The directory of the log that was being copied.
        path: PathBuf,
        /// How many attempts were made.
        attempts: u32,
    },
}

impl From<storage::Error> for CopyError {
    fn from(error: storage::Error) -> Self {
        Self::Open(error.into())
    }
}

/// The summary of a finished copy of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copied {
    /// The log ID of the copy.
    pub log: LogId,
    /// The first position that the copy retains.
    pub first: Position,
    /// The position after the copy's last record.
    pub end: Position,
    /// The horizon of the copy's newest snapshot, or zero without one.
    pub horizon: Position,
    /// How many files the copy has.
    pub files: usize,
    /// The total size of the copy's files, in bytes.
    pub bytes: u64,
}

/// A copy of a file log in progress. Each [`step`](Self::step) copies one file.
///
/// The copy holds everything that was acknowledged when it started. Another process may write,
/// rotate and compact concurrently. Every frame and block is verified. An unfinished copy may look
/// like an older log, so write to a temporary directory and rename it at the end.
#[derive(Debug)]
pub struct Copying {
    source: Arc<dyn Storage>,
    target: Arc<dyn Storage>,
    attempts: u32,
    plan: Plan,
    next: usize,
    copied: Copied,
    /// The lock of the target directory, which keeps other writers out.
    _lock: Box<dyn Lock>,
}

/// The files to copy, as they were listed at the start of the current attempt.
#[derive(Debug)]
struct Plan {
    listing: Listing,
    files: Vec<PlannedFile>,
    /// The end of the source log when its files were listed. A copy that ends earlier is
    /// incomplete.
    end_min: Position,
    log: LogId,
}

#[derive(Clone, Copy, Debug)]
struct PlannedFile {
    kind: FileKind,
    bytes: u64,
}

#[derive(Clone, Copy, Debug)]
enum FileKind {
    Segment {
        first: Position,
        following: Option<Position>,
    },
    Snapshot {
        horizon: Position,
    },
    /// The empty marker file that records the position at which the log was restored.
    Restored {
        start: Position,
    },
}

impl Plan {
    /// Lists the files to copy: the segments oldest first, which is the order in which a trim
    /// removes them, and then the other files.
    fn new(source: &dyn Storage) -> Result<Self, OpenError> {
        let listing = directory::list(source)?;
        let stat = inspect::stat(source)?;
        let mut files = Vec::new();
        for (index, segment) in stat.segments.iter().enumerate() {
            let following = stat.segments.get(index + 1).map(|segment| segment.first);
            files.push(PlannedFile {
                kind: FileKind::Segment {
                    first: segment.first,
                    following,
                },
                bytes: segment.bytes,
            });
        }
        for snapshot in &stat.snapshots {
            // A snapshot is useless without the entries after it.
            if snapshot.horizon >= stat.first() {
                files.push(PlannedFile {
                    kind: FileKind::Snapshot {
                        horizon: snapshot.horizon,
                    },
                    bytes: snapshot.bytes,
                });
            }
        }
        // The first listing may be older than a trim that has replaced a segment with a marker.
        if let Some(start) = restored::marked(&directory::list(source)?, stat.first()) {
            let kind = FileKind::Restored { start };
            files.push(PlannedFile { kind, bytes: 0 });
        }
        Ok(Self {
            listing,
            files,
            end_min: stat.end,
            log: stat.log,
        })
    }
}

impl Copying {
    /// Starts copying the log in `source` to `target`, which must be empty.
    ///
    /// # Errors
    ///
    /// [`CopyError`] if the source cannot be read, or the target cannot be locked or is not empty.
    pub fn begin(
        source: Arc<dyn Storage>,
        target: Arc<dyn Storage>,
        identity: Identity,
    ) -> Result<Self, CopyError> {
        let plan = Plan::new(&*source)?;
        let lock = target.lock()?;
        if !target.list()?.is_empty() {
            return Err(CopyError::NotEmpty {
                path: target.path().to_owned(),
            });
        }
        let log = match identity {
            Identity::Same => plan.log,
            #[expect(deprecated, reason = "released programs use it")]
            Identity::New => LogId::random(),
        };
        Ok(Self {
            source,
            target,
            attempts: 1,
            copied: Copied::empty(log),
            plan,
            next: 0,
            _lock: lock,
        })
    }

    /// The approximate number of bytes to read.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.plan.files.iter().map(|file| file.bytes).sum()
    }

    /// Returns the total size of the source files that have been copied so far, in bytes.
    #[must_use]
    pub fn bytes_done(&self) -> u64 {
        let done = self.plan.files.iter().take(self.next);
        done.map(|file| file.bytes).sum()
    }

    /// Copies the next file and returns `None`. Once no file is left, makes the copy durable and
    /// returns its summary.
    ///
    /// # Errors
    ///
    /// [`CopyError`]. The files in the target are then unusable.
    pub fn step(&mut self) -> Result<Option<Copied>, CopyError> {
        let Some(file) = self.plan.files.get(self.next).copied() else {
            self.target.sync()?;
            return Ok(Some(self.copied.clone()));
        };
        let copied = match file.kind {
            FileKind::Segment { first, following } => self.copy_segment(first, following),
            FileKind::Snapshot { horizon } => self.copy_snapshot(horizon),
            FileKind::Restored { start } => self.copy_marker(start),
        };
        match copied {
            Ok(()) => self.next += 1,
            Err(error) => self.restart(error)?,
        }
        Ok(None)
    }

    /// Handles an `error` that occurred while copying. If the source's list of files has changed
    /// meanwhile, empties the target and starts the copy again, unless no attempts are left.
    /// Otherwise returns `error`.
    fn restart(&mut self, error: OpenError) -> Result<(), CopyError> {
        let listing_now = directory::list(&*self.source)?;
        if listing_now == self.plan.listing {
            return Err(error.into());
        }
        if self.attempts == ATTEMPTS_MAX {
            return Err(CopyError::Overtaken {
                path: self.source.path().to_owned(),
                attempts: self.attempts,
            });
        }
        for name in self.target.list()? {
            self.target.remove(&name)?;
        }
        self.attempts += 1;
        self.plan = Plan::new(&*self.source)?;
        self.next = 0;
        self.copied = Copied::empty(self.copied.log);
        Ok(())
    }

    /// Copies the raw bytes of a segment, then reads the copy and truncates it after its last
    /// complete frame.
    fn copy_segment(
        &mut self,
        first: Position,
        following: Option<Position>,
    ) -> Result<(), OpenError> {
        let name = segment_name(first);
        let header = SegmentReader::open(&*self.source, first, Some(self.plan.log))?;
        let header = Header {
            kind: Kind::Segment,
            log: self.copied.log,
            start: first.get(),
            origin: header.previous().get(),
        };
        let source_file = self.source.open(&name, Access::Read)?;
        let target_file = self.target.create(&name)?;
        let size = source_file.size()?;
        let mut chunk = vec![0; CHUNK_BYTES];
        let mut offset = 0;
        while offset < size {
            let count = source_file.read_at(offset, &mut chunk)?;
            if count == 0 {
                break;
            }
            target_file.write_at(offset, chunk.get(..count).unwrap_or_default())?;
            offset += count as u64;
        }
        target_file.write_at(0, &header.encode())?;
        let mut reader = SegmentReader::open(&*self.target, first, Some(self.copied.log))?;
        while let Step::Frame(_) = reader.check_frame()? {}
        let end = reader.next();
        let used = reader.offset();
        if following.map_or(end < self.plan.end_min, |following| end != following) {
            let found = following.unwrap_or(self.plan.end_min);
            let expected = end;
            return Err(self
                .diagnose_segment(first, following)?
                .unwrap_or(ReadError::Gap { expected, found }))?;
        }
        if following.is_none() && reader.trailing_bytes()? > 0 {
            recovery::read_tail(&*self.source, first, self.plan.log)?.check_length()?;
        }
        target_file.set_size(used)?;
        target_file.sync()?;
        self.copied.add_file(used);
        if self.copied.first == Position::ZERO {
            self.copied.first = first;
        }
        self.copied.end = end;
        Ok(())
    }

    /// Looks for damage in a segment of the source.
    fn diagnose_segment(
        &self,
        first: Position,
        following: Option<Position>,
    ) -> Result<Option<ReadError>, OpenError> {
        let mut reader = SegmentReader::open(&*self.source, first, Some(self.plan.log))?;
        loop {
            match reader.check_frame()? {
                Step::Frame(_) => {}
                Step::Invalid(found) => return Ok(Some(reader.damaged(found))),
                Step::Unwritten if following.is_none() => {
                    recovery::read_tail(&*self.source, first, self.plan.log)?;
                    return Ok(None);
                }
                Step::Unwritten => return Ok(None),
            }
        }
    }

    fn copy_snapshot(&mut self, horizon: Position) -> Result<(), OpenError> {
        let mut reader = SnapshotReader::open(&*self.source, horizon, Some(self.plan.log))?;
        let target = Arc::clone(&self.target);
        let log = self.copied.log;
        let mut writer = SnapshotWriter::create(target, log, horizon, reader.epoch(), 0)?;
        while let Some(block) = reader.next_block()? {
            writer.write_block(&block)?;
        }
        writer.write_footer()?;
        writer.sync()?;
        writer.publish()?;
        let file = self.target.open(&snapshot_name(horizon), Access::Read)?;
        self.copied.add_file(file.size()?);
        self.copied.horizon = horizon;
        Ok(())
    }

    fn copy_marker(&mut self, start: Position) -> Result<(), OpenError> {
        self.target.create(&restored_name(start))?.sync()?;
        self.copied.add_file(0);
        Ok(())
    }
}

impl Copied {
    fn empty(log: LogId) -> Self {
        Self {
            log,
            first: Position::ZERO,
            end: Position::ZERO,
            horizon: Position::ZERO,
            files: 0,
            bytes: 0,
        }
    }

    fn add_file(&mut self, bytes: u64) {
        self.files += 1;
        self.bytes += bytes;
    }
}
