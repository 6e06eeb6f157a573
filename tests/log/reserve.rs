//! Whatever a program does on a full volume, the log keeps the space for its compaction.

use crate::support::files::{append_now, entry, lead};
use crate::support::{broker, namespace};
use crate::workload::{builder, owned_bundles, transfer_all};
use deedbook::clock::BootClock;
use deedbook::internal::is_log_full;
use deedbook::log::EventLog;
use deedbook::log::file::{FileLog, FileLogBuilder};
use deedbook::storage::{MemoryStorage, Storage};
use deedbook::{BundleId, Channel, Cluster, Cuts, NextState, OwnershipLog};
use deedbook_test_support::until;
use std::sync::Arc;
use std::time::Duration;

/// The size of the first segment. Like the default, it is larger than the segments that are taken
/// from the reserve.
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

#[test]
fn reserve_covers_the_names_of_brokers() {
    for segments in [12, 24] {
        let (_, mut log, bundles) = log_on_volume(segments * FIRST_BYTES);
        let mut brokers = (0..9_000).map(|index| broker(&format!("{index:0200}")));
        let error = brokers.find_map(|to| log.transfer(&bundles[0], &to).err());
        assert!(error.unwrap().to_string().contains("no space left"));
        log.compact().unwrap();
    }
}

#[test]
fn reader_calls_a_log_full_only_when_its_writes_are_about_to_be_refused() {
    // With default settings, this holds the reserve, the first segment and some smaller ones.
    let storage = MemoryStorage::new();
    storage.set_capacity(Some(1 << 20));
    let storage: Arc<dyn Storage> = Arc::new(storage);
    let mut log = OwnershipLog::with_builder(FileLogBuilder::on(storage.clone())).unwrap();
    let bundles = owned_bundles(&mut log, 200);
    let is_full =
        |log: &OwnershipLog| is_log_full(&storage, log.view().snapshot_bytes_estimate()).unwrap();
    while !is_full(&log) {
        transfer_all(&mut log, &bundles).unwrap();
    }
    // A batch has 600 entries of more than ten bytes, so five do not fit into twice 16 KiB.
    assert!((0..5).any(|_| transfer_all(&mut log, &bundles).is_err()));
    assert!(is_full(&log));
    log.compact().unwrap();
    assert!(!is_full(&log));
}

fn start_broker(storage: &MemoryStorage) -> (FileLog, Channel) {
    let settings = builder(storage).first_segment_bytes(FIRST_BYTES);
    let log = settings.clock(Arc::new(BootClock)).open().unwrap();
    let ttl = Duration::from_secs(60);
    let cluster = Cluster::embedded(Arc::new(log.clone()), Arc::new(BootClock), ttl);
    let channel = Channel::join(cluster, broker("a")).start().unwrap();
    channel.ready().wait().unwrap();
    (log, channel)
}

/// Appends until an entry is refused, or the log has a snapshot.
fn fill_with_appends(log: &FileLog) {
    let session = log.end().get();
    let has_ended = (0..9_000).any(|counter| {
        append_now(log, &entry(session, counter)).is_err() || log.snapshot().unwrap().is_some()
    });
    assert!(has_ended);
}

/// Waits until the broker has written more than a segment from the reserve holds.
fn wait_for_recovery(channel: &Channel) {
    for index in 0..25 {
        let name = namespace(&format!("t/{index:0200}"));
        until("the log takes writes", || {
            channel.ensure_namespace(&name, None).wait_result().is_ok()
        });
    }
}

#[test]
fn broker_that_starts_on_a_full_volume_compacts_at_once() {
    let (storage, mut log, bundles) = log_on_volume(8 * FIRST_BYTES);
    fill(&mut log, &bundles);
    drop(log);
    let (_, channel) = start_broker(&storage);
    wait_for_recovery(&channel);
}

#[test]
fn broker_keeps_space_for_its_first_snapshot() {
    let (storage, mut log, bundles) = log_on_volume(24 * FIRST_BYTES);
    grow_table_in_a_large_segment(&storage, &mut log, &bundles);
    drop(log);
    let (log, channel) = start_broker(&storage);
    until("the broker leads", || channel.status().rules_version >= 2);
    fill_with_appends(&log);
    wait_for_recovery(&channel);
}

#[test]
fn broker_keeps_space_for_the_names_in_its_snapshot() {
    let (storage, log, _) = log_on_volume(16 * FIRST_BYTES);
    drop(log);
    let (log, channel) = start_broker(&storage);
    until("the broker leads", || channel.status().rules_version >= 2);
    let has_snapshot = || log.snapshot().unwrap().is_some();
    for index in 0..1_000 {
        let name = namespace(&format!("t/{index:0200}"));
        if channel.ensure_namespace(&name, None).wait_result().is_err() || has_snapshot() {
            break;
        }
    }
    until("the leader compacts the full log", has_snapshot);
}

#[test]
fn appends_of_a_crash_loop_leave_space_for_a_compaction() {
    let (storage, mut log, bundles) = log_on_volume(8 * FIRST_BYTES);
    fill(&mut log, &bundles);
    drop(log);
    let settings = builder(&storage).first_segment_bytes(FIRST_BYTES);
    for _ in 0..40 {
        let log = settings.clone().without_threads().open().unwrap();
        lead(&log).unwrap();
        fill_with_appends(&log);
    }
    let mut log = OwnershipLog::with_builder(settings).unwrap();
    log.compact().unwrap();
    transfer_all(&mut log, &bundles).unwrap();
}
