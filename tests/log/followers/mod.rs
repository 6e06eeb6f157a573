//! Read-only processes follow a log while another one writes, rotates, compacts, trims and reuses
//! files (I9). The writer does all of that between any two operations of the reader, on disks in
//! memory and on real ones. No reader sees half an entry, an entry from another place, or damage
//! where there is none. A reader that was overtaken notices it and continues from the snapshot.

mod processes;

use crate::support::cases::{case_count, selected, selected_locally};
use crate::support::files;
use crate::support::files::watched::Watched;
use crate::support::files::{append, entry, lead, put_snapshot};
use deedbook::ids::{Epoch, LogId, Position};
use deedbook::log::file::{Copying, Durability, FileLog, FileLogBuilder, Identity, inspect};
use deedbook::log::{EventLog, Payload, ReadError, Tail, TailItem};
use deedbook::state::{Body, Change, Entry};
use deedbook::storage::{FsStorage, MemoryStorage, Storage};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// The writing process, and everything that it ever wrote.
struct Writer {
    scale: Scale,
    log: FileLog,
    epoch: Epoch,
    counter: u64,
    written: Vec<(Position, Payload)>,
    tail: Box<dyn Tail>,
}

/// The sizes in a test.
#[derive(Clone, Copy)]
struct Scale {
    segment_bytes: u64,
    /// How many changes an entry has.
    changes: u64,
}

/// Sizes at which a whole segment fits into a reader's buffer.
const SMALL: Scale = Scale {
    segment_bytes: files::SEGMENT_BYTES,
    changes: 1,
};

/// Sizes at which a reader buffers only a part of a segment, and reads the rest later.
const LARGE: Scale = Scale {
    segment_bytes: 300 << 10,
    changes: 900,
};

fn builder(storage: &Arc<dyn Storage>) -> FileLogBuilder {
    FileLogBuilder::on(Arc::clone(storage))
        .segment_bytes(SMALL.segment_bytes)
        .new_log(LogId::new(7))
        .durability(Durability::Never)
        .without_threads()
}

impl Writer {
    /// A log with several segments that was compacted twice. No file was reused yet.
    fn new(storage: &Arc<dyn Storage>, scale: Scale) -> Self {
        let builder = builder(storage).segment_bytes(scale.segment_bytes);
        let log = builder.open().unwrap();
        let epoch = lead(&log).unwrap();
        let tail = log.tail(Position::ZERO).unwrap();
        let written = Vec::new();
        let mut writer = Self {
            scale,
            log,
            epoch,
            counter: 0,
            written,
            tail,
        };
        let group = if scale.changes == 1 { 3 } else { 10 };
        (0..8).for_each(|_| writer.append_group(group));
        writer
    }

    /// Appends entries one by one. They fill a segment to its end.
    fn append(&mut self, count: u64) {
        (0..count).for_each(|_| self.append_group(1));
    }

    /// Appends entries in one frame. If the frame does not fit, it leaves room at the end of a
    /// segment.
    fn append_group(&mut self, count: u64) {
        let mut waiting = Vec::new();
        for _ in 0..count {
            self.counter += 1;
            let mut entry = Entry::clone(&entry(1 << 40, self.counter));
            if let Body::Changes(changes) = &mut entry.body {
                let first = changes[0].clone();
                let further = (1..self.scale.changes).map(|index| Change {
                    bundle: files::bundle(10 + index),
                    ..first.clone()
                });
                changes.extend(further);
            }
            waiting.push(append(&self.log, &Arc::new(entry)));
        }
        while self.log.drive() {}
        assert!(waiting.iter().all(|answer| answer.wait().unwrap().is_ok()));
        while let Some(TailItem::Payload { position, payload }) = self.tail.poll().unwrap() {
            self.written.push((position, payload));
        }
    }

    fn compact(&mut self) {
        // Without a new entry there would be no new snapshot.
        self.append(1);
        let horizon = self.log.end();
        put_snapshot(&self.log, horizon, self.epoch).unwrap();
        self.log.trim(horizon).unwrap();
    }

    /// Writes, rotates, compacts and trims, until every earlier file is used for something else.
    fn recycle_all_files(&mut self) {
        let segment = if self.scale.changes == 1 { 9 } else { 25 };
        for _ in 0..3 {
            self.append(segment);
            self.compact();
        }
        self.append(2 * segment);
    }
}

/// What a reader saw until it caught up.
#[derive(Default)]
struct Seen {
    payloads: Vec<(Position, Payload)>,
    /// How often the reader was overtaken and continued from a snapshot.
    jumps: u32,
}

/// Follows the log from the beginning, by way of the snapshot if needed, like a reader of the
/// table.
fn follow(storage: &Watched) -> Seen {
    let shared: Arc<dyn Storage> = Arc::new(storage.clone());
    let log = builder(&shared).open_read_only().unwrap();
    let mut seen = Seen::default();
    let mut next = Position::new(1);
    'connect: loop {
        let mut tail = match log.tail(next) {
            Ok(tail) => tail,
            Err(ReadError::Trimmed { horizon }) => {
                assert!(next < horizon);
                next = resume_from_snapshot(&log, next, &mut seen);
                continue;
            }
            Err(error) => panic!("{error}"),
        };
        loop {
            match tail.poll() {
                Ok(Some(TailItem::Payload { position, payload })) => {
                    assert_eq!(position, next, "in order, without a gap");
                    seen.payloads.push((position, payload));
                    next = position.next();
                }
                Ok(_) => return seen,
                Err(ReadError::Trimmed { horizon }) => {
                    assert!(next < horizon);
                    next = resume_from_snapshot(&log, next, &mut seen);
                    continue 'connect;
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
}

fn resume_from_snapshot(log: &dyn EventLog, next: Position, seen: &mut Seen) -> Position {
    seen.jumps += 1;
    let mut snapshot = log.snapshot().unwrap().expect("a snapshot covers it");
    assert!(snapshot.horizon() > next, "and is ahead of the reader");
    let block = snapshot.next_block().unwrap().unwrap();
    let horizon = snapshot.horizon();
    assert_eq!(block, format!("everything below {horizon}").as_bytes());
    assert_eq!(snapshot.next_block().unwrap(), None);
    horizon
}

/// Makes a new directory at each call.
type MakeStorage = fn() -> (Arc<dyn Storage>, Option<tempfile::TempDir>);

const DISKS: [MakeStorage; 2] = [
    || (Arc::new(MemoryStorage::new()), None),
    || {
        let dir = tempfile::tempdir().unwrap();
        (Arc::new(FsStorage::create(dir.path()).unwrap()), Some(dir))
    },
];

const SETUPS: [(MakeStorage, Scale); 3] = [(DISKS[0], SMALL), (DISKS[1], SMALL), (DISKS[0], LARGE)];

/// Runs `read` once for each of its operations, and lets the writer work before that operation.
/// Returns how many runs there were.
fn interleave(setups: &[(MakeStorage, Scale)], read: impl Fn(&Watched, &Mutex<Writer>)) -> u64 {
    let mut runs = 0;
    for (disks, scale) in selected_locally(setups) {
        let mut operation = 1;
        loop {
            let (storage, _dir) = disks();
            let writer = Arc::new(Mutex::new(Writer::new(&storage, *scale)));
            let watched = Watched::new(storage);
            let other = Arc::clone(&writer);
            let happened = Arc::new(OnceLock::new());
            let reported = Arc::clone(&happened);
            let event = move || {
                other.lock().recycle_all_files();
                reported.set(()).expect("once");
                None
            };
            watched.before(operation, Box::new(event));
            read(&watched, &writer);
            runs += 1;
            if happened.get().is_none() {
                break;
            }
            operation += 1;
        }
    }
    runs
}

#[test]
fn follower_sees_written_entries_or_a_trim_error() {
    let jumps = AtomicU64::new(0);
    let runs = interleave(&SETUPS, |storage, writer| {
        let seen = follow(storage);
        jumps.fetch_add(seen.jumps.into(), Ordering::Relaxed);
        let writer = writer.lock();
        let written = &writer.written;
        for found in &seen.payloads {
            // The first three records are not in the list.
            let index = usize::try_from(found.0.get()).unwrap() - 1;
            assert_eq!(written.get(index), Some(found));
        }
    });
    assert!(runs > case_count(30).into(), "{runs} runs");
    assert!(
        jumps.into_inner() > case_count(10).into(),
        "it was overtaken in many of them"
    );
}

#[test]
fn inspect_during_writes_reports_no_damage() {
    let runs = interleave(&SETUPS[..2], |storage, _| {
        let report = inspect::verify(storage).unwrap();
        assert!(report.is_sound(), "{report:?}");
        assert_eq!(report.cut, None);
    });
    assert!(runs > case_count(30).into(), "{runs} runs");
    interleave(&SETUPS[..1], |storage, _| {
        let stat = inspect::stat(storage).unwrap();
        assert!(stat.end > stat.first());
    });
    interleave(&SETUPS[..1], |storage, writer| {
        for record in inspect::records(Arc::new(storage.clone())).unwrap() {
            match record {
                Ok(record) => {
                    let writer = writer.lock();
                    let written = &writer.written;
                    let index = usize::try_from(record.position.get()).unwrap() - 1;
                    assert_eq!(written[index], (record.position, record.payload));
                }
                Err(error) => assert!(matches!(error, ReadError::Trimmed { .. }), "{error}"),
            }
        }
    });
}

/// A copy holds what was acknowledged before it began, and nothing that was not written.
#[test]
#[expect(deprecated, reason = "released programs use `Identity::New`")]
fn copy_during_writes_is_complete() {
    let runs = interleave(&SETUPS[..1], |storage, writer| {
        let end = writer.lock().log.end();
        let target = MemoryStorage::new();
        let source = Arc::new(storage.clone());
        let copy = Arc::new(target.clone());
        let mut copying = Copying::begin(source, copy, Identity::New).unwrap();
        let copied = loop {
            if let Some(copied) = copying.step().unwrap() {
                break copied;
            }
        };
        drop(copying);
        assert!(copied.end >= end);
        assert_ne!(copied.log, LogId::new(7));
        let storage = target.crash(|_| false);
        assert!(inspect::verify(&storage).unwrap().is_sound(), "and durable");
        let log = files::open(&storage).unwrap();
        assert_eq!((log.id(), log.end()), (copied.log, copied.end.next()));
        let writer = writer.lock();
        let written = &writer.written;
        let found = files::read_all(&log, copied.first).unwrap();
        let (_, found) = found.split_last().unwrap();
        for record in found {
            let index = usize::try_from(record.0.get()).unwrap() - 1;
            assert_eq!(&written[index], record);
        }
    });
    assert!(runs > case_count(30).into(), "{runs} runs");
}

/// Readers are positioned at every record, in segments that are then trimmed and reused.
#[test]
fn reader_of_a_recycled_segment_gets_a_trim_error() {
    for disks in DISKS {
        let (storage, _dir) = disks();
        let mut writer = Writer::new(&storage, SMALL);
        let log = builder(&storage).open_read_only().unwrap();
        let count = writer.written.len();
        let mut tails = Vec::new();
        for stand in 0..count {
            let mut tail = log.tail(Position::new(1)).unwrap();
            for _ in 0..stand {
                assert!(matches!(tail.poll(), Ok(Some(TailItem::Payload { .. }))));
            }
            tails.push(tail);
        }
        let before = segment_names(&*storage);
        writer.recycle_all_files();
        assert!(
            segment_names(&*storage)
                .iter()
                .all(|name| !before.contains(name))
        );
        for (stand, mut tail) in tails.into_iter().enumerate() {
            // A reader may still return what was in its buffer. Everything that it reads after that
            // is an error.
            let mut next = stand as u64 + 1;
            let horizon = loop {
                match tail.poll() {
                    Ok(Some(TailItem::Payload { position, payload })) => {
                        let written = &writer.written;
                        let index = usize::try_from(next).unwrap() - 1;
                        assert_eq!(written[index], (position, payload));
                        next += 1;
                    }
                    Err(ReadError::Trimmed { horizon }) => break horizon,
                    other => panic!("{stand}: {other:?}"),
                }
            };
            assert_eq!(horizon, inspect::stat(&*storage).unwrap().first());
            assert!(tail.poll().is_err(), "and again");
        }
    }
}

/// The names of all segments.
fn segment_names(storage: &dyn Storage) -> Vec<String> {
    let names = storage.list().unwrap().into_iter();
    names.filter(|name| name.ends_with(".log")).collect()
}

/// Several readers and a writer take turns in an order given by a seed, with rotation, compaction
/// and trimming. Each reader ends with the same table of records as the writer.
#[test]
fn interleaved_followers_match_the_writer() {
    use rand_chacha::rand_core::{Rng, SeedableRng};
    for seed in selected(0..40) {
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(seed);
        let (storage, _dir) = DISKS[usize::from(seed % 8 == 0)]();
        let mut writer = Writer::new(&storage, SMALL);
        let log = builder(&storage).open_read_only().unwrap();
        let mut readers: Vec<_> = (0..4).map(|_| (Position::new(1), None)).collect();
        for turn in 0..200 {
            match random.next_u32() % 12 {
                0..=3 => writer.append(1),
                4 => writer.append(7),
                5 if turn % 3 == 0 => writer.compact(),
                number => {
                    let reader = &mut readers[number as usize % 4];
                    read_one_item(&log, &writer, reader, seed);
                }
            }
        }
        for reader in &mut readers {
            while read_one_item(&log, &writer, reader, seed) {}
            assert_eq!(reader.0, writer.log.end(), "seed {seed}");
        }
    }
}

/// Lets a reader read one item; false if there was none.
fn read_one_item(
    log: &dyn EventLog,
    writer: &Writer,
    (next, tail): &mut (Position, Option<Box<dyn Tail>>),
    seed: u64,
) -> bool {
    let polled = match tail {
        Some(tail) => tail.poll(),
        None => log
            .tail(*next)
            .and_then(|opened| tail.insert(opened).poll()),
    };
    match polled {
        Ok(Some(TailItem::Payload { position, payload })) => {
            let written = &writer.written;
            let index = usize::try_from(position.get()).unwrap() - 1;
            assert_eq!(written[index], (position, payload), "seed {seed}");
            assert_eq!(position, *next, "seed {seed}");
            *next = position.next();
            true
        }
        Ok(Some(TailItem::CaughtUp { .. })) => true,
        Ok(None) => false,
        Err(ReadError::Trimmed { horizon }) => {
            assert!(*next < horizon, "seed {seed}");
            *next = resume_from_snapshot(log, *next, &mut Seen::default());
            *tail = None;
            true
        }
        Err(error) => panic!("seed {seed}: {error}"),
    }
}
