//! Acknowledged entries survive torn writes, failed syncs and failed operations (I8).
//! `crash_programs` crashes the machine before every operation.

use crate::support::files;
use crate::support::files::{append_now, entries, entry, lead, put_snapshot, wide_entry};
use deedbook::clock::ManualClock;
use deedbook::ids::Position;
use deedbook::log::file::{Durability, FileLog, OpenError};
use deedbook::log::{AppendError, Doubt, EventLog, Refusal};
use deedbook::state::{Body, Change, Entry};
use deedbook::storage::MemoryStorage;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const FIRST_SEGMENT: &str = "00000000000000000001.log";

/// How a run appends entries.
#[derive(Clone, Copy, Debug)]
struct Workload {
    durability: Durability,
    segment_bytes: u64,
    entry: fn(u64, u64) -> Arc<Entry>,
    count: u64,
}

/// A workload of small entries, so that a sector and a segment each hold several.
const NARROW: Workload = Workload {
    durability: Durability::Always,
    segment_bytes: files::SEGMENT_BYTES,
    entry,
    count: 30,
};

/// A workload of entries that take several sectors each. A segment still holds several.
const WIDE: Workload = Workload {
    durability: Durability::Always,
    segment_bytes: 4 << 10,
    entry: wide_entry,
    count: 10,
};

impl Workload {
    fn open(self, storage: &MemoryStorage) -> Result<FileLog, OpenError> {
        files::builder(storage)
            .durability(self.durability)
            .segment_bytes(self.segment_bytes)
            .open()
    }

    fn unsynced(self) -> Self {
        let durability = Durability::Never;
        Self { durability, ..self }
    }
}

/// Appends entries over several segments, writes snapshots and trims, without faults.
fn run(storage: &MemoryStorage, workload: Workload) {
    let log = workload.open(storage).unwrap();
    let epoch = lead(&log).unwrap();
    for counter in 1..=workload.count {
        append_now(&log, &(workload.entry)(2, counter)).unwrap();
        if counter % 5 == 0 {
            let horizon = log.end();
            put_snapshot(&log, horizon, epoch).unwrap();
            log.trim(horizon).unwrap();
        }
    }
}

/// The last write is cut off at each byte.
#[test]
fn torn_last_frame_is_truncated_at_every_length() {
    let storage = MemoryStorage::new();
    let log = files::builder(&storage).segment_bytes(4096).open().unwrap();
    for counter in 1..=3 {
        append_now(&log, &entry(2, counter)).unwrap();
    }
    let whole = files::bytes(&storage, FIRST_SEGMENT);
    let start = files::used(&whole);
    append_now(&log, &entry(2, 4)).unwrap();
    drop(log);
    let whole = files::bytes(&storage, FIRST_SEGMENT);
    let end = files::used(&whole);
    assert!(end > start + 12);
    for length in start..=end {
        let mut torn = whole.clone();
        torn[length..].fill(0);
        let storage = files::storage_of(&[(FIRST_SEGMENT, &torn)]);
        let log = files::builder(&storage).segment_bytes(4096).open().unwrap();
        let expected = if length == end { 4 } else { 3 };
        let found = entries(&log, Position::ZERO).unwrap();
        assert_eq!(found.len(), expected, "{length} of {end} bytes");
        let cut = log.cut().map(|cut| (cut.offset, cut.position.get()));
        let torn = length < end && files::used(&torn) > start;
        assert_eq!(cut, torn.then_some((start as u64, 5)), "{length}");
    }
}

/// A stale frame after the end must not become valid once the gap before it is filled.
#[test]
fn recovery_permanently_erases_frames_after_the_end() {
    let workload = NARROW.unsynced();
    let storage = MemoryStorage::new();
    let log = workload.open(&storage).unwrap();
    let end = || files::used(&files::bytes(&storage, FIRST_SEGMENT));
    append_now(&log, &entry(2, 1)).unwrap();
    let lost_from = end();
    let pair = [2, 3].map(|counter| files::append(&log, &entry(2, counter)));
    log.drive();
    assert!(pair.iter().all(|pending| pending.wait().unwrap().is_ok()));
    let lost_to = end();
    append_now(&log, &entry(2, 4)).unwrap();
    drop(log);
    // The first and the third of three frames reach the disk.
    let mut bytes = files::bytes(&storage, FIRST_SEGMENT);
    bytes[lost_from..lost_to].fill(0);

    // The next process fills the gap exactly, in bytes and positions, with its opening and one
    // entry.
    let sizes = [1, 1_000, 100_000, 1 << 40];
    let mut fillings = (1..6).flat_map(|count| {
        sizes.into_iter().flat_map(move |counter| {
            sizes.map(|expected| {
                let mut entry = Entry::clone(&entry(2, counter));
                let change = |index| Change {
                    bundle: files::bundle(index),
                    expected: Position::new(expected),
                    ..entry.changes()[0].clone()
                };
                entry.body = Body::Changes((0..count).map(change).collect());
                Arc::new(entry)
            })
        })
    });
    let filled = fillings.find_map(|filling| {
        let storage = files::storage_of(&[(FIRST_SEGMENT, &bytes)]);
        let log = workload.open(&storage).unwrap();
        assert_eq!(log.cut().unwrap().position, Position::new(3));
        append_now(&log, &filling).unwrap();
        let found = files::used(&files::bytes(&storage, FIRST_SEGMENT));
        (found == lost_to).then_some(storage)
    });
    let log = workload
        .open(&filled.expect("some size of entry fills the gap"))
        .unwrap();
    assert_eq!(log.cut(), None);
    assert_eq!(entries(&log, Position::ZERO).unwrap().len(), 2);
}

/// The guarantees in docs/guarantees.md for each durability, on a disk that only keeps what was
/// synced.
#[test]
fn each_durability_keeps_its_guarantee() {
    let wait = Duration::from_millis(10);
    let count = |log: &FileLog| entries(log, Position::ZERO).unwrap().len();
    for (durability, kept) in [
        (Durability::Always, 8),
        (Durability::Interval(wait), 5),
        (Durability::Never, 0),
    ] {
        let clock = ManualClock::default();
        let builder = |storage: &MemoryStorage| {
            let builder = files::builder(storage).segment_bytes(1 << 20);
            builder
                .durability(durability)
                .clock(Arc::new(clock.clone()))
        };
        let written = || {
            let storage = MemoryStorage::new();
            let log = builder(&storage).open().unwrap();
            for counter in 1..=5 {
                append_now(&log, &entry(2, counter)).unwrap();
            }
            clock.advance(wait);
            log.drive();
            for counter in 6..=8 {
                append_now(&log, &entry(2, counter)).unwrap();
            }
            (storage, log)
        };
        let reopened = |storage: MemoryStorage| builder(&storage).open().unwrap();

        let (storage, _killed) = written();
        assert_eq!(
            count(&reopened(storage.restart())),
            8,
            "{durability:?}, killed"
        );
        let (storage, _killed) = written();
        let log = reopened(storage.crash(|_| false));
        assert_eq!(count(&log), kept, "{durability:?}, without power");
        let (storage, log) = written();
        log.close();
        let log = reopened(storage.crash(|_| false));
        assert_eq!(
            count(&log),
            8,
            "{durability:?}, closed and then without power"
        );
    }
}

#[test]
fn failed_interval_sync_poisons_the_log() {
    let storage = MemoryStorage::new();
    let clock = ManualClock::default();
    let wait = Duration::from_millis(10);
    let builder = files::builder(&storage).durability(Durability::Interval(wait));
    let log = builder.clock(Arc::new(clock.clone())).open().unwrap();
    append_now(&log, &entry(2, 1)).unwrap();
    clock.advance(wait);
    storage.fail_next_sync();
    assert!(!log.drive(), "nothing waited");
    let operations = storage.operation_count();
    assert!(!log.drive(), "the failed sync is not retried");
    let poisoned = Err(AppendError::Refused(Refusal::Poisoned {
        path: Path::new("memory").join(FIRST_SEGMENT),
        kind: std::io::ErrorKind::Other,
    }));
    assert_eq!(append_now(&log, &entry(2, 2)), poisoned);
    assert_eq!(storage.operation_count(), operations);
}

#[test]
fn failed_sync_refuses_appends_until_reopened() {
    let open = |storage: &MemoryStorage| WIDE.open(storage);
    let storage = MemoryStorage::new();
    let log = open(&storage).unwrap();
    append_now(&log, &entry(2, 1)).unwrap();
    storage.fail_next_sync();
    let poisoned = Err(AppendError::Refused(Refusal::Poisoned {
        path: Path::new("memory").join(FIRST_SEGMENT),
        kind: std::io::ErrorKind::Other,
    }));
    let unknown = Err(AppendError::Unknown(Doubt::Unsynced {
        path: Path::new("memory").join(FIRST_SEGMENT),
        kind: std::io::ErrorKind::Other,
    }));
    // This entry takes several sectors, so that later writes do not sync them by chance.
    let doubtful = wide_entry(2, 2);
    assert_eq!(append_now(&log, &doubtful), unknown);
    assert_eq!(append_now(&log, &entry(2, 3)), poisoned);
    // The entry may be in the log. Only a certain outcome is reported.
    assert_eq!(append_now(&log, &doubtful), unknown);
    assert!(append_now(&log, &entry(2, 1)).unwrap().already);
    assert_eq!(entries(&log, Position::ZERO).unwrap().len(), 1);
    drop(log);

    // The next process makes the indeterminate entry durable if it can read it.
    let log = open(&storage).unwrap();
    assert_eq!(entries(&log, Position::ZERO).unwrap().len(), 2);
    assert!(append_now(&log, &doubtful).unwrap().already);
    let log = open(&storage.crash(|_| false)).unwrap();
    assert_eq!(entries(&log, Position::ZERO).unwrap().len(), 2);
}

/// One operation fails. The appending process opens the log again if it must, repeats appends with
/// an unknown outcome, and continues.
#[test]
fn log_survives_a_single_failure_of_any_operation() {
    for workload in [NARROW, WIDE] {
        let storage = MemoryStorage::new();
        run(&storage, workload);
        for operation in 1..=storage.operation_count() {
            let storage = MemoryStorage::new();
            storage.fail_at(operation);
            append_with_retries(
                &storage,
                workload,
                &format!("operation {operation} of {workload:?}"),
            );
        }
    }
}

fn append_with_retries(storage: &MemoryStorage, workload: Workload, case: &str) {
    let open = || {
        workload
            .open(storage)
            .or_else(|_| workload.open(storage))
            .unwrap()
    };
    let mut log = open();
    let mut epoch = lead(&log).or_else(|_| lead(&log)).ok();
    let mut acknowledged = Vec::new();
    for counter in 1..=workload.count {
        let entry = (workload.entry)(2, counter);
        match append_now(&log, &entry) {
            Ok(_) => acknowledged.push(entry),
            Err(AppendError::Refused(Refusal::Unavailable { .. })) => {
                // A refused entry is not in the log: the next one takes its position.
            }
            Err(AppendError::Refused(Refusal::Poisoned { .. }) | AppendError::Unknown(_)) => {
                drop(log);
                log = open();
                epoch = lead(&log).ok();
                append_now(&log, &entry).unwrap();
                acknowledged.push(entry);
            }
            Err(error) => panic!("{case}: {error}"),
        }
        if counter % 5 == 0
            && let Some(epoch) = epoch
        {
            // If this fails, the next attempt does the work.
            let _ = put_snapshot(&log, log.end(), epoch).map(|()| log.trim(log.end()));
        }
    }
    drop(log);
    let log = workload.open(&storage.crash(|_| false)).unwrap();
    let first = log
        .snapshot()
        .unwrap()
        .map_or(Position::ZERO, |s| s.horizon());
    let found = entries(&log, first).unwrap_or_else(|error| panic!("{case}: {error}"));
    assert!(acknowledged.ends_with(&found), "{case}: {found:?}");
    let gone = acknowledged.len() - found.len();
    assert!(
        first == Position::ZERO || first.get() > gone as u64,
        "{case}: {gone} are gone"
    );
}
