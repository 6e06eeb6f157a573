//! Compactions end segments in real files, while other threads append and follow.

use crate::support::files::{append, drain, entries, entry, lead, put_snapshot};
use crate::workload::FIRST_BYTES;
use deedbook::ids::Position;
use deedbook::log::file::{Durability, FileLog, inspect};
use deedbook::log::{EventLog, Payload};
use deedbook::storage::FsStorage;
use std::thread;
use std::time::Duration;

/// Appends the entries in groups, and takes a snapshot while each group is being written.
fn append_and_take_snapshots(log: &FileLog, count: u64) {
    let epoch = lead(log).unwrap();
    for group in Vec::from_iter(0..count).chunks(100) {
        let mut pending = Vec::new();
        for &counter in group {
            pending.push(append(log, &entry(2, counter)));
        }
        pending[group.len() / 2].wait().unwrap().unwrap();
        put_snapshot(log, log.end(), epoch).unwrap();
        for result in pending {
            result.wait().unwrap().unwrap();
        }
    }
}

#[test]
fn every_entry_is_read_once_with_any_durability() {
    let count = 400;
    let expected = Vec::from_iter((0..count).map(|counter| entry(2, counter)));
    for durability in [
        Durability::Always,
        Durability::Direct,
        Durability::Interval(Duration::from_millis(1)),
        Durability::Never,
    ] {
        let directory = tempfile::tempdir().unwrap();
        let settings = FileLog::builder(directory.path()).first_segment_bytes(FIRST_BYTES);
        let log = settings.clone().durability(durability).open().unwrap();
        let read_only = settings.clone().open_read_only().unwrap();
        let mut tail = read_only.tail(Position::ZERO).unwrap();
        let mut followed = Vec::new();
        let writer = thread::spawn(move || {
            append_and_take_snapshots(&log, count);
            log.close();
        });
        while !writer.is_finished() {
            followed.extend(drain(&mut *tail).unwrap());
            thread::yield_now();
        }
        writer.join().unwrap();
        followed.extend(drain(&mut *tail).unwrap());

        let followed = followed
            .into_iter()
            .filter_map(|(_, payload)| match payload {
                Payload::Entry(entry) => Some(entry),
                Payload::Member(_) => None,
            });
        assert_eq!(Vec::from_iter(followed), expected, "{durability:?}");
        let storage = FsStorage::existing(directory.path()).unwrap();
        assert!(inspect::verify(&storage).unwrap().is_sound());
        let reopened = settings.open().unwrap();
        assert_eq!(entries(&reopened, Position::ZERO).unwrap(), expected);
    }
}
