//! Damage is reported (I9). Each bit of each file of a small log is flipped, one at a time. No
//! reader accepts anything that was not written. Damage before the end is an error that names the
//! file and the offset, and stops opening, compaction and trimming.

use crate::support::cases::selected;
use crate::support::files;
use crate::support::files::{append_now, entry, lead, open, put_snapshot, read_all};
use deedbook::ids::Position;
use deedbook::log::file::{FileLog, OpenError, inspect};
use deedbook::log::{EventLog, Payload, ReadError, SnapshotError, TrimError};
use deedbook::storage::MemoryStorage;
use std::sync::Arc;

type Files = Vec<(String, Vec<u8>)>;
type Payloads = Vec<(Position, Payload)>;

/// The files and the payloads of a closed log with several segments and two snapshots.
fn small_log() -> (Files, Payloads) {
    let storage = MemoryStorage::new();
    let log = open(&storage).unwrap();
    let epoch = lead(&log).unwrap();
    for counter in 1..=24 {
        append_now(&log, &entry(2, counter)).unwrap();
        if counter % 8 == 0 && counter < 24 {
            put_snapshot(&log, log.end(), epoch).unwrap();
        }
    }
    let payloads = read_all(&log, Position::ZERO).unwrap();
    drop(log);
    let files: Files = files::files_of(&storage)
        .into_iter()
        .filter(|(name, _)| !name.starts_with("spare"))
        .collect();
    let count = |extension| {
        files
            .iter()
            .filter(|(name, _)| name.ends_with(extension))
            .count()
    };
    assert!(
        count(".log") >= 3 && count(".snapshot") == 2,
        "the log has every kind of file"
    );
    (files, payloads)
}

/// Calls `check` for each bit of the file at `index`, with the files in which that bit is flipped.
fn for_each_flip(files: &Files, index: usize, mut check: impl FnMut(&Files, usize)) {
    let mut flipped = files.clone();
    for bit in selected(0..flipped[index].1.len() * 8) {
        flipped[index].1[bit / 8] ^= 1 << (bit % 8);
        check(&flipped, bit);
        flipped[index].1[bit / 8] ^= 1 << (bit % 8);
    }
}

fn read_whole_log(files: &Files) -> Result<Payloads, ReadError> {
    let log = files::builder(&files::storage_of(files)).open_read_only();
    let log = log.map_err(|error| match error {
        OpenError::Read(error) => error,
        other => panic!("{other}"),
    })?;
    read_all(&log, Position::ZERO)
}

fn error_names_file(error: &ReadError, name: &str) -> bool {
    match error {
        ReadError::Damaged { path, .. } | ReadError::NewerFormat { path, .. } => {
            path.ends_with(name)
        }
        // An undefined name, or the id of another log, is detected before the checksum is.
        _ => false,
    }
}

#[test]
fn bit_flip_in_sealed_segment_is_reported_with_its_file() {
    let (files, payloads) = small_log();
    let segments: Vec<usize> = (0..files.len())
        .filter(|&i| files[i].0.ends_with(".log"))
        .collect();
    let (_, sealed) = segments.split_last().unwrap();
    for &index in sealed {
        let (name, bytes) = &files[index];
        let used = files::used(bytes);
        for_each_flip(&files, index, |flipped, bit| {
            let storage = files::storage_of(flipped);
            let report = inspect::verify(&storage).unwrap();
            assert!(
                !report.is_sound(),
                "{name}: the flip of bit {bit} is not detected"
            );
            match read_whole_log(flipped) {
                Err(error) => assert!(error_names_file(&error, name), "{name}: bit {bit}: {error}"),
                // Nothing is read after the last frame, so damage there has no effect.
                Ok(read) => assert!(read == payloads && bit / 8 >= used, "{name}: bit {bit}"),
            }
        });
    }
}

#[test]
fn bit_flip_in_last_segment_is_reported_as_damage_or_torn_write() {
    let (files, payloads) = small_log();
    let index = files
        .iter()
        .rposition(|(name, _)| name.ends_with(".log"))
        .unwrap();
    let name = &files[index].0;
    let last = last_frame(&files::storage_of(&files));
    for_each_flip(&files, index, |flipped, bit| {
        let storage = files::storage_of(flipped);
        let offset = (bit / 8) as u64;
        match open(&storage) {
            Ok(log) => {
                let cut = log
                    .cut()
                    .unwrap_or_else(|| panic!("{name}: the flip of bit {bit} is not detected"));
                assert!(
                    cut.path.ends_with(name) && offset >= last,
                    "{name}: bit {bit}"
                );
                let read = read_all(&log, Position::ZERO).unwrap();
                let (_, before) = read.split_last().unwrap();
                assert!(payloads.starts_with(before), "{name}: bit {bit}");
            }
            Err(OpenError::Read(error)) => {
                assert!(error_names_file(&error, name), "{name}: bit {bit}: {error}");
                assert!(
                    offset < last,
                    "{name}: bit {bit} is at the end, which may be torn"
                );
            }
            Err(error) => panic!("{name}: bit {bit}: {error}"),
        }
    });
}

/// Where the last frame begins in the last segment.
fn last_frame(storage: &MemoryStorage) -> u64 {
    let records = inspect::records(Arc::new(storage.clone())).unwrap();
    records.last().unwrap().unwrap().offset
}

#[test]
fn live_reader_reports_damage_before_the_end_and_waits_at_a_torn_end() {
    let (files, payloads) = small_log();
    let index = files
        .iter()
        .rposition(|(name, _)| name.ends_with(".log"))
        .unwrap();
    let last = last_frame(&files::storage_of(&files));
    for_each_flip(&files, index, |flipped, bit| {
        match read_whole_log(flipped) {
            Ok(read) => {
                assert!(payloads.starts_with(&read), "bit {bit}");
                assert!(
                    (bit / 8) as u64 >= last,
                    "bit {bit}: mistaken for a torn write"
                );
            }
            Err(error) => assert!(
                error_names_file(&error, &files[index].0),
                "bit {bit}: {error}"
            ),
        }
    });
}

#[test]
fn bit_flip_in_snapshot_is_detected_and_prevents_trimming() {
    let (files, _) = small_log();
    let index = files
        .iter()
        .rposition(|(name, _)| name.ends_with(".snapshot"))
        .unwrap();
    let name = files[index].0.clone();
    for_each_flip(&files, index, |flipped, bit| {
        let storage = files::storage_of(flipped);
        assert!(
            !inspect::verify(&storage).unwrap().is_sound(),
            "{name}: bit {bit}"
        );
        let log = open(&storage).unwrap();
        let error = read_snapshot(&log).unwrap_err();
        let named = match &error {
            SnapshotError::Damaged { path, .. } | SnapshotError::NewerFormat { path, .. } => path,
            other => panic!("{name}: bit {bit}: {other}"),
        };
        assert!(named.ends_with(&name));
        let before = files::files_of(&storage).len();
        let horizon = name.trim_end_matches(".snapshot").parse().unwrap();
        assert_eq!(
            log.trim(horizon),
            Err(TrimError::Snapshot(error)),
            "{name}: bit {bit}"
        );
        assert_eq!(files::files_of(&storage).len(), before);
    });
}

/// If an operator allows it, the log opens with the older snapshot and the entries after it,
/// wherever the newest snapshot is damaged. After a crash before any operation of such an opening,
/// the next one completes it.
#[test]
fn damaged_newest_snapshot_is_skipped_on_request() {
    let (files, payloads) = small_log();
    let snapshots: Vec<usize> = (0..files.len())
        .filter(|&i| files[i].0.ends_with(".snapshot"))
        .collect();
    let [older, newest] = snapshots[..] else {
        panic!("two snapshots");
    };
    let horizon = |index: usize| -> Position {
        let name = files[index].0.trim_end_matches(".snapshot");
        name.parse().unwrap()
    };
    let skipping = |storage: &MemoryStorage| {
        let builder = files::builder(storage);
        builder.without_damaged_snapshots()
    };
    let check = |log: &dyn EventLog, case: &str| {
        let mut snapshot = log.snapshot().unwrap().unwrap();
        assert_eq!(snapshot.horizon(), horizon(older), "{case}");
        let block = snapshot.next_block().unwrap().unwrap();
        assert_eq!(
            block,
            format!("everything below {}", horizon(older)).as_bytes()
        );
        let later = read_all(log, horizon(older)).unwrap();
        let expected = payloads.iter().filter(|(at, _)| *at >= horizon(older));
        assert!(
            later
                .iter()
                .take(payloads.len())
                .zip(expected)
                .all(|(a, b)| a == b),
            "{case}"
        );
        assert!(
            later.len() >= payloads.len() + 1 - horizon(older).get() as usize,
            "{case}"
        );
    };
    for_each_flip(&files, newest, |flipped, bit| {
        let case = format!("bit {bit}");
        let storage = files::storage_of(flipped);
        let read_only = match skipping(&storage).open_read_only() {
            Ok(read_only) => read_only,
            // The flipped bit may have made it a newer version, which is no damage.
            Err(error) => panic!("{case}: {error}"),
        };
        match read_only.snapshot() {
            Err(SnapshotError::NewerFormat { .. }) => return,
            _ => check(&read_only, &case),
        }
        let log = skipping(&storage).open().unwrap();
        let aside = format!("{}.damaged", files[newest].0);
        assert!(log.set_aside()[0].ends_with(&aside), "{case}");
        check(&log, &case);
        drop(log);
        // The renamed snapshot stays as it is, and the permission is not needed again.
        assert_eq!(files::bytes(&storage, &aside), flipped[newest].1);
        let log = open(&storage).unwrap();
        assert!(log.set_aside().is_empty());
        check(&log, &case);
        let epoch = lead(&log).unwrap();
        put_snapshot(&log, log.end(), epoch).unwrap();
        log.trim(log.end()).unwrap();
    });
}

fn read_snapshot(log: &FileLog) -> Result<(), SnapshotError> {
    let mut snapshot = log.snapshot()?.unwrap();
    while snapshot.next_block()?.is_some() {}
    Ok(())
}

#[test]
fn truncated_snapshot_is_detected_at_any_length() {
    let (files, _) = small_log();
    let index = files
        .iter()
        .rposition(|(name, _)| name.ends_with(".snapshot"))
        .unwrap();
    for length in 0..files[index].1.len() {
        let mut cut = files.clone();
        cut[index].1.truncate(length);
        let log = open(&files::storage_of(&cut)).unwrap();
        let error = read_snapshot(&log).unwrap_err();
        assert!(
            matches!(error, SnapshotError::Damaged { .. }),
            "{length}: {error}"
        );
    }
}

#[test]
fn missing_segment_is_reported_as_a_gap() {
    let (files, _) = small_log();
    let segments: Vec<usize> = (0..files.len())
        .filter(|&i| files[i].0.ends_with(".log"))
        .collect();
    // Without snapshots only the first segments may be missing, because a trim may have removed
    // them.
    for &missing in &segments[1..segments.len() - 1] {
        let mut rest: Files = files.clone();
        rest.remove(missing);
        rest.retain(|(name, _)| name.ends_with(".log"));
        let error = open(&files::storage_of(&rest)).unwrap_err();
        assert!(
            matches!(error, OpenError::Read(ReadError::Gap { .. })),
            "{error}"
        );
    }
    let mut rest = files.clone();
    rest.retain(|(name, _)| !name.ends_with(".log"));
    let error = open(&files::storage_of(&rest)).unwrap_err();
    assert!(
        matches!(error, OpenError::Read(ReadError::Gap { .. })),
        "{error}"
    );
}

#[test]
fn segment_of_another_log_is_not_reported_as_damage() {
    let (files, _) = small_log();
    let other = MemoryStorage::new();
    let log = files::builder(&other)
        .new_log(deedbook::ids::LogId::new(2))
        .open()
        .unwrap();
    lead(&log).unwrap();
    for counter in 1..=24 {
        append_now(&log, &entry(2, counter)).unwrap();
    }
    drop(log);
    let (name, bytes) = files::files_of(&other).remove(1);
    let mut mixed = files.clone();
    let index = mixed.iter().position(|(other, _)| *other == name).unwrap();
    mixed[index].1 = bytes;
    let error = open(&files::storage_of(&mixed)).unwrap_err();
    assert!(
        matches!(error, OpenError::Read(ReadError::WrongLog { .. })),
        "{error}"
    );
}

#[test]
fn newer_format_is_not_reported_as_damage() {
    let (mut files, _) = small_log();
    files[0].1[8] = 2;
    let error = open(&files::storage_of(&files)).unwrap_err();
    let newer = matches!(
        &error,
        OpenError::Read(ReadError::NewerFormat {
            version: 2,
            known: 1,
            ..
        })
    );
    assert!(newer, "{error}");
}
