//! RocksDB.

use super::store::{Store, Sync};
use rocksdb::{DB, IteratorMode, WriteBatch, WriteOptions};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// A log in RocksDB, whose keys are sequence numbers.
pub(super) struct Log {
    database: DB,
    is_synced: bool,
    next: AtomicU64,
}

impl Log {
    pub(super) fn open(dir: &Path, sync: Sync) -> Self {
        Self {
            database: DB::open_default(dir).unwrap(),
            is_synced: sync == Sync::Always,
            next: AtomicU64::new(0),
        }
    }
}

impl Store for Log {
    fn append(&self, _: usize, records: &[&[u8]]) {
        let mut batch = WriteBatch::default();
        for record in records {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            batch.put(number.to_be_bytes(), record);
        }
        let mut options = WriteOptions::default();
        options.set_sync(self.is_synced);
        self.database.write_opt(batch, &options).unwrap();
    }

    fn read(&self, take: &mut dyn FnMut(&[u8])) {
        let records = self.database.iterator(IteratorMode::Start);
        records.for_each(|record| take(&record.unwrap().1));
    }
}
