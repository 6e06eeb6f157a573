//! Recovery: finds a log's segments, the end of the last one, and what a crash left behind.
//!
//! Only the last segment can have a torn end, so only it is read. A torn last write is truncated
//! and reported. Every other difference from what was written is damage.

use super::directory::{self, Listing};
use super::frame::SyncState;
use super::open_error::OpenError;
use super::restored;
use super::segment::{SegmentReader, Step, TRUNCATED};
use super::snapshot::SnapshotReader;
use super::writer::ActiveSegment;
use crate::ids::{LogId, Position};
use crate::log::codec::Dictionary;
use crate::log::{ReadError, SnapshotError};
use crate::storage::{self, Access, Storage, write_zeroes};
use std::path::PathBuf;

/// A torn write that a crash left at the end of a log, and that was truncated. It held no
/// acknowledged data, unless the durability setting allows the loss of acknowledged appends.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "TornWrite")]
pub struct Cut {
    /// The segment file that holds the torn write.
    pub path: PathBuf,
    /// The byte offset in the segment at which the torn write begins.
    pub offset: u64,
    /// The length of the torn write in bytes, from `offset` to the last non-zero byte.
    pub bytes: u64,
    /// The position at which the torn write would have started. It will be reused.
    pub position: Position,
}

/// The retained segments of a log, by their first positions.
#[derive(Clone, Debug)]
pub(super) struct Chain {
    pub(super) log: LogId,
    pub(super) segments: Vec<Position>,
    /// Segments that a trim removed and a crash brought back.
    pub(super) leftovers: Vec<Position>,
    /// The position at which a restore, a copy or a repair created the log, if one did.
    pub(super) restored_at: Option<Position>,
}

/// The state at the end of a recovered or new log, from which the writer continues.
#[derive(Debug)]
pub(super) struct LogEnd {
    pub(super) segment: ActiveSegment,
    pub(super) next: Position,
    pub(super) dictionary: Dictionary,
    pub(super) cut: Option<Cut>,
}

/// Lists the log's segments in order, and checks by their headers that none is missing. Returns
/// `None` if there is no log yet.
///
/// Each header names the segment before it. So a missing segment is found without reading the
/// others. The newest snapshot must cover everything before the first segment.
pub(super) fn chain(
    storage: &dyn Storage,
    listing: &Listing,
    log: Option<LogId>,
) -> Result<Option<Chain>, ReadError> {
    let Some(&first) = listing.segments.first() else {
        // The newest segment is never removed, so a snapshot without a segment is damage.
        return match listing.snapshots.last() {
            None => Ok(None),
            Some(&expected) => Err(ReadError::Gap {
                expected,
                found: Position::ZERO,
            }),
        };
    };
    let horizon = listing.snapshots.last().copied().unwrap_or_default();
    let head = SegmentReader::open(storage, first, log)?;
    let mut chain = Chain {
        log: head.log(),
        segments: vec![first],
        leftovers: Vec::new(),
        restored_at: restored::find(listing, &head),
    };
    let mut last = first;
    for &first in listing.segments.iter().skip(1) {
        let segment = SegmentReader::open(storage, first, Some(chain.log))?;
        if segment.previous() != last {
            if first > horizon {
                return Err(ReadError::Gap {
                    expected: segment.previous(),
                    found: last,
                });
            }
            // A snapshot covers everything before this segment, so the missing segments were being
            // trimmed.
            chain.leftovers.append(&mut chain.segments);
            chain.restored_at = restored::find(listing, &segment);
        }
        chain.segments.push(first);
        last = first;
    }
    // A snapshot must cover everything that was trimmed.
    let covered = horizon.max(Position::ZERO.next());
    match chain.segments.first() {
        Some(&found) if found > covered => Err(ReadError::Gap {
            expected: covered,
            found,
        }),
        _ => Ok(Some(chain)),
    }
}

/// Returns the log's validated sequence of segments, or [`OpenError::Empty`] if there is no log.
pub(super) fn require_chain(storage: &dyn Storage, listing: &Listing) -> Result<Chain, OpenError> {
    chain(storage, listing, None)?.ok_or_else(|| OpenError::Empty {
        path: storage.path().to_owned(),
    })
}

/// Renames damaged snapshots, so that the newest intact one is used instead. Returns the new paths.
///
/// # Errors
///
/// Fails with the snapshot's error if the log cannot do without it, because the entries after the
/// next older snapshot are gone.
pub(super) fn quarantine_damaged_snapshots(
    storage: &dyn Storage,
    listing: &mut Listing,
) -> Result<Vec<PathBuf>, OpenError> {
    let mut damaged = Vec::new();
    for &horizon in &listing.snapshots {
        let opened = SnapshotReader::open(storage, horizon, None);
        match opened.and_then(|mut reader| reader.verify()) {
            Ok(()) => {}
            Err(error @ SnapshotError::Damaged { .. }) => damaged.push((horizon, error)),
            Err(error) => return Err(error.into()),
        }
    }
    let is_damaged = |horizon: &Position| damaged.iter().any(|(other, _)| other == horizon);
    listing.snapshots.retain(|horizon| !is_damaged(horizon));
    let Some((_, newest)) = damaged.last() else {
        return Ok(Vec::new());
    };
    chain(storage, listing, None).map_err(|error| match error {
        ReadError::Gap { .. } => newest.clone().into(),
        error => OpenError::Read(error),
    })?;
    let mut paths = Vec::new();
    for (horizon, _) in &damaged {
        let name = directory::damaged_name(*horizon);
        storage.rename(&directory::snapshot_name(*horizon), &name)?;
        paths.push(storage.path().join(name));
    }
    storage.sync()?;
    Ok(paths)
}

/// Checks that a log reaches the horizon of its newest snapshot, damaged or not. If it ended
/// earlier, positions would be used twice.
pub(super) fn check_end(expected: Position, end: Position) -> Result<(), ReadError> {
    if end < expected {
        let found = end;
        return Err(ReadError::Gap { expected, found });
    }
    Ok(())
}

/// The last segment of a log, read up to the end of its last valid frame.
pub(super) struct LastSegment {
    reader: SegmentReader,
    /// The offset of the last frame with the flag `SYNCED_BEFORE`.
    synced_to: u64,
    cut: Option<Cut>,
    ends_inside_frame: bool,
}

/// Reads the last segment, and tells a torn end from damage. Changes nothing.
///
/// Another process may be writing, so anything that looks like damage is read again before it is
/// reported.
pub(super) fn read_tail(
    storage: &dyn Storage,
    first: Position,
    log: LogId,
) -> Result<LastSegment, ReadError> {
    let mut reader = SegmentReader::open(storage, first, Some(log))?;
    let mut synced_to = reader.offset();
    let mut step = reader.check_frame()?;
    let bytes = loop {
        let found = match step {
            Step::Frame(frame) => {
                if frame.before == SyncState::Synced {
                    synced_to = frame.offset;
                }
                step = reader.check_frame()?;
                continue;
            }
            Step::Unwritten => "zeroes where a frame is expected",
            Step::Invalid(found) => found,
        };
        let bytes = reader.trailing_bytes()?;
        if bytes == 0 {
            break 0;
        }
        let was_synced = reader.find_synced_frame()?.is_some();
        step = reader.check_frame()?;
        match step {
            Step::Frame(_) => {}
            _ if was_synced => return Err(reader.damaged(found)),
            _ => break bytes,
        }
    };
    let cut = (bytes > 0).then(|| Cut {
        path: reader.path().to_owned(),
        offset: reader.offset(),
        bytes,
        position: reader.next(),
    });
    Ok(LastSegment {
        reader,
        synced_to,
        cut,
        ends_inside_frame: matches!(step, Step::Invalid(TRUNCATED)),
    })
}

impl LastSegment {
    pub(super) fn cut(&self) -> Option<&Cut> {
        self.cut.as_ref()
    }

    /// Fails if the segment file ends inside a frame. A crash cannot cause that, because the file's
    /// size is synced before frames are written. The first frame is exempt, because releases up to
    /// 0.10.0 enlarge a segment for it without a sync.
    ///
    /// Call this before the end of the segment is overwritten or left out of a copy. Afterwards the
    /// log would look intact, and would issue the lost positions again. Readers skip this check, so
    /// that a truncated backup can be restored.
    pub(super) fn check_length(&self) -> Result<(), ReadError> {
        if self.ends_inside_frame && self.next() > self.reader.first() {
            return Err(self.reader.damaged(TRUNCATED));
        }
        Ok(())
    }

    pub(super) fn next(&self) -> Position {
        self.reader.next()
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.reader.offset()
    }

    /// Prepares the segment for writing: fills the rest with zeroes, and makes everything before it
    /// durable.
    ///
    /// The bytes may have come from the cache of the operating system although an earlier sync
    /// failed. Only writing and syncing them again proves that they are on the disk. A crash
    /// meanwhile leaves the same bytes, or a torn end that the next opening cuts off.
    pub(super) fn repair(self, storage: &dyn Storage) -> Result<LogEnd, storage::Error> {
        let name = directory::segment_name(self.reader.first());
        let file = storage.open(&name, Access::Write)?;
        // Reading the metadata after the write would make the next sync write new timestamps.
        let size = file.size()?;
        let end = self.reader.offset();
        let bytes = usize::try_from(end - self.synced_to).unwrap_or(usize::MAX);
        let mut unsynced = vec![0; bytes];
        file.read_at(self.synced_to, &mut unsynced)?;
        file.write_at(self.synced_to, &unsynced)?;
        if let Some(cut) = &self.cut {
            write_zeroes(&*file, cut.offset, cut.offset + cut.bytes)?;
        }
        file.sync()?;
        Ok(LogEnd {
            segment: ActiveSegment {
                size,
                file,
                first: self.reader.first(),
                offset: end,
            },
            next: self.reader.next(),
            cut: self.cut,
            dictionary: self.reader.into_dictionary(),
        })
    }
}
