//! raft-engine, the log of TiKV.

use super::store::{KeyValue, Store, Sync, THREADS_MAX, Visit};
use protobuf::well_known_types::BytesValue;
use raft_engine::{Config, Engine, LogBatch, MessageExt};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// A log in raft-engine. Each thread has its own Raft group, because a group's entries must be
/// numbered without gaps.
pub(super) struct Log {
    engine: Engine,
    is_synced: bool,
    next: Vec<AtomicU64>,
}

/// Entries with their number in the first bytes.
#[derive(Clone)]
struct Numbered;

const NUMBER_BYTES: usize = 8;

/// The Raft group of the first thread.
const FIRST: u64 = 1;

impl MessageExt for Numbered {
    type Entry = BytesValue;

    fn index(entry: &BytesValue) -> u64 {
        let number = entry.value.first_chunk::<NUMBER_BYTES>();
        u64::from_le_bytes(*number.unwrap())
    }
}

impl Log {
    pub(super) fn open(dir: &Path, sync: Sync) -> Self {
        let config = Config {
            dir: dir.to_str().unwrap().to_owned(),
            recovery_threads: 2,
            batch_compression_threshold: raft_engine::ReadableSize(0),
            ..Config::default()
        };
        Self {
            engine: Engine::open(config).unwrap(),
            is_synced: sync == Sync::Always,
            next: (0..THREADS_MAX).map(|_| AtomicU64::new(1)).collect(),
        }
    }
}

impl Store for Log {
    fn append(&self, thread: usize, records: &[&[u8]]) {
        let first = self.next[thread].fetch_add(records.len() as u64, Ordering::Relaxed);
        let entries: Vec<_> = (first..)
            .zip(records)
            .map(|(number, record)| {
                let mut entry = BytesValue::new();
                entry.set_value([&number.to_le_bytes(), *record].concat());
                entry
            })
            .collect();
        let mut batch = LogBatch::with_capacity(256);
        let added = batch.add_entries::<Numbered>(thread as u64 + FIRST, &entries);
        added.unwrap();
        self.engine.write(&mut batch, self.is_synced).unwrap();
    }

    fn read(&self, take: &mut dyn FnMut(&[u8])) {
        const AT_ONCE: u64 = 4096;
        let end = self.engine.last_index(FIRST).map_or(0, |last| last + 1);
        let mut entries = Vec::new();
        for from in (1..end).step_by(AT_ONCE as usize) {
            entries.clear();
            let to = end.min(from + AT_ONCE);
            let fetched =
                self.engine
                    .fetch_entries_to::<Numbered>(FIRST, from, to, None, &mut entries);
            fetched.unwrap();
            entries
                .iter()
                .for_each(|entry| take(&entry.value[NUMBER_BYTES..]));
        }
    }
}

/// The key-value pairs of one Raft group.
pub(super) struct Rows(Engine);

impl Rows {
    pub(super) fn open(dir: &Path) -> Self {
        let config = Config {
            dir: dir.to_str().unwrap().to_owned(),
            recovery_threads: 2,
            // Otherwise purged files stay on the disk for reuse.
            enable_log_recycle: false,
            ..Config::default()
        };
        Self(Engine::open(config).unwrap())
    }
}

impl KeyValue for Rows {
    fn put(&mut self, rows: &[(Vec<u8>, Vec<u8>)]) {
        let mut batch = LogBatch::with_capacity(rows.len());
        for (key, value) in rows {
            batch.put(FIRST, key.clone(), value.clone()).unwrap();
        }
        self.0.write(&mut batch, true).unwrap();
    }

    fn compact(&mut self) {
        // `purge_expired_files` waits for 10 GB by default, and always leaves the newest files.
        let purge = self.0.purge_manager();
        purge.must_rewrite_append_queue(None, None);
        purge.must_rewrite_rewrite_queue();
    }

    fn scan(&self, visit: &mut Visit<'_>) {
        let scanned = self
            .0
            .scan_raw_messages(FIRST, None, None, false, |key, value| {
                visit(key, value);
                true
            });
        scanned.unwrap();
    }
}
