//! Verifies a log: reads every byte of every file, one file at a time.

use crate::ids::{Epoch, LogId, Position};
use crate::log::file::directory::{self, Listing};
use crate::log::file::open_error::OpenError;
use crate::log::file::recovery::{self, Cut};
use crate::log::file::segment::{SegmentReader, Step};
use crate::log::file::snapshot::SnapshotReader;
use crate::log::{ReadError, SnapshotError};
use crate::storage::{Access, Storage};
use std::path::PathBuf;

/// The maximum number of attempts to verify a directory that keeps changing. After that, a mismatch
/// counts as a fault.
const ATTEMPTS_MAX: u32 = 8;

/// The content of a log's files, and all faults in them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The ID of the log; `None` if no segment has a readable header.
    pub log: Option<LogId>,
    /// The segments, in order.
    pub segments: Vec<SegmentReport>,
    /// The snapshots, in order.
    pub snapshots: Vec<SnapshotReport>,
    /// A torn write at the end, which the next opening truncates. It is not corruption.
    pub cut: Option<Cut>,
    /// The fault in the sequence of segments, if any: for example, one is missing or belongs to
    /// another log.
    pub flaw: Option<ReadError>,
}

/// The result of verifying one segment file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentReport {
    /// The path of the segment file.
    pub path: PathBuf,
    /// The log position at which the segment begins.
    pub first: Position,
    /// The position after the segment's last readable record.
    pub end: Position,
    /// How many bytes the segment's header and frames take.
    pub used_bytes: u64,
    /// The fault found in the segment, or `None` if it is intact.
    pub flaw: Option<ReadError>,
}

/// The result of verifying one snapshot file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotReport {
    /// The first log position that the snapshot does not cover.
    pub horizon: Position,
    /// The epoch of the leader that wrote the snapshot, if the header is readable.
    pub epoch: Option<Epoch>,
    /// How many blocks are readable.
    pub block_count: u64,
    /// The fault found in the snapshot, or `None` if it is intact.
    pub flaw: Option<SnapshotError>,
}

impl Report {
    /// Whether all files are intact. A torn write at the end does not count as a fault.
    #[must_use]
    #[doc(alias = "is_intact")]
    pub fn is_sound(&self) -> bool {
        self.flaw.is_none()
            && self.segments.iter().all(|segment| segment.flaw.is_none())
            && self
                .snapshots
                .iter()
                .all(|snapshot| snapshot.flaw.is_none())
    }
}

/// Verifies a log by reading every byte of every file, and reports the faults.
///
/// # Errors
///
/// [`OpenError::Storage`] if the directory cannot be listed. The report lists damage.
pub fn verify(storage: &dyn Storage) -> Result<Report, OpenError> {
    let mut verification = Verification::begin(storage)?;
    while verification.step()? {}
    Ok(verification.finish())
}

/// A verification in progress. Each [`step`](Self::step) reads one file.
///
/// Verification works while another process writes: it skips files that are trimmed in the
/// meantime, and restarts if files were added or removed and the result is inconsistent.
#[derive(Debug)]
pub struct Verification<'a> {
    storage: &'a dyn Storage,
    listing: Listing,
    /// The first positions of the log's segments.
    segments: Vec<Position>,
    next: usize,
    attempts: u32,
    bytes_done: u64,
    bytes: u64,
    report: Report,
}

impl<'a> Verification<'a> {
    /// Starts a verification: lists the log's files, and reads the headers of its segments.
    ///
    /// # Errors
    ///
    /// [`OpenError::Storage`] if the directory cannot be listed.
    pub fn begin(storage: &'a dyn Storage) -> Result<Self, OpenError> {
        let listing = directory::list(storage)?;
        let mut verification = Self {
            storage,
            listing,
            segments: Vec::new(),
            next: 0,
            attempts: 0,
            bytes_done: 0,
            bytes: 0,
            report: Report::default(),
        };
        verification.restart();
        Ok(verification)
    }

    fn restart(&mut self) {
        let (chain, flaw) = match recovery::chain(self.storage, &self.listing, None) {
            Ok(chain) => (chain, None),
            Err(error) => (None, Some(error)),
        };
        self.report = Report {
            log: chain.as_ref().map(|chain| chain.log),
            flaw,
            ..Report::default()
        };
        self.segments = chain.map_or_else(|| self.listing.segments.clone(), |chain| chain.segments);
        self.next = 0;
        self.attempts += 1;
        self.bytes_done = 0;
        self.bytes = self.names().map(|name| self.size(&name)).sum();
    }

    fn names(&self) -> impl Iterator<Item = String> {
        let segments = self.segments.iter().copied().map(directory::segment_name);
        let snapshots = self.listing.snapshots.iter().copied();
        segments.chain(snapshots.map(directory::snapshot_name))
    }

    /// The size of a file, or zero if it cannot be opened. That error is reported later.
    fn size(&self, name: &str) -> u64 {
        let file = self.storage.open(name, Access::Read);
        file.and_then(|file| file.size()).unwrap_or(0)
    }

    /// The size of all files, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the total size of the files that have been verified so far, in bytes.
    #[must_use]
    pub fn bytes_done(&self) -> u64 {
        self.bytes_done
    }

    /// Verifies the next file. Returns `false` once the verification is complete.
    ///
    /// # Errors
    ///
    /// [`OpenError::Storage`] if the directory cannot be listed.
    pub fn step(&mut self) -> Result<bool, OpenError> {
        let Some(name) = self.names().nth(self.next) else {
            return self.check_consistency();
        };
        let size = self.size(&name);
        if let Some(&first) = self.segments.get(self.next) {
            let following = self.segments.get(self.next + 1).copied();
            let (segment, cut) = verify_segment(self.storage, first, following);
            if segment.flaw.is_none() || self.exists(&name)? {
                self.report.segments.push(segment);
                self.report.cut = cut;
            }
        } else if let Some(&horizon) = self.listing.snapshots.get(self.next - self.segments.len()) {
            let snapshot = verify_snapshot(self.storage, horizon, self.report.log);
            if snapshot.flaw.is_none() || self.exists(&name)? {
                self.report.snapshots.push(snapshot);
            }
        }
        self.next += 1;
        self.bytes_done += size;
        Ok(true)
    }

    fn exists(&self, name: &str) -> Result<bool, OpenError> {
        Ok(self.storage.list()?.iter().any(|other| other == name))
    }

    /// Checks that the files are consistent. If they are not, and the directory has changed,
    /// restarts the verification and returns `true`.
    fn check_consistency(&mut self) -> Result<bool, OpenError> {
        let newest = self.listing.snapshots.last().copied().unwrap_or_default();
        if let Some(last) = self.report.segments.last()
            && last.flaw.is_none()
            && self.report.flaw.is_none()
        {
            self.report.flaw = recovery::check_end(newest, last.end).err();
        }
        // If even the last segment was trimmed meanwhile, none of the current ones has been read.
        let last_read = self.report.segments.last().map(|last| &last.first);
        let has_end = last_read == self.segments.last();
        let is_clean = has_end && self.report.is_sound() && self.report.cut.is_none();
        if is_clean || self.attempts >= ATTEMPTS_MAX {
            return Ok(false);
        }
        let listing_now = directory::list(self.storage)?;
        if listing_now == self.listing {
            return Ok(false);
        }
        self.listing = listing_now;
        self.restart();
        Ok(true)
    }

    /// Ends the verification, and returns the report on the files read so far.
    #[must_use]
    pub fn finish(self) -> Report {
        self.report
    }
}

/// Verifies one segment, and returns its report and its torn write, if any. A segment with a
/// successor must hold frames up to the successor, then zeroes. The last segment may have a torn
/// end.
fn verify_segment(
    storage: &dyn Storage,
    first: Position,
    following: Option<Position>,
) -> (SegmentReport, Option<Cut>) {
    let mut report = SegmentReport {
        path: storage.path().join(directory::segment_name(first)),
        first,
        end: first,
        used_bytes: 0,
        flaw: None,
    };
    let cut = match following {
        Some(following) => report.read_sealed(storage, following).map(|()| None),
        None => report.read_last(storage),
    };
    match cut {
        Ok(cut) => (report, cut),
        Err(flaw) => {
            report.flaw = Some(flaw);
            (report, None)
        }
    }
}

impl SegmentReport {
    fn read_sealed(&mut self, storage: &dyn Storage, following: Position) -> Result<(), ReadError> {
        let mut reader = SegmentReader::open(storage, self.first, None)?;
        loop {
            self.end = reader.next();
            self.used_bytes = reader.offset();
            match reader.check_frame()? {
                Step::Frame(_) => {}
                Step::Invalid(found) => return Err(reader.damaged(found)),
                Step::Unwritten => break,
            }
        }
        if reader.trailing_bytes()? > 0 {
            return Err(reader.damaged("non-zero bytes after the last frame"));
        }
        if reader.next() != following {
            return Err(ReadError::Gap {
                expected: reader.next(),
                found: following,
            });
        }
        Ok(())
    }

    fn read_last(&mut self, storage: &dyn Storage) -> Result<Option<Cut>, ReadError> {
        let reader = SegmentReader::open(storage, self.first, None)?;
        let tail = recovery::read_tail(storage, self.first, reader.log())?;
        self.end = tail.next();
        self.used_bytes = tail.used_bytes();
        tail.check_length()?;
        Ok(tail.cut().cloned())
    }
}

fn verify_snapshot(storage: &dyn Storage, horizon: Position, log: Option<LogId>) -> SnapshotReport {
    let mut report = SnapshotReport {
        horizon,
        epoch: None,
        block_count: 0,
        flaw: None,
    };
    match SnapshotReader::open(storage, horizon, log) {
        Ok(mut reader) => {
            report.epoch = Some(reader.epoch());
            report.flaw = reader.verify().err();
            report.block_count = reader.block_count();
        }
        Err(error) => report.flaw = Some(error),
    }
    report
}
