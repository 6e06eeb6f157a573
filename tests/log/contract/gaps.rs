//! No reader continues after missing records of a contiguous log, and none stops on a healthy one.

use crate::support::faulty_log::{Faults, FaultyLog, ReadResult, SourceResult, TailResult};
use crate::support::files::{self, LOG, broker, entry};
use deedbook::clock::{BootClock, Tick, UnixTime};
use deedbook::compactor::{self, Attempt, Config, End};
use deedbook::ids::{Epoch, Position, SessionToken};
use deedbook::log::file::repair;
use deedbook::log::{EventLog, MemoryLog, ReadError, Replayed, SnapshotError, Tail, TailItem};
use deedbook::registry::{LogRegistry, Registry};
use deedbook::state::Entry;
use deedbook::storage::MemoryStorage;
use deedbook::table::{Error, Feed, FeedItem, Replay, Table};
use deedbook::{Channel, Cluster, Cuts};
use deedbook_test_support::{TIMEOUT, until};
use parking_lot::Mutex;
use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

/// A store whose tails silently skip the records that it has lost.
#[derive(Clone, Debug, Default)]
struct Lossy(Arc<Mutex<Losses>>);

#[derive(Debug, Default)]
struct Losses {
    positions: Range<u64>,
    /// Whether tails implement `replay` and `poll_ready`.
    has_fast_paths: bool,
    is_snapshot_unavailable: bool,
}

impl Lossy {
    fn hides(&self, item: &TailItem) -> bool {
        matches!(item, TailItem::Payload { position, .. } if self.0.lock().positions.contains(&position.get()))
    }
}

impl Faults for Lossy {
    fn tail(&self, log: &dyn EventLog, from: Position) -> TailResult {
        Ok(Box::new(LossyTail {
            inner: log.tail(from)?,
            store: self.clone(),
            end: None,
        }))
    }

    fn snapshot(&self, log: &dyn EventLog) -> SourceResult {
        if self.0.lock().is_snapshot_unavailable {
            return Err(unavailable());
        }
        log.snapshot()
    }
}

fn unavailable() -> SnapshotError {
    SnapshotError::Unavailable {
        path: "server".into(),
        kind: ErrorKind::TimedOut,
    }
}

#[derive(Debug)]
struct LossyTail {
    inner: Box<dyn Tail>,
    store: Lossy,
    /// The `CaughtUp` at which a replay has ended.
    end: Option<TailItem>,
}

impl Tail for LossyTail {
    fn poll(&mut self) -> ReadResult {
        self.next(Duration::ZERO)
    }

    fn next(&mut self, limit: Duration) -> ReadResult {
        if self.end.is_some() {
            return Ok(self.end.take());
        }
        match self.inner.next(limit)? {
            Some(item) if self.store.hides(&item) => self.next(limit),
            item => Ok(item),
        }
    }

    fn poll_ready(&mut self, waker: &Waker) -> Poll<Option<TailItem>> {
        if self.end.is_some() || !self.store.0.lock().has_fast_paths {
            return Poll::Ready(None);
        }
        match self.inner.poll_ready(waker) {
            Poll::Ready(Some(item)) if self.store.hides(&item) => self.poll_ready(waker),
            item => item,
        }
    }

    fn replay(&mut self, take: &mut dyn FnMut(Position, Replayed<'_>)) -> Result<bool, ReadError> {
        let mut has_records = false;
        while self.store.0.lock().has_fast_paths {
            let item = self.poll()?;
            let Some(TailItem::Payload { position, payload }) = item else {
                self.end = item;
                break;
            };
            take(position, Replayed::Payload(&payload));
            has_records = true;
        }
        Ok(has_records)
    }

    fn live_at(&self) -> Tick {
        self.inner.live_at()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Items,
    Gathered,
    Replay,
    Batches,
}

const MODES: [Mode; 4] = [Mode::Items, Mode::Gathered, Mode::Replay, Mode::Batches];

struct Reader {
    mode: Mode,
    feed: Feed,
    table: Table,
}

impl Reader {
    fn new(log: Arc<dyn EventLog>, mode: Mode) -> Self {
        let feed = match mode {
            Mode::Gathered => Feed::gathered(log),
            _ => Feed::new(log, Position::ZERO),
        };
        Self {
            mode,
            feed,
            table: Table::default(),
        }
    }

    /// Reads to the end of the log, and returns the table's next position.
    fn catch_up(&mut self) -> Result<u64, Error> {
        if matches!(self.mode, Mode::Replay | Mode::Batches) {
            let end = Position::new(u64::MAX);
            while let Replay::Read(_) | Replay::Jumped =
                self.feed.replay(&mut self.table, end, Duration::ZERO)?
            {}
            return Ok(self.table.next().get());
        }
        loop {
            match self.feed.poll()?.unwrap() {
                FeedItem::Jump(table) => self.table = *table,
                FeedItem::Tail(TailItem::Payload { position, .. }) => self.table.skip(position),
                FeedItem::Tail(TailItem::CaughtUp { .. }) => return Ok(self.table.next().get()),
            }
        }
    }
}

struct Store {
    memory: Arc<MemoryLog>,
    registry: Arc<LogRegistry>,
    log: Arc<FaultyLog<Lossy>>,
}

impl Store {
    fn new(has_fast_paths: bool) -> Self {
        let memory = Arc::new(MemoryLog::new(LOG, Arc::new(BootClock)));
        let registry = LogRegistry::new(
            memory.clone(),
            Arc::new(BootClock),
            Duration::from_secs(3_600),
        );
        let log = FaultyLog::new(memory.clone(), Lossy::default());
        log.faults.0.lock().has_fast_paths = has_fast_paths;
        Self {
            memory,
            registry: Arc::new(registry),
            log,
        }
    }

    /// A store with the records 1 to 10, except `lost`, and a reader that saw it while it was empty.
    fn with_reader(mode: Mode, lost: Range<u64>) -> (Self, Reader) {
        let store = Self::new(mode == Mode::Batches);
        let mut reader = Reader::new(store.log.clone(), mode);
        reader.catch_up().unwrap();
        store
            .registry
            .campaign(store.registry.register(&broker(1)).unwrap())
            .unwrap();
        (3..=10).for_each(|counter| store.append(counter));
        store.lose(lost);
        (store, reader)
    }

    fn append(&self, counter: u64) {
        files::append(&*self.memory, &entry(99, counter))
            .wait()
            .unwrap()
            .unwrap();
    }

    fn lose(&self, positions: Range<u64>) {
        self.log.faults.0.lock().positions = positions;
    }

    fn epoch(&self) -> Epoch {
        self.registry.members().unwrap().leader().unwrap().epoch
    }

    fn start_broker(&self, index: u64) -> Channel {
        let cluster = Cluster::on(self.log.clone(), self.registry.clone(), Arc::new(BootClock));
        let builder = Channel::join(cluster, broker(index));
        builder.witness_dir(None).start().unwrap()
    }

    /// Starts the first broker, and waits until it serves two bundles.
    fn start_owner(&self) -> Channel {
        let owner = self.start_broker(1);
        assert!(owner.wait_ready(TIMEOUT));
        let namespace = "shop/carts".parse().unwrap();
        owner
            .ensure_namespace(&namespace, Cuts::bundles(2))
            .wait_result()
            .unwrap();
        owner.place_namespace(&namespace).wait().unwrap();
        until("both bundles are served", || owner.served().len() == 2);
        owner
    }

    fn compact(&self, end: End) -> Result<(), compactor::Error> {
        let attempt = Attempt::new(self.log.clone(), self.epoch(), end, Config::default());
        attempt.run().map(drop)
    }

    /// Publishes a snapshot without a trim, which tails would report.
    fn snapshot(&self, horizon: u64) {
        let horizon = Position::new(horizon);
        let sink = self.memory.put_snapshot(horizon, self.epoch()).unwrap();
        Table::default().save(sink, horizon).unwrap();
    }
}

fn gap(expected: u64, found: u64) -> Error {
    let [expected, found] = [expected, found].map(Position::new);
    ReadError::Gap { expected, found }.into()
}

#[test]
fn gap_without_a_snapshot_fails_every_read() {
    for mode in MODES {
        // Only `CaughtUp` reveals the last of these.
        for lost in [2..3, 4..7, 9..11] {
            let (store, following) = Store::with_reader(mode, lost.clone());
            for mut reader in [following, Reader::new(store.log.clone(), mode)] {
                for _ in 0..2 {
                    assert_eq!(
                        reader.catch_up(),
                        Err(gap(lost.start, lost.end)),
                        "{mode:?}"
                    );
                    assert_eq!(reader.table.next().get(), lost.start, "{mode:?}");
                }
            }
        }
    }
}

#[test]
fn snapshot_must_cover_the_whole_gap() {
    for mode in MODES {
        for lost in [1..7, 4..7] {
            for (horizon, expected) in [(6, Err(gap(6, 7))), (7, Ok(11)), (9, Ok(11))] {
                let (store, mut reader) = Store::with_reader(mode, lost.clone());
                store.snapshot(horizon);
                assert_eq!(reader.catch_up(), expected, "{mode:?} {lost:?}");
            }
        }
    }
}

#[test]
fn outage_at_a_gap_is_transient() {
    for mode in MODES {
        let (store, mut reader) = Store::with_reader(mode, 4..7);
        store.snapshot(7);
        store.log.faults.0.lock().is_snapshot_unavailable = true;
        for _ in 0..2 {
            assert_eq!(reader.catch_up(), Err(unavailable().into()), "{mode:?}");
        }
        store.log.faults.0.lock().is_snapshot_unavailable = false;
        assert_eq!(reader.catch_up(), Ok(11), "{mode:?}");
    }
}

#[test]
fn log_may_begin_at_any_position_and_is_checked_from_there() {
    for mode in MODES {
        let (store, mut reader) = Store::with_reader(mode, 1..5);
        assert_eq!(reader.catch_up(), Ok(11), "{mode:?}");
        assert_eq!(
            Reader::new(store.log.clone(), mode).catch_up(),
            Ok(11),
            "{mode:?}"
        );
        store.lose(11..12);
        (11..=12).for_each(|counter| store.append(counter));
        assert_eq!(reader.catch_up(), Err(gap(11, 12)), "{mode:?}");
    }
}

#[test]
fn record_that_refers_to_a_lost_first_record_is_a_gap() {
    // The session has joined at position 1, and was elected at position 2.
    const SESSION: SessionToken = SessionToken::new(1);
    let drain: fn(&Store) = |store| store.registry.drain(SESSION).unwrap();
    let leave: fn(&Store) = |store| store.registry.leave(SESSION).unwrap();
    let resign: fn(&Store) = |store| store.registry.resign(store.epoch()).unwrap();
    let append: fn(&Store) = |store| {
        let counter = Entry::next_counter(0, Some(UnixTime::new(1_800_000_000)));
        let appended = files::append(&*store.memory, &entry(SESSION.get(), counter));
        appended.wait().unwrap().unwrap();
    };
    for mode in MODES {
        for (write, missing) in [(drain, 1), (leave, 1), (resign, 2), (append, 1)] {
            // In the second case, no other record precedes it.
            for start in [5, 11] {
                let (store, following) = Store::with_reader(mode, 1..start);
                write(&store);
                let mut readers = [following, Reader::new(store.log.clone(), mode)];
                for reader in &mut readers {
                    for _ in 0..2 {
                        assert_eq!(reader.catch_up(), Err(gap(missing, start)), "{mode:?}");
                    }
                }
            }
        }
    }
}

#[test]
fn snapshot_replaces_lost_first_records() {
    for mode in MODES {
        let (store, mut reader) = Store::with_reader(mode, 1..5);
        assert_eq!(reader.catch_up(), Ok(11), "{mode:?}");
        store.registry.drain(SessionToken::new(1)).unwrap();
        store.snapshot(12);
        store.registry.leave(SessionToken::new(1)).unwrap();
        assert_eq!(reader.catch_up(), Ok(13), "{mode:?}");
    }
}

#[test]
fn entry_that_no_broker_wrote_may_have_any_session() {
    for mode in MODES {
        let (store, mut reader) = Store::with_reader(mode, 1..5);
        let appended = files::append(&*store.memory, &entry(1, 1));
        appended.wait().unwrap().unwrap();
        assert_eq!(reader.catch_up(), Ok(12), "{mode:?}");
    }
}

#[test]
fn brokers_and_compactors_run_on_a_log_that_begins_above_one() {
    for has_fast_paths in [false, true] {
        let store = Store::new(has_fast_paths);
        (1..=10).for_each(|counter| store.append(counter));
        store.lose(1..11);
        let owner = store.start_owner();
        let before = store.start_broker(2);
        assert!(before.wait_ready(TIMEOUT));
        store.compact(End::CaughtUp).unwrap();
        for broker in [&owner, &before, &store.start_broker(3)] {
            assert!(broker.wait_ready(TIMEOUT));
            assert_eq!(broker.read(Table::row_count), 2);
        }
    }
}

#[test]
fn new_broker_and_compactor_stop_if_retention_has_dropped_the_first_records() {
    for has_fast_paths in [false, true] {
        let store = Store::new(has_fast_paths);
        let _owner = store.start_owner();
        // The owner's session begins at position 1, and its entries follow.
        store.lose(1..3);
        expect_stop(&store.start_broker(2), gap(1, 3));
        assert_eq!(
            store.compact(End::CaughtUp),
            Err(compactor::Error::Replay(gap(1, 3)))
        );
    }
}

#[test]
fn new_broker_stops_if_retention_has_emptied_the_log_of_a_quiet_cluster() {
    let store = Store::new(false);
    store.registry.register(&broker(1)).unwrap();
    store.lose(1..2);
    expect_stop(&store.start_broker(2), gap(1, 2));
}

#[track_caller]
fn expect_stop(new: &Channel, error: Error) {
    until("it has read the log", || {
        new.is_ready() || new.status().read_error.is_some()
    });
    assert_eq!(new.status().read_error, Some(error));
    assert!(!new.is_ready());
}

#[test]
fn positions_that_a_restore_or_repair_skips_are_no_gap() {
    let storage = MemoryStorage::new();
    let first = Position::new(1 << 50);
    let sink = repair::create_log(Arc::new(storage.clone()), LOG, first, Epoch::new(1));
    Table::default().save(sink.unwrap(), first).unwrap();
    let log = Arc::new(files::open(&storage).unwrap());
    let last = files::append_now(&log, &entry(99, 1)).unwrap().position;
    for mode in MODES {
        let mut resumed = Reader::new(log.clone(), mode);
        resumed.feed = Feed::new(log.clone(), Position::new(7));
        for mut reader in [resumed, Reader::new(log.clone(), mode)] {
            assert_eq!(reader.catch_up(), Ok(last.next().get()), "{mode:?}");
        }
    }
}

#[test]
fn compaction_does_not_hide_a_gap_in_a_snapshot() {
    for mode in [Mode::Replay, Mode::Batches] {
        let (store, _) = Store::with_reader(mode, 6..7);
        assert_eq!(
            store.compact(End::CaughtUp),
            Err(compactor::Error::Replay(gap(6, 7)))
        );
        assert!(store.log.snapshot().unwrap().is_none());
        store.compact(End::At(Position::new(5))).unwrap();
    }
}

#[test]
fn broker_stops_serving_at_a_gap_and_says_why() {
    for has_fast_paths in [false, true] {
        let store = Store::new(has_fast_paths);
        let owner = store.start_owner();

        // The broker may still be writing, so the loss lies some way ahead.
        let lost = store.memory.end().get() + 20;
        store.lose(lost..lost + 1);
        (1..=22).for_each(|counter| store.append(counter));
        for broker in [owner, store.start_broker(2)] {
            let cause = format!("position {lost} is missing");
            until("it says why", || {
                broker.status().problems.concat().contains(&cause)
            });
            until("it stops", || {
                broker.served().is_empty() && !broker.is_ready()
            });
            assert_eq!(broker.status().read_error, Some(gap(lost, lost + 1)));
        }
    }
}
