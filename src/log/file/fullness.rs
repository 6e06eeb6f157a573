//! Tells a reader whether the writer of a log is out of space, by the writer's own rules.

use super::builder::DEFAULT_SIZES;
use super::open_error::OpenError;
use super::spare::Spare;
use super::{directory, inspect};
use crate::storage::{Access, Storage};
use std::sync::Arc;

/// The size, in bytes, of a write that must fit for a log not to count as full: a few hundred
/// changes. A log whose writes are refused usually has some bytes left, so asking for a single byte
/// would miss it.
const WRITE_BYTES: u64 = 16 << 10;

/// Whether a log refuses entries for lack of space, or can neither grow nor be compacted.
/// `snapshot_bytes` is the space that its writer reserves for the table.
///
/// The files do not record the writer's settings, so this assumes the default sizes of segments.
///
/// # Errors
///
/// [`OpenError`] if the log cannot be read.
pub fn is_log_full(storage: &Arc<dyn Storage>, snapshot_bytes: u64) -> Result<bool, OpenError> {
    let spare = Spare::new(Arc::clone(storage), DEFAULT_SIZES, 0);
    let reserve = &spare.reserve;
    reserve.set_expected_bytes(snapshot_bytes);
    if let Some(&newest) = directory::list(&**storage)?.snapshots.last() {
        let file = storage.open(&directory::snapshot_name(newest), Access::Read)?;
        reserve.set_snapshot_bytes(file.size()?);
    }
    // The usual case is decided without reading the last segment.
    if reserve.allows(WRITE_BYTES) {
        return Ok(false);
    }

    let stat = inspect::stat(&**storage)?;
    let size = stat.segments.last().map_or(0, |last| last.bytes);
    if spare.is_reserved(size, stat.last_used_bytes) {
        return Ok(true);
    }
    let fits_segment = size >= stat.last_used_bytes + WRITE_BYTES && reserve.has_free_margin();
    let fits_spare = stat.spare_bytes >= WRITE_BYTES && !spare.is_reserved(stat.spare_bytes, 0);
    Ok(!fits_segment && !fits_spare)
}
