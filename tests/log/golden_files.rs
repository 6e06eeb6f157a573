//! The library opens the files that version 1 wrote, and still writes the same bytes.

use crate::support::files;
use crate::support::files::{LOG, append, entry, open, put_snapshot, read_all};
use deedbook::ids::Position;
use deedbook::log::{EventLog, Payload};
use deedbook::storage::MemoryStorage;
use std::collections::BTreeMap;

/// The files that version 1 wrote.
const GOLDEN: [(&str, &[u8]); 3] = [
    (
        "00000000000000000001.log",
        include_bytes!("../golden/v1/log/00000000000000000001.log"),
    ),
    (
        "00000000000000000016.log",
        include_bytes!("../golden/v1/log/00000000000000000016.log"),
    ),
    (
        "00000000000000000012.snapshot",
        include_bytes!("../golden/v1/log/00000000000000000012.snapshot"),
    ),
];

/// Writes the log of the golden files: a leader, entries in groups of three, and a snapshot with
/// one block. Returns its storage and its records.
fn write() -> (MemoryStorage, Vec<(Position, Payload)>) {
    let storage = MemoryStorage::new();
    let log = open(&storage).unwrap();
    let epoch = files::lead(&log).unwrap();
    for group in 0..8 {
        (1..=3).for_each(|index| drop(append(&log, &entry(2, group * 3 + index))));
        log.drive();
    }
    put_snapshot(&log, Position::new(12), epoch).unwrap();
    let payloads = read_all(&log, Position::ZERO).unwrap();
    (storage, payloads)
}

#[test]
fn writer_matches_version_1_golden_files() {
    let (storage, _) = write();
    let written: BTreeMap<_, _> = files::files_of(&storage).into_iter().collect();
    assert_eq!(written.len(), GOLDEN.len(), "{:?}", written.keys());
    for (name, golden) in GOLDEN {
        let written = &written[name];
        let first = written.iter().zip(golden).position(|(a, b)| a != b);
        assert_eq!(first, None, "{name} differs from here on");
        assert_eq!(written.len(), golden.len(), "{name}");
    }
}

#[test]
fn version_1_golden_files_open() {
    let (_, expected) = write();
    let storage = files::storage_of(&GOLDEN);
    let log = open(&storage).unwrap();
    assert_eq!(log.id(), LOG);
    assert_eq!(log.cut(), None);
    let mut found = read_all(&log, Position::ZERO).unwrap();
    found.pop(); // the opening
    assert_eq!(found, expected);
    let mut snapshot = log.snapshot().unwrap().unwrap();
    assert_eq!(snapshot.horizon(), Position::new(12));
    let block = snapshot.next_block().unwrap().unwrap();
    assert_eq!(block, b"everything below 12");
    assert_eq!(snapshot.next_block().unwrap(), None);
}
