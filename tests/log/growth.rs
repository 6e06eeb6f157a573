//! A log in files starts small, and its segments grow.

use crate::support::files::{self, append_now, entries, entry};
use deedbook::ids::Position;
use deedbook::log::file::{FileLogBuilder, inspect};
use deedbook::storage::MemoryStorage;
use std::sync::Arc;

/// The sizes of the segments, in order.
fn segment_sizes(storage: &MemoryStorage) -> Vec<u64> {
    let segments = inspect::stat(storage).unwrap().segments;
    segments.iter().map(|segment| segment.bytes).collect()
}

#[test]
fn new_log_occupies_little_space() {
    let storage = MemoryStorage::new();
    let builder = FileLogBuilder::on(Arc::new(storage.clone()));
    let log = builder.without_threads().open().unwrap();
    append_now(&log, &entry(2, 1)).unwrap();
    assert_eq!(segment_sizes(&storage), [256 << 10]);
}

#[test]
fn segments_grow_to_full_size_across_reopening() {
    let storage = MemoryStorage::new();
    let builder = files::builder(&storage).segment_bytes(3000);
    let mut written = Vec::new();
    for count in 1..=5 {
        let log = builder.clone().first_segment_bytes(128).open().unwrap();
        let session = log.end().get();
        while segment_sizes(&storage).len() < count {
            let next = entry(session, written.len() as u64);
            append_now(&log, &next).unwrap();
            written.push(next);
        }
        assert_eq!(entries(&log, Position::ZERO).unwrap(), written);
    }
    assert_eq!(segment_sizes(&storage), [128, 512, 2048, 3000, 3000]);
}
