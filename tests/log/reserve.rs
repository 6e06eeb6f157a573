//! Whatever a program does on a full volume, the log keeps the space for its compaction.

use crate::support::namespace;
use crate::workload::{builder, owned_bundles, transfer_all};
use deedbook::storage::{MemoryStorage, Storage};
use deedbook::{BundleId, Cuts, NextState, OwnershipLog};

/// Larger than the segments that are taken from the reserve, as the default is.
const FIRST_BYTES: u64 = 8192;

fn log_on_volume(capacity: u64) -> (MemoryStorage, OwnershipLog, Vec<BundleId>) {
    let storage = MemoryStorage::new();
    storage.set_capacity(Some(capacity));
    let settings = builder(&storage).first_segment_bytes(FIRST_BYTES);
    let mut log = OwnershipLog::with_builder(settings).unwrap();
    let bundles = owned_bundles(&mut log, 20);
    (storage, log, bundles)
}

fn fill(log: &mut OwnershipLog, bundles: &[BundleId]) {
    let error = (0..1_000).find_map(|_| transfer_all(log, bundles).err());
    assert!(error.unwrap().to_string().contains("no space left"));
}

/// Writes until the third segment starts, and then adds rows whose snapshot takes about 30 KB.
fn grow_table_in_a_large_segment(
    storage: &MemoryStorage,
    log: &mut OwnershipLog,
    bundles: &[BundleId],
) {
    while storage.list().unwrap().len() < 3 {
        transfer_all(log, bundles).unwrap();
    }
    log.ensure_namespace(&namespace("t/large"), Cuts::bundles(1_800))
        .unwrap();
}

#[test]
fn retrying_a_forced_transition_leaves_space_for_a_compaction() {
    let (_, mut log, bundles) = log_on_volume(8 * FIRST_BYTES);
    fill(&mut log, &bundles);
    for _ in 0..1_000 {
        _ = log.force(&bundles[0], NextState::Free);
    }
    log.compact().unwrap();
    transfer_all(&mut log, &bundles[1..]).unwrap();
}

#[test]
fn table_that_grew_since_its_segment_started_can_be_compacted() {
    // Three segments take 1 + 4 + 16 times the first size.
    let (storage, mut log, bundles) = log_on_volume(24 * FIRST_BYTES);
    grow_table_in_a_large_segment(&storage, &mut log, &bundles);
    fill(&mut log, &bundles);
    log.compact().unwrap();
    transfer_all(&mut log, &bundles).unwrap();
}

#[test]
fn preallocated_space_is_used_when_other_programs_fill_the_volume() {
    let (storage, mut log, bundles) = log_on_volume(1 << 20);
    grow_table_in_a_large_segment(&storage, &mut log, &bundles);
    storage.set_capacity(Some(21 * FIRST_BYTES));
    for _ in 0..40 {
        transfer_all(&mut log, &bundles).unwrap();
    }
}

#[test]
fn volume_without_space_for_a_second_whole_segment_takes_writes_after_a_compaction() {
    let (_, mut log, bundles) = log_on_volume(4 * FIRST_BYTES);
    for _ in 0..5 {
        fill(&mut log, &bundles);
        log.compact().unwrap();
        transfer_all(&mut log, &bundles).unwrap();
    }
}
