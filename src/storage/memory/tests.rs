//! The storage in memory loses what a real disk may lose, and nothing else.

use super::*;

fn bytes(storage: &MemoryStorage, name: &str) -> Vec<u8> {
    let file = storage.open(name, Access::Read).unwrap();
    let mut bytes = vec![0; usize::try_from(file.size().unwrap()).unwrap()];
    assert_eq!(file.read_at(0, &mut bytes).unwrap(), bytes.len());
    bytes
}

/// Creates a storage with one durable file, `a`, which holds 2,000 bytes of value 1.
fn storage_with_durable_file() -> (MemoryStorage, Arc<dyn File>) {
    let storage = MemoryStorage::new();
    let file = storage.create("a").unwrap();
    file.write_at(0, &[1; 2000]).unwrap();
    file.sync().unwrap();
    storage.sync().unwrap();
    (storage, file)
}

#[test]
fn crash_loses_a_file_whose_name_was_not_synced() {
    let storage = MemoryStorage::new();
    let file = storage.create("a").unwrap();
    file.write_at(0, b"x").unwrap();
    file.sync().unwrap();
    let lost = storage.crash(|_| false);
    assert!(lost.list().unwrap().is_empty());
    assert!(file.write_at(0, b"y").is_err(), "the old handle is dead");
    assert!(storage.list().is_err(), "and so is the old storage");
}

#[test]
fn crash_keeps_sectors_independently() {
    let (storage, file) = storage_with_durable_file();
    file.write_at(0, &[2; 2000]).unwrap();
    let torn = storage.crash(|change| matches!(change, Unsynced::Sector { offset: 512, .. }));
    let found = bytes(&torn, "a");
    assert_eq!(found[..512], [1; 512]);
    assert_eq!(found[512..1024], [2; 512]);
    assert_eq!(found[1024..], [1; 976]);
}

#[test]
fn rename_and_remove_are_durable_only_after_directory_sync() {
    let (storage, _file) = storage_with_durable_file();
    storage.rename("a", "b").unwrap();
    assert_eq!(storage.list().unwrap(), ["b"]);
    let before = storage.crash(|_| false);
    assert_eq!(before.list().unwrap(), ["a"]);
    before.rename("a", "b").unwrap();
    before.sync().unwrap();
    before.remove("b").unwrap();
    assert_eq!(before.crash(|_| false).list().unwrap(), ["b"]);
}

#[test]
fn open_file_survives_removal() {
    let (storage, file) = storage_with_durable_file();
    storage.remove("a").unwrap();
    let mut byte = [0];
    assert_eq!(file.read_at(7, &mut byte).unwrap(), 1);
    assert_eq!(byte, [1]);
}

#[test]
fn failed_sync_loses_data_until_it_is_rewritten() {
    let (storage, file) = storage_with_durable_file();
    file.write_at(0, &[2; 10]).unwrap();
    storage.fail_next_sync();
    assert!(file.sync().is_err());
    file.sync().unwrap();
    assert_eq!(bytes(&storage, "a")[..10], [2; 10], "it is still seen");
    let storage = storage.crash(|_| false);
    assert_eq!(bytes(&storage, "a")[..10], [1; 10]);

    let file = storage.open("a", Access::Write).unwrap();
    file.write_at(0, &[3; 10]).unwrap();
    storage.fail_next_sync();
    assert!(file.sync().is_err());
    file.write_at(0, &[3; 10]).unwrap();
    file.sync().unwrap();
    assert_eq!(bytes(&storage.crash(|_| false), "a")[..10], [3; 10]);
}

#[test]
fn full_disk_writes_partly_and_allows_overwrites() {
    let (storage, file) = storage_with_durable_file();
    storage.set_capacity(Some(2100));
    let full = file.write_at(1990, &[2; 200]);
    assert!(matches!(full, Err(Error::Full { .. })));
    assert_eq!(file.size().unwrap(), 2100);
    file.write_at(0, &[3; 2100]).unwrap();
    storage.set_capacity(None);
    file.write_at(2100, b"x").unwrap();
}

#[test]
fn fail_at_fails_the_numbered_operation() {
    let (storage, file) = storage_with_durable_file();
    let next = storage.operation_count() + 1;
    storage.fail_at(next);
    assert!(file.write_at(0, &[9; 4]).is_err());
    assert_eq!(
        bytes(&storage, "a")[..4],
        [9, 9, 1, 1],
        "half of it was written"
    );
    file.write_at(0, &[9; 4]).unwrap();

    storage.halt_at(next + 2);
    assert!(file.sync().is_err());
    assert!(storage.list().is_err());
    assert_eq!(bytes(&storage.crash(|_| false), "a")[..4], [1; 4]);
}

#[test]
fn restart_keeps_unsynced_data_unsynced() {
    let (storage, file) = storage_with_durable_file();
    file.write_at(0, &[2; 4]).unwrap();
    let next = storage.restart();
    assert!(file.sync().is_err());
    assert_eq!(bytes(&next, "a")[..4], [2; 4]);
    assert_eq!(bytes(&next.crash(|_| false), "a")[..4], [1; 4]);
}

#[test]
fn lock_is_exclusive() {
    let storage = MemoryStorage::new();
    let lock = storage.lock().unwrap();
    assert!(matches!(storage.lock(), Err(Error::Locked { .. })));
    drop(lock);
    let kept = storage.lock().unwrap();
    let after = storage.crash(|_| false);
    let lock = after.lock().unwrap();
    drop(kept);
    assert!(
        after.lock().is_err(),
        "dropping a lock from before the restart has no effect"
    );
    drop(lock);
}

#[test]
fn write_zeroes_fills_exactly_its_range() {
    let (storage, file) = storage_with_durable_file();
    super::super::write_zeroes(&*file, 10, 200_000).unwrap();
    let found = bytes(&storage, "a");
    assert_eq!(found.len(), 200_000);
    assert_eq!(found.iter().filter(|&&byte| byte == 1).count(), 10);
}

#[test]
fn failed_sync_may_still_persist_data() {
    for (keep, expected) in [(false, 1), (true, 2)] {
        let (storage, file) = storage_with_durable_file();
        file.write_at(0, &[2; 10]).unwrap();
        storage.fail_next_sync();
        assert!(file.sync().is_err());
        assert_eq!(bytes(&storage.crash(|_| keep), "a")[..10], [expected; 10]);
    }
}

#[test]
fn failed_sync_can_drop_pages_from_the_cache() {
    let (storage, file) = storage_with_durable_file();
    storage.drop_pages_of_failed_syncs(true);
    file.write_at(0, &[2; 1024]).unwrap();
    storage.fail_next_sync();
    assert!(file.sync().is_err());
    let seen = bytes(&storage, "a");
    assert_eq!((seen[511], seen[512]), (2, 1), "half of it was saved");
    assert_eq!(bytes(&storage.crash(|_| true), "a"), seen);
}

#[test]
fn crash_may_keep_an_older_version_of_a_sector() {
    for kept in 0..3 {
        let (storage, file) = storage_with_durable_file();
        (2..=4).for_each(|byte| file.write_at(0, &[byte; 4]).unwrap());
        let mut asked = 0;
        let after = storage.crash(|_| {
            asked += 1;
            asked == kept + 1
        });
        assert_eq!(bytes(&after, "a")[..4], [2 + kept; 4]);
    }
}

#[test]
fn one_byte_sectors_tear_at_any_offset() {
    let storage = MemoryStorage::with_sector_bytes(1);
    let file = storage.create("a").unwrap();
    file.write_at(0, &[1; 8]).unwrap();
    file.sync().unwrap();
    storage.sync().unwrap();
    file.write_at(0, &[2; 8]).unwrap();
    let torn = storage.crash(|change| matches!(change, Unsynced::Sector { offset: 3 | 5, .. }));
    assert_eq!(bytes(&torn, "a"), [1, 1, 1, 2, 1, 2, 1, 1]);
}

#[test]
fn bit_flip_is_visible_and_durable() {
    let (storage, _file) = storage_with_durable_file();
    assert!(storage.flip("a", 11));
    assert!(!storage.flip("a", 16_000) && !storage.flip("b", 0));
    assert_eq!(bytes(&storage, "a")[..3], [1, 1 ^ 8, 1]);
    assert_eq!(bytes(&storage.crash(|_| false), "a")[1], 1 ^ 8);
}

#[test]
fn rename_never_moves_an_earlier_file_of_the_same_name() {
    let (storage, _removed) = storage_with_durable_file();
    storage.remove("a").unwrap();
    storage.create("a").unwrap().sync().unwrap();
    storage.rename("a", "b").unwrap();
    let after = storage.crash(|change| change == Unsynced::Name { name: "b" });
    assert_eq!(after.list().unwrap(), ["a"]);
}

#[test]
fn removed_file_is_freed_once_it_is_closed() {
    let storage = MemoryStorage::new();
    let file = storage.create("a").unwrap();
    file.write_at(0, b"deed").unwrap();
    let inode = storage.shared.lock().disk.find("a").unwrap();
    storage.remove("a").unwrap();
    storage.sync().unwrap();
    assert_eq!(file.size().unwrap(), 4);
    drop(file);
    storage.sync().unwrap();
    assert_eq!(storage.shared.lock().disk.size(inode), 0);
}
