//! Tests what only the log in files does: groups, segments, reopening, other processes, inspection.

use crate::support::files;
use crate::support::files::watched::Watched;
use crate::support::files::{
    LOG, append, append_now, broker, drain, entries, entry, open, read_all,
};
use deedbook::clock::ManualClock;
use deedbook::ids::{Position, SessionToken};
use deedbook::log::file::{self, Durability, FileLog, OpenError, ReadOnlyFileLog, inspect};
use deedbook::log::{
    Append, AppendError, Appended, EventLog, Guard, Member, Payload, ReadError, Refusal,
    SnapshotError, Tail, TailItem, TrimError,
};
use deedbook::storage::{self, MemoryStorage, Storage};
use std::sync::{Arc, mpsc};
use std::time::Duration;

fn at(position: u64) -> Position {
    Position::new(position)
}

fn read_only(storage: &MemoryStorage) -> ReadOnlyFileLog {
    files::builder(storage).open_read_only().unwrap()
}

#[test]
fn queued_appends_share_one_write_and_one_sync() {
    let storage = MemoryStorage::new();
    let log = files::builder(&storage)
        .segment_bytes(1 << 20)
        .open()
        .unwrap();
    let before = storage.operation_count();
    let pending: Vec<_> = (1..=500)
        .map(|counter| append(&log, &entry(9, counter)))
        .collect();
    assert!(
        pending.iter().all(|pending| pending.get().is_none()),
        "nothing is durable yet"
    );
    assert_eq!(log.end(), at(2), "and nothing is visible");
    assert!(log.drive());
    assert_eq!(storage.operation_count() - before, 2);
    for (position, pending) in (2..).zip(&pending) {
        assert_eq!(
            pending.get().unwrap().unwrap().unwrap().position,
            at(position)
        );
    }
    assert!(!log.drive());
}

#[test]
fn dictionary_shrinks_entries_and_segments_are_self_contained() {
    let storage = MemoryStorage::new();
    let log = files::builder(&storage)
        .segment_bytes(1 << 20)
        .open()
        .unwrap();
    let used = || files::used(&files::bytes(&storage, "00000000000000000001.log"));
    let burst = |from: u64| {
        let before = used();
        let pending: Vec<_> = (from..from + 100)
            .map(|counter| append(&log, &entry(900, counter)))
            .collect();
        log.drive();
        assert!(
            pending
                .iter()
                .all(|pending| pending.wait().unwrap().is_ok())
        );
        used() - before
    };
    burst(100_000);
    assert!(burst(200_000) <= 100 * 40, "at most 40 bytes a record");

    // The log can be read from any segment on, without the segments before it.
    let storage = MemoryStorage::new();
    let log = open(&storage).unwrap();
    (1..=60).for_each(|counter| _ = append_now(&log, &entry(9, counter)).unwrap());
    let all = read_all(&log, at(0)).unwrap();
    drop(log);
    let names: Vec<_> = storage.list().unwrap();
    let segments = names.iter().filter(|name| name.ends_with(".log"));
    assert!(segments.count() > 3);
    for from in 0..all.len() {
        let tail = read_all(&read_only(&storage), all[from].0).unwrap();
        assert_eq!(tail, all[from..]);
    }
}

#[test]
fn oversized_entry_gets_its_own_segment() {
    let storage = MemoryStorage::new();
    let log = files::builder(&storage).segment_bytes(128).open().unwrap();
    let mut expected = Vec::new();
    for counter in 1..=9 {
        let entry = match counter % 3 {
            0 => files::wide_entry(9, counter),
            _ => entry(9, counter),
        };
        append_now(&log, &entry).unwrap();
        expected.push(entry);
    }
    assert_eq!(entries(&log, at(0)).unwrap(), expected);
    drop(log);
    let log = open(&storage.crash(|_| false)).unwrap();
    assert_eq!(entries(&log, at(0)).unwrap(), expected);
    assert!(inspect::verify(&storage.restart()).unwrap().is_sound());
}

#[test]
fn reopening_ends_sessions_and_still_deduplicates() {
    let storage = MemoryStorage::new();
    let log = open(&storage).unwrap();
    let broker = broker(1);
    let session = SessionToken::at(files::member_now(&log, Member::Joined { broker }).unwrap());
    (1..=40).for_each(|counter| _ = append_now(&log, &entry(session.get(), counter)).unwrap());
    drop(log);
    let log = open(&storage).unwrap();
    let opened = read_all(&log, at(0)).unwrap();
    let opened = opened
        .iter()
        .filter(|(_, p)| *p == Payload::Member(Member::Opened));
    assert_eq!(opened.count(), 2);
    let guard = Guard::Session(session);
    let entry_of = |counter| entry(session.get(), counter);
    let new = log.append(Append {
        entry: entry_of(41),
        guard,
    });
    let old = log.append(Append {
        entry: entry_of(7),
        guard,
    });
    log.drive();
    assert_eq!(
        new.wait().unwrap(),
        Err(AppendError::Refused(Refusal::Fenced))
    );
    let found = old.wait().unwrap().unwrap();
    assert_eq!(
        found,
        Appended {
            position: at(9),
            already: true
        }
    );
}

#[test]
fn full_queue_refuses_appends_without_writing() {
    let storage = MemoryStorage::new();
    let builder = files::builder(&storage).segment_bytes(file::SEGMENT_BYTES);
    let log = builder.open().unwrap();
    let max = file::PENDING_APPENDS_MAX;
    let before = storage.operation_count();
    let appends = (1..=max as u64).map(|counter| append(&log, &entry(9, counter)));
    let pending: Vec<_> = appends.collect();
    let further = entry(9, max as u64 + 1);
    let busy = Err(AppendError::Refused(Refusal::Busy { max }));
    assert_eq!(append(&log, &further).wait(), Ok(busy));
    assert_eq!(storage.operation_count(), before);
    while log.drive() {}
    assert!(
        pending
            .iter()
            .all(|answer| answer.get().unwrap().unwrap().is_ok())
    );
    assert!(!append_now(&log, &further).unwrap().already);
}

#[test]
fn oversized_snapshot_block_is_refused() {
    let storage = MemoryStorage::new();
    let log = open(&storage).unwrap();
    let epoch = files::lead(&log).unwrap();
    let mut sink = log.put_snapshot(log.end(), epoch).unwrap();
    let before = storage.operation_count();
    let max = file::SNAPSHOT_BLOCK_BYTES_MAX;
    let block = vec![7; max + 1];
    let too_large = SnapshotError::BlockTooLarge {
        bytes: max + 1,
        max,
    };
    assert_eq!(sink.write_block(&block), Err(too_large));
    assert_eq!(storage.operation_count(), before);
    sink.write_block(&block[1..]).unwrap();
    sink.commit().unwrap();
    let mut snapshot = log.snapshot().unwrap().unwrap();
    assert!(snapshot.next_block().unwrap().unwrap() == block[1..]);
}

#[test]
fn read_only_log_follows_a_live_writer() {
    let storage = MemoryStorage::new();
    let log = open(&storage).unwrap();
    let reader = read_only(&storage);
    assert_eq!(reader.id(), LOG);
    let mut tail = reader.tail(at(0)).unwrap();
    let mut lagging = reader.tail(at(0)).unwrap();
    let mut seen = drain(&mut *tail).unwrap();
    let epoch = files::lead(&log).unwrap();
    for counter in 1..=50 {
        append_now(&log, &entry(9, counter)).unwrap();
        if counter % 3 == 0 {
            seen.extend(drain(&mut *tail).unwrap());
        }
    }
    seen.extend(drain(&mut *tail).unwrap());
    assert_eq!(seen, read_all(&log, at(0)).unwrap());
    assert!(matches!(
        lagging.poll().unwrap(),
        Some(TailItem::Payload { .. })
    ));

    // The log keeps two snapshots, with the entries after the older one.
    for horizon in [30, 40, 50] {
        files::put_snapshot(&log, at(horizon), epoch).unwrap();
    }
    log.trim(at(50)).unwrap();
    // Trimmed files are reused for new segments, and readers do not confuse the two.
    (51..=90).for_each(|counter| _ = append_now(&log, &entry(9, counter)).unwrap());
    assert_eq!(drain(&mut *tail).unwrap().len(), 40);
    let horizon = match drain(&mut *lagging) {
        Err(ReadError::Trimmed { horizon }) => horizon,
        other => panic!("{other:?}"),
    };
    assert!(at(30) < horizon && horizon <= at(40), "{horizon}");
    assert_eq!(
        log.tail(at(1)).map(|_| ()),
        Err(ReadError::Trimmed { horizon })
    );
    assert_eq!(
        reader.tail(at(1)).map(|_| ()),
        Err(ReadError::Trimmed { horizon })
    );
    let mut newest = reader.snapshot().unwrap().unwrap();
    assert_eq!(newest.horizon(), at(50));
    assert_eq!(
        newest.next_block().unwrap().unwrap(),
        b"everything below 50"
    );
    let names = storage.list().unwrap();
    assert_eq!(
        names
            .iter()
            .filter(|name| name.ends_with(".snapshot"))
            .count(),
        2
    );
    assert_eq!(
        read_all(&reader, horizon).unwrap(),
        read_all(&log, horizon).unwrap()
    );
}

#[test]
fn reader_does_not_see_a_half_written_frame() {
    let storage = MemoryStorage::new();
    let log = files::builder(&storage).segment_bytes(4096).open().unwrap();
    append_now(&log, &entry(9, 1)).unwrap();
    let name = "00000000000000000001.log";
    let start = files::used(&files::bytes(&storage, name));
    append_now(&log, &entry(9, 2)).unwrap();
    let whole = files::bytes(&storage, name);
    let end = files::used(&whole);
    drop(log);
    let mut bytes = whole.clone();
    bytes[start..].fill(0);
    let storage = files::storage_of(&[(name, &bytes)]);
    let mut tail = read_only(&storage).tail(at(0)).unwrap();
    assert_eq!(drain(&mut *tail).unwrap().len(), 2);
    let file = storage.open(name, storage::Access::Write).unwrap();
    for length in start..end {
        file.write_at(length as u64, &whole[length..=length])
            .unwrap();
        let expected = usize::from(length + 1 == end);
        assert_eq!(
            drain(&mut *tail).unwrap().len(),
            expected,
            "{length} of {end}"
        );
    }
}

#[test]
fn second_writer_is_locked_out_and_readers_cannot_write() {
    let storage = MemoryStorage::new();
    let log = open(&storage).unwrap();
    let locked = matches!(
        open(&storage),
        Err(OpenError::Storage(storage::Error::Locked { .. }))
    );
    assert!(locked);
    let reader = read_only(&storage);
    let refused = append(&reader, &entry(9, 1)).wait().unwrap();
    assert_eq!(refused, Err(AppendError::Refused(Refusal::ReadOnly)));
    assert_eq!(reader.trim(at(0)), Err(TrimError::ReadOnly));

    let mut tail = log.tail(at(1)).unwrap();
    let waiting = append(&log, &entry(9, 1));
    log.close();
    assert!(
        waiting.wait().unwrap().is_ok(),
        "what was submitted before is written"
    );
    let closed = append(&log, &entry(9, 2)).wait().unwrap();
    assert_eq!(closed, Err(AppendError::Refused(Refusal::Closed)));
    assert_eq!(tail.poll().unwrap().unwrap().next(), at(2));
    assert_eq!(tail.poll().unwrap().unwrap().next(), at(3));
    assert_eq!(tail.poll(), Err(ReadError::Closed));
    assert_eq!(log.trim(at(0)), Err(TrimError::Closed));
    assert!(open(&storage).is_ok(), "the directory is free");
    let empty = files::builder(&MemoryStorage::new()).open_read_only();
    assert!(matches!(empty, Err(OpenError::Empty { .. })));
}

#[test]
fn interval_durability_acknowledges_early_and_syncs_on_time() {
    let clock = ManualClock::default();
    let storage = MemoryStorage::new();
    let log = files::builder(&storage)
        .clock(Arc::new(clock.clone()))
        .durability(Durability::Interval(Duration::from_secs(1)))
        .open()
        .unwrap();
    append_now(&log, &entry(9, 1)).unwrap();
    let durable = |storage: &MemoryStorage| {
        let copy = files::storage_of(&files::files_of(storage));
        entries(&read_only(&copy), at(0)).unwrap().len()
    };
    assert_eq!(durable(&storage), 1, "the operating system has it");
    let syncs = storage.operation_count();
    log.drive();
    assert_eq!(storage.operation_count(), syncs, "no sync is due");
    clock.advance(Duration::from_secs(1));
    log.drive();
    assert_eq!(storage.operation_count(), syncs + 1);
    let after = storage.crash(|_| false);
    assert_eq!(entries(&open(&after).unwrap(), at(0)).unwrap().len(), 1);
}

/// Publishes a snapshot and trims, and calls `action` before an operation of the storage. Returns
/// how many operations there were.
fn compact_while(operation: u64, action: impl FnOnce(&FileLog) + Send + 'static) -> u64 {
    let storage = Watched::new(Arc::new(MemoryStorage::new()));
    let log = deedbook::log::file::FileLogBuilder::on(Arc::new(storage.clone()))
        .segment_bytes(files::SEGMENT_BYTES)
        .clock(Arc::new(ManualClock::default()))
        .durability(Durability::Never)
        .snapshots_kept(1)
        .without_threads();
    let log = log.open().unwrap();
    let epoch = files::lead(&log).unwrap();
    for counter in 0..40 {
        append_now(&log, &entry(1, counter)).unwrap();
    }
    let before = storage.operations();
    let mut action = Some(action);
    let other = log.clone();
    storage.before(
        before + operation,
        Box::new(move || {
            action.take().unwrap()(&other);
            None
        }),
    );
    let horizon = log.end();
    files::put_snapshot(&log, horizon, epoch).unwrap();
    log.trim(horizon).unwrap();
    storage.operations() - before
}

#[test]
fn appends_continue_during_snapshot_and_trim() {
    let count = compact_while(0, |_| {});
    assert!(count > 20, "{count}");
    for operation in 1..=count {
        compact_while(operation, move |log| {
            let log = log.clone();
            let (done, is_done) = mpsc::channel();
            let append = move || done.send(append_now(&log, &entry(1, 99)).is_ok());
            let thread = std::thread::spawn(append);
            let appended = is_done.recv_timeout(Duration::from_secs(20));
            assert_eq!(
                appended,
                Ok(true),
                "an append waits for operation {operation}"
            );
            drop(thread);
        });
    }
}

#[test]
fn inspect_lists_every_record_with_its_location() {
    let storage = MemoryStorage::new();
    let log = open(&storage).unwrap();
    let epoch = files::lead(&log).unwrap();
    (1..=30).for_each(|counter| _ = append_now(&log, &entry(9, counter)).unwrap());
    files::put_snapshot(&log, at(20), epoch).unwrap();
    let all = read_all(&log, at(0)).unwrap();
    let records: Vec<_> = inspect::records(Arc::new(storage.clone()))
        .unwrap()
        .map(Result::unwrap)
        .collect();
    let found: Vec<_> = records
        .iter()
        .map(|r| (r.position, r.payload.clone()))
        .collect();
    assert_eq!(found, all);
    let places: Vec<_> = records.iter().map(|r| (r.path.clone(), r.offset)).collect();
    assert!(
        places.is_sorted_by(|a, b| a < b),
        "one record a frame, in order"
    );
    assert_eq!(places[0].1, 64);

    let report = inspect::verify(&storage).unwrap();
    assert!(report.is_sound());
    assert_eq!(report.log, Some(LOG));
    assert!(report.segments.len() > 2);
    assert_eq!(report.segments.last().unwrap().end, log.end());
    assert_eq!(report.snapshots[0].epoch, Some(epoch));
    assert_eq!(
        (report.snapshots[0].horizon, report.snapshots[0].block_count),
        (at(20), 1)
    );
}

/// A log with its own threads on real files, with many writers, some readers and small segments.
#[test]
fn concurrent_appends_to_real_files_have_one_order() {
    const WRITERS: u64 = 8;
    const APPENDS_PER_WRITER: u64 = 60;
    let dir = tempfile::tempdir().unwrap();
    let log = FileLog::builder(dir.path())
        .segment_bytes(4096)
        .open()
        .unwrap();
    let reader = FileLog::open_read_only(dir.path()).unwrap();
    let count = usize::try_from(WRITERS * APPENDS_PER_WRITER + 1).unwrap();
    let follow = |tail: &mut dyn Tail| {
        let mut seen = Vec::new();
        while seen.len() < count {
            match tail.next(Duration::from_secs(60)).unwrap() {
                Some(TailItem::Payload { position, payload }) => seen.push((position, payload)),
                Some(TailItem::CaughtUp { .. }) => {}
                None => panic!("{} of {count} payloads came", seen.len()),
            }
        }
        seen
    };
    let (live, other) = std::thread::scope(|scope| {
        for session in 1..=WRITERS {
            let log = &log;
            scope.spawn(move || {
                for counter in 1..=APPENDS_PER_WRITER {
                    append(log, &entry(session, counter))
                        .wait()
                        .unwrap()
                        .unwrap();
                }
            });
        }
        let live = scope.spawn(|| follow(&mut *log.tail(at(0)).unwrap()));
        let other = scope.spawn(|| follow(&mut *reader.tail(at(0)).unwrap()));
        (live.join().unwrap(), other.join().unwrap())
    });
    assert_eq!(live, other);
    assert!(
        (1..)
            .zip(&live)
            .all(|(expected, (position, _))| *position == at(expected))
    );
    drop(log);
    assert_eq!(read_all(&reader, at(0)).unwrap(), live);
    let log = FileLog::open(dir.path()).unwrap();
    assert_eq!(log.cut(), None);
    assert_eq!(read_all(&log, at(0)).unwrap().len(), count + 1);
    let locked = FileLog::open(dir.path()).unwrap_err();
    assert!(
        matches!(locked, OpenError::Storage(storage::Error::Locked { .. })),
        "{locked}"
    );
}
