//! How a log handles errors of the disk: it loses nothing, leaves nothing half done, and continues
//! once the cause is gone.

use crate::support::cases::selected;
use crate::support::files;
use crate::support::files::watched::Watched;
use crate::support::files::{
    append_now, broker, entries, entry, lead, member_now, open, put_snapshot, wide_entry,
};
use deedbook::ids::{Position, SessionToken};
use deedbook::log::file::{FileLog, FileLogBuilder, OpenError, inspect};
use deedbook::log::{Append, AppendError, EventLog, Guard, Member, ReadError, Refusal, TrimError};
use deedbook::storage::{MemoryStorage, Storage};
use std::io::ErrorKind;
use std::sync::Arc;

const FIRST_SEGMENT: &str = "00000000000000000001.log";

/// Makes the write of the next frame fail half way.
fn fail_next_write(storage: &MemoryStorage) {
    storage.fail_at(storage.operation_count() + 1);
}

fn is_refused<T: std::fmt::Debug>(result: &Result<T, AppendError>) -> bool {
    matches!(
        result,
        Err(AppendError::Refused(Refusal::Unavailable { .. }))
    )
}

#[test]
fn failed_write_leaves_writer_state_unchanged() {
    let storage = MemoryStorage::new();
    let log = open(&storage).unwrap();
    fail_next_write(&storage);
    assert!(is_refused(&append_now(&log, &entry(9, 1))));
    let appended = append_now(&log, &entry(9, 1)).unwrap();
    assert!(!appended.already, "it was not in the log");
    assert_eq!(entries(&log, Position::ZERO).unwrap(), [entry(9, 1)]);

    // A failed registration does not pass its token on to another session.
    fail_next_write(&storage);
    let session = SessionToken::at(log.end());
    let broker = broker(1);
    assert!(is_refused(&member_now(&log, Member::Joined { broker })));
    let guard = Guard::Session(session);
    let guarded = log.append(Append {
        entry: entry(9, 2),
        guard,
    });
    log.drive();
    assert_eq!(
        guarded.wait().unwrap(),
        Err(AppendError::Refused(Refusal::Fenced))
    );
}

#[test]
fn failed_write_is_zeroed_before_the_segment_is_sealed() {
    // A segment with room for one wide entry, or for a narrow one.
    let storage = MemoryStorage::new();
    let log = files::builder(&storage).segment_bytes(8192).open().unwrap();
    append_now(&log, &wide_entry(9, 1)).unwrap();
    let segment_bytes = files::used(&files::bytes(&storage, FIRST_SEGMENT)) as u64 + 8;
    let storage = MemoryStorage::new();
    let log = files::builder(&storage)
        .segment_bytes(segment_bytes)
        .open()
        .unwrap();
    fail_next_write(&storage);
    assert!(is_refused(&append_now(&log, &wide_entry(9, 1))));
    assert!(
        files::used(&files::bytes(&storage, FIRST_SEGMENT)) > 200,
        "half of the frame was written"
    );
    append_now(&log, &entry(9, 2)).unwrap();
    append_now(&log, &wide_entry(9, 3)).unwrap();
    let report = inspect::verify(&storage).unwrap();
    assert_eq!(report.segments.len(), 2);
    assert!(report.is_sound(), "{report:?}");
}

#[test]
fn log_that_ends_before_its_snapshot_is_not_opened() {
    let storage = MemoryStorage::new();
    let log = files::builder(&storage).segment_bytes(8192).open().unwrap();
    let epoch = lead(&log).unwrap();
    let early = files::bytes(&storage, FIRST_SEGMENT);
    append_now(&log, &entry(9, 1)).unwrap();
    put_snapshot(&log, log.end(), epoch).unwrap();
    drop(log);
    // A segment from an older copy, with a newer snapshot: positions would be used twice.
    let mut mixed = files::files_of(&storage);
    mixed
        .iter_mut()
        .filter(|(name, _)| name == FIRST_SEGMENT)
        .for_each(|(_, bytes)| *bytes = early.clone());
    let expected = ReadError::Gap {
        expected: Position::new(5),
        found: Position::new(4),
    };
    let storage = files::storage_of(&mixed);
    assert_eq!(
        open(&storage).unwrap_err(),
        OpenError::Read(expected.clone())
    );
    assert_eq!(inspect::verify(&storage).unwrap().flaw, Some(expected));
}

/// The temporary file of a failed compaction is removed permanently.
#[test]
fn uncommitted_snapshot_leaves_no_file() {
    let names = |storage: &MemoryStorage| {
        let files = files::files_of(storage);
        files.into_iter().map(|(name, _)| name).collect::<Vec<_>>()
    };
    let storage = MemoryStorage::new();
    let log = open(&storage).unwrap();
    let epoch = lead(&log).unwrap();
    drop(log.put_snapshot(Position::new(2), epoch).unwrap());
    assert_eq!(
        names(&storage),
        [FIRST_SEGMENT],
        "the snapshot was abandoned"
    );

    let _given_up_by_a_kill = log.put_snapshot(Position::new(2), epoch).unwrap();
    let storage = storage.restart();
    assert_eq!(names(&storage).len(), 2);
    let log = open(&storage).unwrap();
    assert_eq!(names(&storage), [FIRST_SEGMENT], "opening removes it");
    assert!(log.snapshot().unwrap().is_none());
}

#[test]
fn full_disk_refuses_appends_and_recovers_with_free_space() {
    let storage = MemoryStorage::new();
    let log = open(&storage).unwrap();
    storage.set_capacity(Some(files::SEGMENT_BYTES * 2 + 100));
    let mut taken = Vec::new();
    let refused =
        (1..)
            .map(|counter| entry(2, counter))
            .find_map(|entry| match append_now(&log, &entry) {
                Ok(_) => {
                    taken.push(entry);
                    None
                }
                Err(error) => Some((entry, error)),
            });
    let (refused, error) = refused.unwrap();
    assert!(
        matches!(error, AppendError::Refused(Refusal::Full { .. })),
        "{error}"
    );
    assert!(
        append_now(&log, &taken[0]).unwrap().already,
        "the entry is still deduplicated"
    );
    assert_eq!(entries(&log, Position::ZERO).unwrap(), taken);

    storage.set_capacity(None);
    assert!(!append_now(&log, &refused).unwrap().already);
    taken.push(refused);
    drop(log);
    let log = open(&storage.crash(|_| false)).unwrap();
    assert_eq!(entries(&log, Position::ZERO).unwrap(), taken);
}

#[test]
fn failed_open_names_the_file_at_any_operation() {
    let storage = MemoryStorage::new();
    drop(open(&storage).unwrap());
    let before = storage.operation_count();
    drop(open(&storage).unwrap());
    let operations = storage.operation_count() - before;
    assert!(
        operations >= 4,
        "directory sync, unsynced frames and the Opened record: {operations}"
    );
    for operation in 1..=operations {
        storage.fail_at_with(
            storage.operation_count() + operation,
            ErrorKind::QuotaExceeded,
        );
        let message = open(&storage).unwrap_err().to_string();
        assert!(message.contains("memory"), "{operation}: {message}");
        assert!(message.contains("quota"), "{operation}: {message}");
        drop(open(&storage).unwrap());
    }
}

/// If a step of a trim fails, the next trim removes the rest.
#[test]
fn failed_trim_is_completed_by_the_next() {
    let written = || {
        let storage = MemoryStorage::new();
        let log = open(&storage).unwrap();
        let epoch = lead(&log).unwrap();
        for counter in 1..=70 {
            append_now(&log, &entry(2, counter)).unwrap();
            if counter % 20 == 0 {
                put_snapshot(&log, log.end(), epoch).unwrap();
            }
        }
        let horizon = log.snapshot().unwrap().unwrap().horizon();
        (storage, log, horizon)
    };
    let (storage, log, horizon) = written();
    let before = storage.operation_count();
    log.trim(horizon).unwrap();
    let operations = storage.operation_count() - before;
    assert!(operations >= 4, "segments and a snapshot: {operations}");
    let trimmed = storage.list().unwrap();
    for operation in 1..=operations {
        let (storage, log, horizon) = written();
        storage.fail_at(before + operation);
        let error = log.trim(horizon).unwrap_err();
        assert!(matches!(error, TrimError::Unavailable { .. }), "{error}");
        log.trim(horizon).unwrap();
        assert_eq!(storage.list().unwrap(), trimmed, "operation {operation}");
        drop(log);
        let stat = inspect::stat(&storage).unwrap();
        assert_eq!(stat.segments.first().unwrap().first, stat.first());
        assert!(inspect::verify(&storage).unwrap().is_sound());
    }
}

/// The spare segment is removed to make space for a snapshot, which then frees more.
#[test]
fn snapshot_uses_the_space_of_the_spare_segment() {
    let written = || {
        let storage = MemoryStorage::new();
        let log = open(&storage).unwrap();
        let epoch = lead(&log).unwrap();
        for counter in 1..=20 {
            append_now(&log, &entry(2, counter)).unwrap();
        }
        put_snapshot(&log, log.end(), epoch).unwrap();
        append_now(&log, &entry(2, 21)).unwrap();
        put_snapshot(&log, log.end(), epoch).unwrap();
        // The trimmed segment becomes the spare one, which is filled with zeroes when it is needed.
        log.trim(log.end()).unwrap();
        append_now(&log, &entry(2, 22)).unwrap();
        (storage, log, epoch)
    };
    let used = |storage: &MemoryStorage| {
        let files = files::files_of(storage);
        files.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() as u64
    };
    let has_spare = |storage: &MemoryStorage| {
        let names = storage.list().unwrap();
        names.iter().any(|name| name.starts_with("spare"))
    };
    // A snapshot with one block takes less than 150 bytes, and the spare segment takes 512.
    for free in 0..150 {
        let (storage, log, epoch) = written();
        assert!(has_spare(&storage));
        storage.set_capacity(Some(used(&storage) + free));
        put_snapshot(&log, log.end(), epoch).unwrap();
        let mut snapshot = log.snapshot().unwrap().unwrap();
        assert_eq!(snapshot.horizon(), log.end());
        while snapshot.next_block().unwrap().is_some() {}
        drop(log);
        assert!(inspect::verify(&storage).unwrap().is_sound());
        storage.set_capacity(None);
        let log = open(&storage).unwrap();
        for counter in 23..=40 {
            append_now(&log, &entry(2, counter)).unwrap();
        }
    }
}

/// All kinds of errors that the standard library has names for.
const KINDS: [ErrorKind; 36] = [
    ErrorKind::NotFound,
    ErrorKind::PermissionDenied,
    ErrorKind::ConnectionRefused,
    ErrorKind::ConnectionReset,
    ErrorKind::HostUnreachable,
    ErrorKind::NetworkUnreachable,
    ErrorKind::ConnectionAborted,
    ErrorKind::NotConnected,
    ErrorKind::AddrInUse,
    ErrorKind::AddrNotAvailable,
    ErrorKind::NetworkDown,
    ErrorKind::BrokenPipe,
    ErrorKind::AlreadyExists,
    ErrorKind::WouldBlock,
    ErrorKind::NotADirectory,
    ErrorKind::IsADirectory,
    ErrorKind::DirectoryNotEmpty,
    ErrorKind::ReadOnlyFilesystem,
    ErrorKind::StaleNetworkFileHandle,
    ErrorKind::InvalidInput,
    ErrorKind::InvalidData,
    ErrorKind::TimedOut,
    ErrorKind::WriteZero,
    ErrorKind::StorageFull,
    ErrorKind::NotSeekable,
    ErrorKind::QuotaExceeded,
    ErrorKind::FileTooLarge,
    ErrorKind::ResourceBusy,
    ErrorKind::ExecutableFileBusy,
    ErrorKind::Deadlock,
    ErrorKind::TooManyLinks,
    ErrorKind::ArgumentListTooLong,
    ErrorKind::Interrupted,
    ErrorKind::Unsupported,
    ErrorKind::UnexpectedEof,
    ErrorKind::OutOfMemory,
];

fn open_watched(storage: &Watched) -> Result<FileLog, OpenError> {
    FileLogBuilder::on(Arc::new(storage.clone()))
        .segment_bytes(files::SEGMENT_BYTES)
        .new_log(files::LOG)
        .without_threads()
        .open()
}

/// Opens a log, appends over several segments, reads, compacts, trims and opens it again. A failed
/// step is repeated once, by the next process if the log demands that. At the end every
/// acknowledged entry is there once, in order.
fn run_workload_with_retries(storage: &Watched) {
    let open = || {
        open_watched(storage)
            .or_else(|_| open_watched(storage))
            .unwrap()
    };
    let mut log = open();
    let mut acknowledged = Vec::new();
    for counter in 1..=20 {
        let entry = entry(1, counter);
        match append_now(&log, &entry) {
            Ok(appended) => acknowledged.push((appended.position, entry)),
            Err(error) => {
                if let AppendError::Unknown(_) | AppendError::Refused(Refusal::Poisoned { .. }) =
                    error
                {
                    drop(log);
                    log = open();
                }
                let appended = append_now(&log, &entry).unwrap();
                acknowledged.push((appended.position, entry));
            }
        }
        let read = || files::read_all(&log, Position::ZERO);
        let _ = read().or_else(|_| read());
        if counter == 8 || counter == 16 {
            let led = lead(&log);
            if let Err(AppendError::Unknown(_) | AppendError::Refused(Refusal::Poisoned { .. })) =
                led
            {
                drop(log);
                log = open();
            }
            let Ok(epoch) = led.or_else(|_| lead(&log)) else {
                continue;
            };
            let put = || put_snapshot(&log, log.end(), epoch);
            let _ = put().or_else(|_| put());
            let _ = log
                .trim(log.end())
                .and_then(|()| log.trim(Position::new(1)));
        }
    }
    drop(log);
    storage.cancel_events();
    let log = open();
    let first = inspect::stat(storage).unwrap().first();
    acknowledged.retain(|(position, _)| *position >= first);
    assert!(
        acknowledged.len() >= 12,
        "only what the older snapshot covers was trimmed"
    );
    let acknowledged: Vec<_> = acknowledged.into_iter().map(|(_, entry)| entry).collect();
    assert_eq!(entries(&log, first).unwrap(), acknowledged);
    assert!(inspect::verify(storage).unwrap().is_sound());
}

/// Every kind of error at every operation, including reads and listings, causes no panic and no
/// loss.
#[test]
fn any_io_error_at_any_operation_loses_nothing() {
    let storage = Watched::new(Arc::new(MemoryStorage::new()));
    run_workload_with_retries(&storage);
    let operations = storage.operations();
    assert!(operations > 200, "{operations}");
    // Tests each kind at some operations, and each operation with some kinds.
    for operation in selected(1..=operations) {
        for (index, kind) in KINDS.into_iter().enumerate() {
            if (operation + index as u64).is_multiple_of(5) {
                let storage = Watched::new(Arc::new(MemoryStorage::new()));
                let fails = move || {
                    println!("{kind:?} at operation {operation}");
                    Some(kind)
                };
                storage.before(operation, Box::new(fails));
                run_workload_with_retries(&storage);
            }
        }
    }
}

/// Each kind of disk error gives an append a distinct error, and later appends succeed.
#[test]
fn disk_errors_have_a_cause_a_path_and_advice() {
    let advice = [
        (ErrorKind::StorageFull, "free some space and append again"),
        (
            ErrorKind::QuotaExceeded,
            "free some space, or raise the quota",
        ),
        (ErrorKind::ReadOnlyFilesystem, "mount it writable"),
        (ErrorKind::PermissionDenied, "check its owner"),
        (ErrorKind::NotFound, "restore the moved or deleted file"),
        (ErrorKind::Interrupted, ""),
    ];
    for (kind, advised) in advice {
        let storage = MemoryStorage::new();
        let log = open(&storage).unwrap();
        storage.fail_at_with(storage.operation_count() + 1, kind);
        let Err(AppendError::Refused(refusal)) = append_now(&log, &entry(9, 1)) else {
            panic!("{kind}: it was not refused");
        };
        let found = match &refusal {
            Refusal::Full { path } => (ErrorKind::StorageFull, path),
            Refusal::Unavailable { path, kind } => (*kind, path),
            other => panic!("{kind}: {other}"),
        };
        assert_eq!(found.0, kind);
        assert!(found.1.ends_with(FIRST_SEGMENT), "{}", found.1.display());
        assert!(refusal.to_string().contains(advised), "{refusal}");
        assert!(
            !append_now(&log, &entry(9, 1)).unwrap().already,
            "the log continues"
        );
        drop(log);
        // Opening the log reports these errors in the same way.
        let opened = storage.operation_count();
        storage.fail_at_with(opened + 1, kind);
        let error = open(&storage).unwrap_err();
        let OpenError::Storage(error) = &error else {
            panic!("{kind}: {error}");
        };
        assert_eq!(error.kind(), kind);
        assert_eq!(
            entries(&open(&storage).unwrap(), Position::ZERO)
                .unwrap()
                .len(),
            1
        );
    }
}
