//! What the file system says about a file log.

use crate::engine::WriteRefusal;
use deedbook::clock::UnixTime;
use deedbook::ids::Position;
use deedbook::internal::is_log_full;
use deedbook::log::file::inspect;
use deedbook::storage::{FsStorage, Storage};
use deedbook::table::Table;
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

/// None if there is room, or if that is unknown. A read-only mount is no sign of trouble, because
/// the brokers may have another mount.
pub(super) fn write_refusal(directory: &Path, table: &Table) -> Option<WriteRefusal> {
    let storage: Arc<dyn Storage> = Arc::new(FsStorage::existing(directory).ok()?);
    let is_full = is_log_full(&storage, table.snapshot_bytes_estimate()).ok()?;
    is_full.then_some(WriteRefusal {
        cause: "The disk is too full for the log to grow",
        advice: "Free space on it, but delete no file of the log. Brokers recover by themselves.",
    })
}

/// When the file of a snapshot was written. No entry that it covers is newer, also in a copy.
pub(super) fn snapshot_time(directory: &Path, horizon: Position) -> Option<UnixTime> {
    let stat = inspect::stat(&FsStorage::existing(directory).ok()?).ok()?;
    let snapshot = stat.snapshots.iter().find(|file| file.horizon == horizon)?;
    let modified = snapshot.path.metadata().ok()?.modified().ok()?;
    let seconds = modified.duration_since(UNIX_EPOCH).ok()?.as_secs();
    Some(UnixTime::new(seconds))
}
