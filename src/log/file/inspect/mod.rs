//! Inspects a log's files without opening the log, and reports every record and every fault with
//! its location.
//!
//! Inspection only reads and takes no lock, so it works while another process writes. A write in
//! progress may then look like a torn write.

mod stat;
mod verify;

pub use stat::{SegmentStat, SnapshotStat, Stat, stat};
pub use verify::{Report, SegmentReport, SnapshotReport, Verification, verify};

use super::open_error::OpenError;
use super::reader::LogReader;
use super::{directory, recovery};
use crate::ids::Position;
use crate::log::{Payload, ReadError};
use crate::storage::Storage;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

/// A record of a file log, with its position and its location on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRecord {
    /// The position of the record in the log.
    pub position: Position,
    /// The segment file that holds the record.
    pub path: PathBuf,
    /// Where the record's frame begins in the segment, in bytes. Records that were written together
    /// share a frame.
    pub offset: u64,
    /// The entry or membership record.
    pub payload: Payload,
}

/// All retained records of a log, in order. Ends at the current end of the log, at a torn write, or
/// with the first error.
#[derive(Debug)]
pub struct Records {
    storage: Arc<dyn Storage>,
    reader: LogReader,
    ready: VecDeque<StoredRecord>,
    has_failed: bool,
}

/// Starts reading all retained records.
///
/// # Errors
///
/// [`OpenError::Empty`] if there is no log; [`OpenError`] if it cannot be read.
///
/// # Examples
///
/// ```
/// use deedbook::log::file::{FileLog, inspect};
/// use deedbook::log::{Member, Payload};
/// use deedbook::storage::FsStorage;
/// use std::sync::Arc;
///
/// # let dir = tempfile::tempdir().unwrap();
/// # let dir = dir.path();
/// FileLog::open(dir)?.close();
/// let records: Vec<_> = inspect::records(Arc::new(FsStorage::existing(dir)?))?.collect();
/// assert_eq!(records[0].as_ref().unwrap().payload, Payload::Member(Member::Opened));
/// # Ok::<(), deedbook::log::file::OpenError>(())
/// ```
pub fn records(storage: Arc<dyn Storage>) -> Result<Records, OpenError> {
    records_from(storage, Position::ZERO)
}

/// Starts reading the retained records from a position. Only the headers of earlier files are read.
///
/// # Errors
///
/// As [`records`].
pub fn records_from(storage: Arc<dyn Storage>, from: Position) -> Result<Records, OpenError> {
    let chain = directory::read_with_retry(&*storage, |listing| {
        recovery::require_chain(&*storage, listing)
    })?;
    let first = chain.segments.first().copied().unwrap_or_default();
    Ok(Records {
        reader: LogReader::new(storage.clone(), chain.log, first.max(from)),
        storage,
        ready: VecDeque::new(),
        has_failed: false,
    })
}

impl Iterator for Records {
    type Item = Result<StoredRecord, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ready.is_empty() && !self.has_failed {
            let storage = &*self.storage;
            match self.reader.read(&|| directory::segments(storage)) {
                Ok(payloads) => {
                    let segment = self.reader.segment()?;
                    let path = segment.path().to_owned();
                    let offset = segment.frame_offset();
                    self.ready = payloads
                        .into_iter()
                        .map(|(position, payload)| StoredRecord {
                            position,
                            path: path.clone(),
                            offset,
                            payload,
                        })
                        .collect();
                }
                Err(error) => {
                    self.has_failed = true;
                    return Some(Err(error));
                }
            }
        }
        self.ready.pop_front().map(Ok)
    }
}
