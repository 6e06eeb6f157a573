//! What the file system says about a file log.

use crate::engine::WriteRefusal;
use deedbook::clock::UnixTime;
use deedbook::ids::Position;
use deedbook::internal::is_log_full;
use deedbook::log::file::inspect;
use deedbook::storage::{FsStorage, Storage};
use deedbook::table::Table;
use std::fs::Metadata;
use std::path::Path;
use std::sync::Arc;

/// Reports a volume that is too full for the log. Returns `None` if there is room, or if that is
/// unknown. A read-only mount is not reported, because the brokers may have another mount.
pub(super) fn write_refusal(directory: &Path, table: &Table) -> Option<WriteRefusal> {
    let storage: Arc<dyn Storage> = Arc::new(FsStorage::existing(directory).ok()?);
    let is_full = is_log_full(&storage, table.snapshot_bytes_estimate()).ok()?;
    is_full.then_some(WriteRefusal {
        cause: "The disk is too full for the log to grow",
        advice: "Free space on it, but delete no file of the log. Brokers recover by themselves.",
    })
}

/// When the file of a snapshot was written or copied. No entry that it covers is newer.
pub(super) fn snapshot_time(directory: &Path, horizon: Position) -> Option<UnixTime> {
    let stat = inspect::stat(&FsStorage::existing(directory).ok()?).ok()?;
    let snapshot = stat.snapshots.iter().find(|file| file.horizon == horizon)?;
    changed_seconds(&snapshot.path.metadata().ok()?).map(UnixTime::new)
}

/// Returns the file's status change time, in Unix seconds. The modification time would not do: an
/// archive can reset it, or shift it to another time zone.
#[cfg(unix)]
fn changed_seconds(file: &Metadata) -> Option<u64> {
    std::os::unix::fs::MetadataExt::ctime(file).try_into().ok()
}

#[cfg(not(unix))]
fn changed_seconds(file: &Metadata) -> Option<u64> {
    let time = file.modified().ok()?.max(file.created().ok()?);
    Some(time.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs())
}
