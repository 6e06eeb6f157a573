//! redb, a store of keys in a copy-on-write tree.

use super::store::{KeyValue, Store, Sync, Visit};
use redb::{Database, Durability, ReadableDatabase, ReadableTable, TableDefinition};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// A log in a redb table, whose keys are sequence numbers.
pub(super) struct Log {
    database: Database,
    is_synced: bool,
    next: AtomicU64,
}

const TABLE: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");

impl Log {
    pub(super) fn open(dir: &Path, sync: Sync) -> Self {
        Self {
            database: Database::create(dir.join("redb")).unwrap(),
            is_synced: sync == Sync::Always,
            next: AtomicU64::new(0),
        }
    }
}

impl Store for Log {
    fn append(&self, _: usize, records: &[&[u8]]) {
        let mut transaction = self.database.begin_write().unwrap();
        if !self.is_synced {
            transaction.set_durability(Durability::None).unwrap();
        }
        let mut table = transaction.open_table(TABLE).unwrap();
        for record in records {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            table.insert(number, *record).unwrap();
        }
        drop(table);
        transaction.commit().unwrap();
    }

    fn read(&self, take: &mut dyn FnMut(&[u8])) {
        let transaction = self.database.begin_read().unwrap();
        let table = transaction.open_table(TABLE).unwrap();
        for record in table.iter().unwrap() {
            take(record.unwrap().1.value());
        }
    }
}

/// A key-value store in a redb table.
pub(super) struct Rows(Database);

const ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("rows");

impl Rows {
    pub(super) fn open(dir: &Path) -> Self {
        // One scan reads each page once, so the default cache of 1 GiB would only cost time and memory.
        let path = dir.join("redb");
        let mut builder = Database::builder();
        if path.exists() {
            builder.set_cache_size(1 << 20);
        }
        Self(builder.create(path).unwrap())
    }
}

impl KeyValue for Rows {
    fn put(&mut self, rows: &[(Vec<u8>, Vec<u8>)]) {
        let transaction = self.0.begin_write().unwrap();
        let mut table = transaction.open_table(ROWS).unwrap();
        for (key, value) in rows {
            table.insert(key.as_slice(), value.as_slice()).unwrap();
        }
        drop(table);
        transaction.commit().unwrap();
    }

    fn compact(&mut self) {
        self.0.compact().unwrap();
    }

    fn scan(&self, visit: &mut Visit<'_>) {
        let transaction = self.0.begin_read().unwrap();
        let table = transaction.open_table(ROWS).unwrap();
        for row in table.iter().unwrap() {
            let (key, value) = row.unwrap();
            visit(key.value(), value.value());
        }
    }
}
