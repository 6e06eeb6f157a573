//! Remembers the position at which a restore, a copy or a repair created a log.
//!
//! The original may have issued any lower fencing token, so an `OwnershipLog` renews those. The first
//! segment shows the position: it has no predecessor, and starts above 1. Any writer can trim that
//! segment before the renewal is complete, so a trim leaves an empty marker file in its place.
//! The marker stays, because only the table shows whether old tokens remain.

use super::directory::{Listing, restored_name};
use super::segment::SegmentReader;
use crate::ids::Position;
use crate::storage::{self, Storage};

/// Returns the position at which the log was last restored, or `None` if it never was. `oldest` is
/// the first retained segment.
pub(super) fn find(listing: &Listing, oldest: &SegmentReader) -> Option<Position> {
    let first = oldest.first();
    if oldest.previous() == Position::ZERO {
        return (first > Position::ZERO.next()).then_some(first);
    }
    marked(listing, first)
}

/// Returns the position of the last restore according to the marker files, for a log whose retained
/// segments begin at `first`.
pub(super) fn marked(listing: &Listing, first: Position) -> Option<Position> {
    // A marker with a higher position is left from another log in this directory.
    listing
        .restores
        .iter()
        .copied()
        .rfind(|start| *start < first)
}

/// Durably creates the marker file that records a restore at `start`. Call it before the segment at
/// `start` is removed.
pub(super) fn mark(
    storage: &dyn Storage,
    listing: &Listing,
    start: Position,
) -> Result<(), storage::Error> {
    if !listing.restores.contains(&start) {
        storage.create(&restored_name(start))?.sync()?;
    }
    storage.sync()
}
