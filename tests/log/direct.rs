//! `Durability::Direct` has the guarantees of `Always`.

use crate::support::files::watched::Watched;
use crate::support::files::{self, LOG, append_now, entries, entry};
use deedbook::ids::{Cuts, KeyRange, Position};
use deedbook::log::file::{Durability, FileLog, FileLogBuilder};
use deedbook::log::{AppendError, AppendRefused};
use deedbook::state::{Body, Entry};
use deedbook::storage::{MemoryStorage, Storage};
use std::io::ErrorKind;
use std::sync::Arc;

fn open(storage: Arc<dyn Storage>, durability: Durability) -> FileLog {
    let builder = FileLogBuilder::on(storage).new_log(LOG).without_threads();
    builder
        .segment_bytes(8192)
        .durability(durability)
        .open()
        .unwrap()
}

/// Entries for several segments. Some take several blocks, and the last more than a segment.
fn workload() -> Vec<Arc<Entry>> {
    let sized = |counter: u32| {
        let mut entry = Entry::clone(&entry(1, counter.into()));
        if counter.is_multiple_of(10) {
            entry.body = Body::CreateNamespace {
                namespace: "acme/orders".parse().unwrap(),
                cuts: Cuts::even(KeyRange::FULL, counter * counter),
                applied: Position::ZERO,
            };
        }
        Arc::new(entry)
    };
    (1..=50).map(sized).collect()
}

#[test]
fn direct_io_writes_the_same_files_and_readers_see_each_entry() {
    let [direct, cached] = [Durability::Direct, Durability::Always].map(|durability| {
        let dir = tempfile::tempdir().unwrap();
        let storage = Arc::new(deedbook::storage::FsStorage::create(dir.path()).unwrap());
        for opening in workload().chunks(23) {
            let log = open(storage.clone(), durability);
            for entry in opening {
                let position = append_now(&log, entry).unwrap().position;
                let reader = FileLog::open_read_only(dir.path()).unwrap();
                assert_eq!(
                    entries(&reader, position).unwrap(),
                    std::slice::from_ref(entry)
                );
            }
        }
        let read = |name| std::fs::read(dir.path().join(name)).unwrap();
        storage
            .list()
            .unwrap()
            .into_iter()
            .map(read)
            .collect::<Vec<_>>()
    });
    assert!(direct.len() > 2 && direct == cached);
}

#[test]
fn acknowledged_entries_survive_power_loss_with_and_without_direct_io() {
    for (count, has_direct_io) in (1..=50).flat_map(|count| [(count, true), (count, false)]) {
        let disk = MemoryStorage::new();
        let mut storage: Arc<dyn Storage> = Arc::new(disk.clone());
        if has_direct_io {
            storage = Arc::new(Watched::new(storage));
        }
        let log = open(storage, Durability::Direct);
        let appended = &workload()[..count];
        appended
            .iter()
            .for_each(|entry| _ = append_now(&log, entry).unwrap());
        let after = files::open(&disk.crash(|_| false)).unwrap();
        assert_eq!(entries(&after, Position::ZERO).unwrap(), appended);
    }
}

#[test]
fn failed_direct_write_is_indeterminate_and_poisons_the_log() {
    let storage = Watched::new(Arc::new(MemoryStorage::new()));
    let log = open(Arc::new(storage.clone()), Durability::Direct);
    storage.before(
        storage.operations() + 1,
        Box::new(|| Some(ErrorKind::StorageFull)),
    );
    assert!(matches!(
        append_now(&log, &entry(1, 1)),
        Err(AppendError::Unknown(_))
    ));
    assert!(matches!(
        append_now(&log, &entry(1, 2)),
        Err(AppendError::Refused(AppendRefused::Poisoned { .. }))
    ));
}
