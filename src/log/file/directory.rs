//! The file names in a log's directory. There is no manifest: names and headers hold all metadata.

use crate::ids::Position;
use crate::log::ReadError;
use crate::storage::{self, Storage};

/// The file name of the next segment while it is being prepared: zeroed, or a retired segment that
/// still holds old frames.
pub(super) const SPARE_RAW: &str = "spare.raw";

/// The file name of the next segment once it is filled with zeroes and synced.
pub(super) const SPARE_READY: &str = "spare.ready";

const SEGMENT: &str = "log";
const SNAPSHOT: &str = "snapshot";
/// The file extension of a snapshot that is being written. Such a file is discarded after a crash.
const PART: &str = "part";
/// The file extension of the marker that, after a trim, replaces the first segment of a restored
/// log.
const RESTORED: &str = "restored";
const DIGITS: usize = 20;

/// The suffix of a damaged snapshot that was set aside.
const DAMAGED: &str = "damaged";

/// The maximum number of attempts to read a directory that keeps changing.
const ATTEMPTS_MAX: usize = 8;

/// The files in a log's directory, grouped by kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Listing {
    /// The first positions of segments, in order.
    pub(super) segments: Vec<Position>,
    /// The horizons of snapshots, in order.
    pub(super) snapshots: Vec<Position>,
    /// The file names of snapshots that were never committed.
    pub(super) parts: Vec<String>,
    /// The positions at which the log was restored, according to its marker files, in order.
    pub(super) restores: Vec<Position>,
}

pub(super) fn segment_name(first: Position) -> String {
    format!("{first:0DIGITS$}.{SEGMENT}")
}

pub(super) fn snapshot_name(horizon: Position) -> String {
    format!("{horizon:0DIGITS$}.{SNAPSHOT}")
}

pub(super) fn restored_name(start: Position) -> String {
    format!("{start:0DIGITS$}.{RESTORED}")
}

/// Returns the temporary file name of a snapshot that is being written. `attempt` makes it unique
/// within this process.
pub(super) fn part_name(horizon: Position, attempt: u64) -> String {
    format!("{horizon:0DIGITS$}-{attempt}.{PART}")
}

/// The name for a damaged snapshot that is set aside. No reader looks for such a name.
pub(super) fn damaged_name(horizon: Position) -> String {
    format!("{}.{DAMAGED}", snapshot_name(horizon))
}

/// The first positions of all segments, in order.
pub(super) fn segments(storage: &dyn Storage) -> Result<Vec<Position>, ReadError> {
    Ok(list(storage)?.segments)
}

/// Reads files of a directory to which another process may write. Between the listing and the read
/// a file may be trimmed or reused, and a listing may miss new files. So a failed read is retried
/// as long as the listing changes.
pub(super) fn read_with_retry<T, E: From<storage::Error>>(
    storage: &dyn Storage,
    mut read: impl FnMut(&Listing) -> Result<T, E>,
) -> Result<T, E> {
    let mut listing = list(storage)?;
    for _ in 1..ATTEMPTS_MAX {
        let result = read(&listing);
        if result.is_ok() {
            return result;
        }
        let listing_now = list(storage)?;
        if listing_now == listing {
            return result;
        }
        listing = listing_now;
    }
    read(&listing)
}

/// Lists a directory. Files with other names are not part of the log and stay untouched.
pub(super) fn list(storage: &dyn Storage) -> Result<Listing, storage::Error> {
    let mut listing = Listing::default();
    for name in storage.list()? {
        match name.rsplit_once('.') {
            Some((stem, SEGMENT)) => listing.segments.extend(parse_position(stem)),
            Some((stem, SNAPSHOT)) => listing.snapshots.extend(parse_position(stem)),
            Some((stem, RESTORED)) => listing.restores.extend(parse_position(stem)),
            Some((stem, PART)) if is_part_stem(stem) => listing.parts.push(name),
            _ => {}
        }
    }
    // The storage sorts the names, and they all have the same width.
    Ok(listing)
}

/// Returns whether a file stem has the form that [`part_name`] produces. The extension is not
/// enough: such files get deleted, and other programs use it for their unfinished downloads and
/// copies.
fn is_part_stem(stem: &str) -> bool {
    stem.split_once('-').is_some_and(|(horizon, attempt)| {
        let is_number = !attempt.is_empty() && attempt.bytes().all(|byte| byte.is_ascii_digit());
        is_number && parse_position(horizon).is_some()
    })
}

fn parse_position(stem: &str) -> Option<Position> {
    let is_well_formed = stem.len() == DIGITS && stem.bytes().all(|byte| byte.is_ascii_digit());
    is_well_formed.then(|| stem.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::MemoryStorage;

    #[test]
    fn listing_ignores_foreign_file_names() {
        let storage = MemoryStorage::new();
        for name in [
            &segment_name(Position::new(7)),
            &segment_name(Position::new(u64::MAX)),
            &snapshot_name(Position::new(100)),
            &part_name(Position::new(9), 2),
            &restored_name(Position::new(5)),
            SPARE_RAW,
            "8.log",
            "0000000000000000000x.log",
            "+0000000000000000007.log",
            "99999999999999999999.log",
            "00000000000000000009.log.bak",
        ] {
            storage.create(name).unwrap();
        }
        let expected = Listing {
            segments: vec![Position::new(7), Position::new(u64::MAX)],
            snapshots: vec![Position::new(100)],
            parts: vec![part_name(Position::new(9), 2)],
            restores: vec![Position::new(5)],
        };
        assert_eq!(list(&storage).unwrap(), expected);
        assert_eq!(segment_name(Position::new(42)), "00000000000000000042.log");
    }
}
