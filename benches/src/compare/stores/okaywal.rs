//! okaywal, a write-ahead log that syncs every entry.

use super::store::Store;
use okaywal::{LogVoid, WriteAheadLog};
use std::path::Path;

/// A log in okaywal, which syncs every entry.
pub(super) struct Log(WriteAheadLog);

impl Log {
    pub(super) fn open(dir: &Path) -> Self {
        Self(WriteAheadLog::recover(dir, LogVoid).unwrap())
    }
}

impl Store for Log {
    fn append(&self, _: usize, records: &[&[u8]]) {
        let mut entry = self.0.begin_entry().unwrap();
        for record in records {
            entry.write_chunk(record).unwrap();
        }
        entry.commit().unwrap();
    }

    /// The log is read while it is opened, without the entries that a checkpoint has removed.
    fn read(&self, _: &mut dyn FnMut(&[u8])) {
        unreachable!("it keeps no history");
    }
}
