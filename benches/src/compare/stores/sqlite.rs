//! SQLite with a write-ahead log.

use super::store::{KeyValue, Store, Sync, Visit};
use parking_lot::Mutex;
use rusqlite::Connection;
use std::path::Path;

/// A log in an SQLite table in WAL mode, whose keys are sequence numbers.
pub(super) struct Log(Mutex<Connection>);

impl Log {
    pub(super) fn open(dir: &Path, sync: Sync) -> Self {
        let connection = Connection::open(dir.join("sqlite")).unwrap();
        let synchronous = match sync {
            Sync::Always => "FULL",
            Sync::Never => "OFF",
        };
        let set_up = format!(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = {synchronous};
             CREATE TABLE IF NOT EXISTS log (number INTEGER PRIMARY KEY, record BLOB NOT NULL);"
        );
        connection.execute_batch(&set_up).unwrap();
        Self(Mutex::new(connection))
    }
}

impl Store for Log {
    fn append(&self, _: usize, records: &[&[u8]]) {
        let mut connection = self.0.lock();
        let transaction = connection.transaction().unwrap();
        let insert = "INSERT INTO log (record) VALUES (?1)";
        let mut statement = transaction.prepare_cached(insert).unwrap();
        for record in records {
            statement.execute([record]).unwrap();
        }
        drop(statement);
        transaction.commit().unwrap();
    }

    fn read(&self, take: &mut dyn FnMut(&[u8])) {
        let connection = self.0.lock();
        let select = "SELECT record FROM log ORDER BY number";
        let mut statement = connection.prepare(select).unwrap();
        let mut rows = statement.query(()).unwrap();
        while let Some(row) = rows.next().unwrap() {
            take(row.get_ref(0).unwrap().as_blob().unwrap());
        }
    }
}

/// A table that is clustered by key.
pub(super) struct Rows(Connection);

impl Rows {
    pub(super) fn open(dir: &Path) -> Self {
        let path = dir.join("sqlite");
        let is_new = !path.exists();
        let connection = Connection::open(path).unwrap();
        if is_new {
            // The larger cache only speeds up filling: it ends with this connection.
            let set_up = "PRAGMA journal_mode = WAL; PRAGMA cache_size = -65536;
                CREATE TABLE bundles (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;";
            connection.execute_batch(set_up).unwrap();
        }
        Self(connection)
    }
}

impl KeyValue for Rows {
    fn put(&mut self, rows: &[(Vec<u8>, Vec<u8>)]) {
        let transaction = self.0.transaction().unwrap();
        let replace = "REPLACE INTO bundles VALUES (?1, ?2)";
        let mut statement = transaction.prepare(replace).unwrap();
        for (key, value) in rows {
            statement.execute([key, value]).unwrap();
        }
        drop(statement);
        transaction.commit().unwrap();
    }

    fn compact(&mut self) {
        // Closing the connection checkpoints and deletes the write-ahead log.
        self.0.execute_batch("VACUUM").unwrap();
    }

    fn scan(&self, visit: &mut Visit<'_>) {
        let select = "SELECT key, value FROM bundles ORDER BY key";
        let mut statement = self.0.prepare(select).unwrap();
        let mut rows = statement.query(()).unwrap();
        while let Some(row) = rows.next().unwrap() {
            let column = |index: usize| row.get_ref(index).unwrap().as_blob().unwrap();
            visit(column(0), column(1));
        }
    }
}
