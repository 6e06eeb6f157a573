//! fjall, a store that keeps sorted keys in files.

use super::store::{KeyValue, Store, Sync, Visit};
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// A log in a fjall keyspace, whose keys are sequence numbers.
pub(super) struct Log {
    database: Database,
    keyspace: Keyspace,
    persist: Option<PersistMode>,
    next: AtomicU64,
}

impl Log {
    pub(super) fn open(dir: &Path, sync: Sync) -> Self {
        let database = Database::builder(dir).open().unwrap();
        let keyspace = database.keyspace("log", KeyspaceCreateOptions::default);
        Self {
            keyspace: keyspace.unwrap(),
            database,
            persist: (sync == Sync::Always).then_some(PersistMode::SyncData),
            next: AtomicU64::new(0),
        }
    }
}

impl Store for Log {
    fn append(&self, _: usize, records: &[&[u8]]) {
        let mut batch = self.database.batch().durability(self.persist);
        for record in records {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            batch.insert(&self.keyspace, number.to_be_bytes(), *record);
        }
        batch.commit().unwrap();
    }

    fn read(&self, take: &mut dyn FnMut(&[u8])) {
        let records = self.keyspace.iter();
        records.for_each(|record| take(&record.value().unwrap()));
    }
}

/// A key-value store in a fjall keyspace.
pub(super) struct Rows {
    database: Database,
    keyspace: Keyspace,
}

impl Rows {
    pub(super) fn open(dir: &Path) -> Self {
        let database = Database::builder(dir).open().unwrap();
        // Opening replays the journal, which a flush replaces only if it exceeds 64 MB. With a large
        // memtable, only `compact` flushes, and finds a journal that is long enough.
        let options = || {
            KeyspaceCreateOptions::default()
                .manual_journal_persist(true)
                .max_memtable_size(1 << 30)
        };
        let keyspace = database.keyspace("rows", options).unwrap();
        Self { database, keyspace }
    }
}

impl KeyValue for Rows {
    fn put(&mut self, rows: &[(Vec<u8>, Vec<u8>)]) {
        // The writes of a fjall batch share a sequence number, and these rows repeat keys.
        for (key, value) in rows {
            self.keyspace
                .insert(key.as_slice(), value.as_slice())
                .unwrap();
        }
        self.database.persist(PersistMode::SyncData).unwrap();
    }

    fn compact(&mut self) {
        self.keyspace.rotate_memtable_and_wait().unwrap();
        self.keyspace.major_compact().unwrap();
    }

    fn scan(&self, visit: &mut Visit<'_>) {
        for row in self.keyspace.iter() {
            let (key, value) = row.into_inner().unwrap();
            visit(&key, &value);
        }
    }
}
