//! A directory or a file is moved away while a log is open, on a real file system, and comes back
//! (I8). Each case is an error with a path and advice. After that the log continues without loss.

use crate::support::files;
use crate::support::files::watched::Watched;
use crate::support::files::{append_now, entries, entry, lead, put_snapshot};
use deedbook::clock::ManualClock;
use deedbook::ids::Position;
use deedbook::log::file::{Durability, FileLog, FileLogBuilder, OpenError, inspect};
use deedbook::log::{AppendError, Doubt, EventLog, ReadError, Refusal, SnapshotError, TrimError};
use deedbook::storage::{self, FsStorage, Storage};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const FIRST_SEGMENT: &str = "00000000000000000001.log";

fn builder(dir: &Path) -> FileLogBuilder {
    FileLog::builder(dir)
        .segment_bytes(files::SEGMENT_BYTES)
        .without_threads()
}

#[test]
fn moved_directory_is_reported_and_log_resumes_when_it_returns() {
    let place = tempfile::tempdir().unwrap();
    let dir = place.path().join("log");
    let elsewhere = place.path().join("elsewhere");
    let log = builder(&dir).open().unwrap();
    let epoch = lead(&log).unwrap();
    let mut acknowledged = Vec::new();
    let mut append = |count: u64| {
        let mut refused = None;
        for _ in 0..count {
            let entry = entry(1, acknowledged.len() as u64 + 1);
            match append_now(&log, &entry) {
                Ok(_) => acknowledged.push(entry),
                Err(error) => refused = Some(error),
            }
        }
        (refused, acknowledged.clone())
    };
    assert_eq!(append(6).0, None);
    fs::rename(&dir, &elsewhere).unwrap();
    // The current segment still accepts some entries. The next one cannot be created.
    let (refused, _) = append(12);
    let Some(AppendError::Refused(Refusal::Unavailable { path, kind })) = &refused else {
        panic!("{refused:?}");
    };
    assert_eq!((path, *kind), (&dir, ErrorKind::NotFound));
    let message = refused.as_ref().unwrap().to_string();
    assert!(
        message.contains("restore the moved or deleted file"),
        "{message}"
    );
    let error = put_snapshot(&log, log.end(), epoch).unwrap_err();
    assert!(matches!(
        error,
        SnapshotError::Unavailable {
            kind: ErrorKind::NotFound,
            ..
        }
    ));
    let error = FileLog::open_read_only(&dir).unwrap_err();
    assert!(matches!(
        error,
        OpenError::Storage(storage::Error::NotFound { .. })
    ));
    let read = log.tail(Position::ZERO).unwrap().poll();
    assert!(
        matches!(
            read,
            Err(ReadError::Unavailable {
                kind: ErrorKind::NotFound,
                ..
            }) | Ok(_)
        ),
        "buffered entries are read, the rest is unavailable: {read:?}"
    );

    fs::rename(&elsewhere, &dir).unwrap();
    let (refused, acknowledged) = append(12);
    assert_eq!(refused, None);
    put_snapshot(&log, log.end(), epoch).unwrap();
    assert_eq!(entries(&log, Position::ZERO).unwrap(), acknowledged);
    drop(log);
    let log = builder(&dir).open().unwrap();
    assert_eq!(entries(&log, Position::ZERO).unwrap(), acknowledged);
    let storage = FsStorage::existing(&dir).unwrap();
    assert!(inspect::verify(&storage).unwrap().is_sound());
}

/// Later writes to a removed log would vanish with the process, even if they are synced.
#[test]
fn removed_log_refuses_appends_and_names_the_missing_file() {
    let removals: [fn(&Path); 2] = [
        |dir| fs::remove_dir_all(dir).unwrap(),
        |dir| {
            // A restored copy is another file.
            let segment = dir.join(FIRST_SEGMENT);
            let bytes = fs::read(&segment).unwrap();
            fs::remove_file(&segment).unwrap();
            fs::write(&segment, bytes).unwrap();
        },
    ];
    for remove in removals {
        let place = tempfile::tempdir().unwrap();
        let dir = place.path().join("log");
        let log = FileLog::builder(&dir).without_threads().open().unwrap();
        let epoch = lead(&log).unwrap();
        append_now(&log, &entry(1, 1)).unwrap();
        remove(&dir);
        let path = dir.join(FIRST_SEGMENT);
        let kind = ErrorKind::NotFound;
        let unknown = append_now(&log, &entry(1, 2)).unwrap_err();
        let doubt = Doubt::Unsynced {
            path: path.clone(),
            kind,
        };
        assert_eq!(unknown, AppendError::Unknown(doubt));
        let refused = append_now(&log, &entry(1, 3)).unwrap_err();
        let refusal = Refusal::Poisoned {
            path: path.clone(),
            kind,
        };
        assert_eq!(refused, AppendError::Refused(refusal));
        for message in [unknown.to_string(), refused.to_string()] {
            for part in [
                path.to_str().unwrap(),
                "restore the moved or deleted file",
                "reopen",
            ] {
                assert!(message.contains(part), "{message}");
            }
        }
        let put = put_snapshot(&log, log.end(), epoch);
        let is_refused = matches!(
            put,
            Err(SnapshotError::Poisoned { .. } | SnapshotError::Unavailable { .. })
        );
        assert!(is_refused, "{put:?}");
        assert_eq!(entries(&log, log.end()).unwrap(), []);
    }
}

/// Even if there is nothing to write, the next snapshot or the next segment finds out that the log
/// is gone.
#[test]
fn removed_log_is_detected_by_the_next_snapshot_or_segment() {
    let place = tempfile::tempdir().unwrap();
    let dir = place.path().join("log");
    let log = FileLog::builder(&dir).without_threads().open().unwrap();
    let epoch = lead(&log).unwrap();
    fs::remove_file(dir.join(FIRST_SEGMENT)).unwrap();
    let gone = SnapshotError::Poisoned {
        path: dir.join(FIRST_SEGMENT),
        kind: ErrorKind::NotFound,
    };
    assert_eq!(put_snapshot(&log, log.end(), epoch), Err(gone));

    let dir = place.path().join("unsynced");
    let log = builder(&dir).durability(Durability::Never).open().unwrap();
    fs::remove_dir_all(&dir).unwrap();
    let refused = (1..100).find_map(|counter| append_now(&log, &entry(1, counter)).err());
    let gone = Refusal::Poisoned {
        path: dir.join(FIRST_SEGMENT),
        kind: ErrorKind::NotFound,
    };
    assert_eq!(refused, Some(AppendError::Refused(gone)));
}

/// A caller that waits with a timeout does not write the log itself, and neither does a task or a
/// broker.
#[test]
fn awaited_appends_continue_during_an_interval_sync() {
    let place = tempfile::tempdir().unwrap();
    let storage = Watched::new(Arc::new(FsStorage::create(place.path()).unwrap()));
    let clock = ManualClock::default();
    let wait = Duration::from_millis(1);
    let log = FileLogBuilder::on(Arc::new(storage.clone()))
        .segment_bytes(1 << 16)
        .durability(Durability::Interval(wait))
        .clock(Arc::new(clock.clone()))
        .open()
        .unwrap();
    let (sender, answers) = std::sync::mpsc::channel();
    let same = log.clone();
    let limit = Duration::from_secs(30);
    let event = move || {
        sender
            .send(files::append(&same, &entry(1, 1)).wait_for(limit))
            .unwrap();
        None
    };
    storage.before_sync(FIRST_SEGMENT, Box::new(event));
    clock.advance(wait);
    let answer = answers.recv_timeout(2 * limit);
    assert!(matches!(answer, Ok(Some(Ok(Ok(_))))), "{answer:?}");
    log.close();
}

/// During a sync other threads may write, so that the segment is trimmed. Then only the segment is
/// gone, and nothing of the log is lost.
#[test]
fn segment_trimmed_during_its_sync_does_not_poison_the_log() {
    let place = tempfile::tempdir().unwrap();
    let storage = Watched::new(Arc::new(FsStorage::create(place.path()).unwrap()));
    let clock = ManualClock::default();
    let wait = Duration::from_millis(10);
    let log = FileLogBuilder::on(Arc::new(storage.clone()))
        .segment_bytes(files::SEGMENT_BYTES)
        .snapshots_kept(1)
        .durability(Durability::Interval(wait))
        .clock(Arc::new(clock.clone()))
        .without_threads()
        .open()
        .unwrap();
    let epoch = lead(&log).unwrap();
    let segments = || {
        let mut names = storage.list().unwrap();
        names.retain(|name| name.ends_with(".log"));
        names
    };
    // The first trimmed segment is kept for reuse, the second one is removed.
    let mut counter = 0;
    while segments().len() < 2 {
        counter += 1;
        append_now(&log, &entry(1, counter)).unwrap();
    }
    let synced = segments().pop().unwrap();
    clock.advance(wait);
    let writes_on = log.clone();
    let event = move || {
        for counter in 1..=20 {
            append_now(&writes_on, &entry(2, counter)).unwrap();
        }
        put_snapshot(&writes_on, writes_on.end(), epoch).unwrap();
        writes_on.trim(writes_on.end()).unwrap();
        None
    };
    storage.before(storage.operations() + 1, Box::new(event));
    log.drive();
    assert!(!storage.list().unwrap().contains(&synced));
    append_now(&log, &entry(1, counter + 1)).unwrap();
    assert!(inspect::verify(&storage).unwrap().is_sound());
}

#[test]
fn missing_files_are_named_and_nothing_is_trimmed() {
    let place = tempfile::tempdir().unwrap();
    let dir = place.path();
    let log = builder(dir).open().unwrap();
    let epoch = lead(&log).unwrap();
    for round in 0..3 {
        for index in 1..=12 {
            append_now(&log, &entry(1, round * 12 + index)).unwrap();
        }
        put_snapshot(&log, log.end(), epoch).unwrap();
    }
    let newest = log.snapshot().unwrap().unwrap().horizon();
    let name = format!("{:020}.snapshot", newest.get());
    let file = dir.join(&name);
    let aside = dir.join("aside");
    fs::rename(&file, &aside).unwrap();
    let count = fs::read_dir(dir).unwrap().count();
    let error = log.trim(newest).unwrap_err();
    let TrimError::Snapshot(SnapshotError::Unavailable { path, kind }) = &error else {
        panic!("{error:?}");
    };
    assert_eq!((path, *kind), (&file, ErrorKind::NotFound));
    assert_eq!(fs::read_dir(dir).unwrap().count(), count);
    fs::rename(&aside, &file).unwrap();
    log.trim(newest).unwrap();
    assert!(fs::read_dir(dir).unwrap().count() < count);
}
