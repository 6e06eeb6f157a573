//! A compacted log costs what its table costs, however long its history is (I14).

use crate::support::cases::case_count;
use crate::support::files::watched::Watched;
use crate::support::files::{self, append_now, entry, lead, put_snapshot, wide_entry};
use crate::workload::{FIRST_BYTES, builder, owned_bundles, stored_bytes, transfer_all};
use deedbook::OwnershipLog;
use deedbook::compactor::{Attempt, Config, End};
use deedbook::ids::{Epoch, Position};
use deedbook::log::file::{FileLog, FileLogBuilder, inspect};
use deedbook::storage::{MemoryStorage, Storage};
use deedbook::table::Reader;
use deedbook_test_support::until;
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A generous limit on the size of a row in a snapshot, from the fields in src/log/file/FORMAT.md.
const ROW_BYTES_MAX: u64 = 40;
const TRANSFER_BYTES_MAX: u64 = 150;

/// How many bytes `action` reads.
fn bytes_read(storage: &Watched, action: impl FnOnce()) -> u64 {
    storage.take_reads();
    action();
    storage.take_reads().values().flatten().sum::<usize>() as u64
}

fn read_to_end(reader: &mut Reader) {
    while reader.poll().unwrap().is_some() {}
}

fn reader(storage: &Watched) -> Reader {
    Reader::new(Arc::new(builder(storage).open_read_only().unwrap()))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(case_count(60)))]

    /// Each period has some rounds of transfers, and ends with a compaction. If it has large
    /// segments of a fixed size, it leaves what an earlier release would.
    #[test]
    fn reads_and_files_are_bounded_by_the_table(
        rows in 2..40_u32,
        periods in vec((prop_oneof![0..3_u64, 20..60_u64], any::<bool>()), 2..5),
    ) {
        let storage = Watched::new(Arc::new(MemoryStorage::new()));
        let open = || OwnershipLog::with_builder(builder(&storage)).unwrap();
        let bundles = owned_bundles(&mut open(), rows);
        let mut follower = reader(&storage);
        let snapshot_max = 300 + ROW_BYTES_MAX * u64::from(rows);
        // A segment is read for recovery and for the table, and its end more than once.
        let read_max = snapshot_max + 8 * FIRST_BYTES;

        for (index, (rounds, is_fixed)) in periods.into_iter().enumerate() {
            let mut settings = builder(&storage);
            if is_fixed {
                settings = settings.segment_bytes(128 * FIRST_BYTES);
            }
            let mut log = OwnershipLog::with_builder(settings).unwrap();
            for _ in 0..rounds {
                transfer_all(&mut log, &bundles).unwrap();
            }
            read_to_end(&mut follower);
            if is_fixed {
                drop(log);
                log = open();
            }
            log.compact().unwrap();
            let digest = log.view().digest();

            if index > 0 {
                // With segments this small, the zeroes before each rotation count too.
                let entries_max = 2 * TRANSFER_BYTES_MAX * u64::from(rows) * rounds;
                let stored_max = 2 * snapshot_max + entries_max + 4 * FIRST_BYTES;
                prop_assert!(stored_bytes(&storage) <= stored_max);
            }
            let rebuilt = bytes_read(&storage, || log.rebuild().unwrap());
            prop_assert_eq!(log.view().digest(), digest);
            drop(log);
            read_to_end(&mut follower);
            prop_assert_eq!(follower.table().digest(), digest);
            let followed = bytes_read(&storage, || read_to_end(&mut reader(&storage)));
            let written = bytes_read(&storage, || transfer_all(&mut open(), &bundles[..1]).unwrap());
            for read in [rebuilt, followed, written] {
                prop_assert!(read <= read_max, "{rebuilt}, {followed}, {written}");
            }
        }
        let mut log = open();
        prop_assert!(bytes_read(&storage, || _ = log.compact().unwrap()) <= 2 * read_max);
        prop_assert!(stored_bytes(&storage) <= 2 * snapshot_max + 4 * FIRST_BYTES);
    }
}

/// Appends until the current segment has 16 times the first size.
fn grow(log: &FileLog) -> Epoch {
    let epoch = lead(log).unwrap();
    for counter in 0..250 {
        append_now(log, &entry(2, counter)).unwrap();
    }
    epoch
}

fn compact(log: &FileLog, epoch: Epoch) -> Position {
    let attempt = Attempt::new(
        Arc::new(log.clone()),
        epoch,
        End::CaughtUp,
        Config::default(),
    );
    attempt.run().unwrap().horizon_after
}

#[test]
fn snapshot_covers_what_is_appended_while_the_segment_ends() {
    let storage = Watched::new(Arc::new(MemoryStorage::new()));
    let log = builder(&storage).without_threads().open().unwrap();
    let epoch = grow(&log);
    let caught_up_at = log.end();
    let broker = log.clone();
    let append = move || {
        append_now(&broker, &wide_entry(3, 1)).unwrap();
        None
    };
    storage.before_sync("spare.raw", Box::new(append));

    assert_eq!(compact(&log, epoch), caught_up_at.next());
    let last = inspect::stat(&storage).unwrap().segments.pop().unwrap();
    assert_eq!(last.first, caught_up_at.next());
}

#[test]
fn large_spare_segments_are_released() {
    let storage = MemoryStorage::new();
    let settings = builder(&storage).segment_bytes(16 * FIRST_BYTES);
    let log = settings.first_segment_bytes(FIRST_BYTES).open().unwrap();
    let epoch = grow(&log);
    until("the spare is ready", || {
        storage.list().unwrap().contains(&"spare.ready".into())
    });
    compact(&log, epoch);
    append_now(&log, &entry(3, 1)).unwrap();
    compact(&log, epoch);
    log.close();
    // A segment, a spare of twice its size, and two snapshots without rows.
    assert!(stored_bytes(&storage) <= 4 * FIRST_BYTES);
}

#[test]
fn snapshot_without_a_compactor_ends_the_segment_too() {
    let storage = MemoryStorage::new();
    let log = builder(&storage).without_threads().open().unwrap();
    let epoch = grow(&log);
    put_snapshot(&log, log.end(), epoch).unwrap();
    let last = inspect::stat(&storage).unwrap().segments.pop().unwrap();
    assert_eq!(last.first, log.end());
}

#[test]
fn small_and_fixed_segments_keep_their_history() {
    for is_fixed in [false, true] {
        let storage = MemoryStorage::new();
        let settings = if is_fixed {
            builder(&storage).segment_bytes(1 << 20)
        } else {
            FileLogBuilder::on(Arc::new(storage.clone()))
        };
        let log = settings.without_threads().open().unwrap();
        let epoch = grow(&log);
        for counter in 0..3 {
            append_now(&log, &entry(3, counter)).unwrap();
            compact(&log, epoch);
        }
        assert_eq!(files::entries(&log, Position::ZERO).unwrap().len(), 253);
    }
}

#[test]
fn reader_starts_at_any_record_of_a_frame_and_ids_stay_unique_across_handles() {
    let storage = MemoryStorage::new();
    let open = || OwnershipLog::with_builder(builder(&storage)).unwrap();
    let bundles = owned_bundles(&mut open(), 3);
    for _ in 0..4 {
        transfer_all(&mut open(), &bundles).unwrap();
    }
    let log = builder(&storage).open_read_only().unwrap();
    let all = files::read_all(&log, Position::ZERO).unwrap();
    for (index, (position, _)) in all.iter().enumerate() {
        assert_eq!(files::read_all(&log, *position).unwrap(), all[index..]);
    }
    let entries = files::entries(&log, Position::ZERO).unwrap();
    let ids: BTreeSet<_> = entries.iter().map(|entry| entry.id()).collect();
    assert_eq!(ids.len(), 1 + 3 * 2 + 4 * 3 * 3);
}
