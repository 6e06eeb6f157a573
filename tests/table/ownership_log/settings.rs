//! The settings of the files apply to an `OwnershipLog`.

use crate::support::*;
use deedbook::OwnershipLog;
use deedbook::clock::ManualClock;
use deedbook::log::file::{Durability, FileLog, FileLogBuilder};
use deedbook::storage::MemoryStorage;
use deedbook_test_support::until;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(1);

#[test]
fn files_follow_the_settings_with_every_durability() {
    use Durability::{Always, Direct, Interval, Never};
    for durability in [Always, Direct, Interval(INTERVAL), Never] {
        let directory = tempfile::tempdir().unwrap();
        let files = FileLog::builder(directory.path())
            .durability(durability)
            .segment_bytes(8_192)
            .snapshots_kept(3);
        let mut log = OwnershipLog::with_builder(files).unwrap();
        let bundle = &log.ensure_namespace(&namespace("t/n"), None).unwrap()[0];
        log.assign(bundle, &broker("a")).unwrap();
        for name in ["b", "c", "d", "e"] {
            log.compact().unwrap();
            log.transfer(bundle, &broker(name)).unwrap();
        }
        drop(log);

        let sizes = |suffix| {
            let files = fs::read_dir(directory.path()).unwrap().map(Result::unwrap);
            let files = files.filter(|file| file.file_name().to_string_lossy().ends_with(suffix));
            Vec::from_iter(files.map(|file| file.metadata().unwrap().len()))
        };
        assert_eq!(sizes(".snapshot").len(), 3);
        assert_eq!(sizes(".log"), [8_192]);
        let log = OwnershipLog::open(directory.path()).unwrap();
        assert_eq!(log.view().owner(bundle), Some(&broker("e")));
    }
}

#[test]
fn idle_log_is_synced_after_its_interval() {
    let storage = MemoryStorage::new();
    let clock = Arc::new(ManualClock::default());
    let files = FileLogBuilder::on(Arc::new(storage.clone()))
        .durability(Durability::Interval(INTERVAL))
        .clock(clock.clone());
    let mut log = OwnershipLog::with_builder(files).unwrap();
    // Opening the log schedules the first sync. A write must schedule the second.
    for name in ["t/first", "t/second"] {
        log.ensure_namespace(&namespace(name), None).unwrap();
        let operations = storage.operation_count();
        clock.advance(INTERVAL);
        until("the log is synced", || {
            storage.operation_count() > operations
        });
    }

    let after_power_loss = FileLogBuilder::on(Arc::new(storage.crash(|_| false)));
    let log = OwnershipLog::with_builder(after_power_loss).unwrap();
    assert_eq!(log.view().namespaces().count(), 2);
}
