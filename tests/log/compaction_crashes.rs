//! Invariant I1 for a log in files, as a state machine. Brokers append entries, three in ten of
//! which are invalid. Readers start and read at different speeds. Compactions begin, continue and
//! are abandoned at any time. The machine crashes at any operation of the disk, also during a
//! compaction. After each step the key spaces are whole (I5), fences have grown (I4), the horizon
//! has not moved back (I10), and every reader that has read everything has the same table.

use crate::support;
use crate::support::at;
use crate::support::cases::case_count;
use crate::support::fences::Fences;
use crate::support::files;
use crate::support::history::{Step, World, step};
use deedbook::compactor::{Attempt, Config, End, Progress};
use deedbook::ids::{Epoch, Position};
use deedbook::log::EventLog;
use deedbook::log::file::FileLog;
use deedbook::storage::MemoryStorage;
use deedbook::table::{Reader, ReaderEvent, Table};
use proptest::prelude::*;
use proptest::test_runner::FileFailurePersistence;
use proptest_state_machine::{ReferenceStateMachine, StateMachineTest, prop_state_machine};
use std::sync::Arc;
use std::time::Duration;

/// One step of a random history.
#[derive(Clone, Debug)]
enum Event {
    /// An entry is appended.
    Append(Step),
    /// A reader starts in another process.
    NewReader,
    /// A reader reads some items.
    Read { reader: usize, items: usize },
    /// A compaction begins, of everything or of half of the new entries.
    Begin { half_only: bool },
    /// All compactions in progress do this many steps.
    Compact { step_count: usize },
    /// A compaction is abandoned.
    Abandon,
    /// Compactions continue until the machine crashes before the disk operation with this number,
    /// counted from now. Each bit of `kept` then decides whether an unsynced write survives.
    Crash { operations: u64, kept: u64 },
}

/// The generator of events. Any event can happen at any time. The state of the log decides what it
/// does.
struct Events;

impl ReferenceStateMachine for Events {
    type State = ();
    type Transition = Event;

    fn init_state() -> BoxedStrategy<()> {
        Just(()).boxed()
    }

    fn transitions((): &()) -> BoxedStrategy<Event> {
        prop_oneof![
            8 => step().prop_map(Event::Append),
            1 => Just(Event::NewReader),
            4 => (0..5_usize, 1..9_usize).prop_map(|(reader, items)| Event::Read { reader, items }),
            1 => any::<bool>().prop_map(|half_only| Event::Begin { half_only }),
            3 => (1..6_usize).prop_map(|step_count| Event::Compact { step_count }),
            1 => Just(Event::Abandon),
            1 => (1..12_u64, any::<u64>())
                .prop_map(|(operations, kept)| Event::Crash { operations, kept }),
        ]
        .boxed()
    }

    fn apply((): (), _: &Event) {}
}

const READERS_MAX: usize = 5;

struct Cluster {
    storage: MemoryStorage,
    log: Arc<FileLog>,
    epoch: Epoch,
    running: Vec<Attempt>,
    readers: Vec<Reader>,
    horizon: Position,
    world: World,
    /// The table with every entry, applied when it was acknowledged.
    reference: Table,
    fences: Fences,
}

impl Cluster {
    fn new() -> Self {
        let storage = MemoryStorage::new();
        let log = Arc::new(files::open(&storage).unwrap());
        let epoch = files::lead(&log).unwrap();
        let mut cluster = Self {
            readers: vec![reader(&storage)],
            storage,
            log,
            epoch,
            running: Vec::new(),
            horizon: Position::ZERO,
            world: World::default(),
            reference: Table::default(),
            fences: Fences::default(),
        };
        cluster.reference.skip(cluster.log.end().previous());
        cluster
    }

    fn append(&mut self, step: &Step) {
        self.world.skip_to(self.log.end().get());
        let written = self.world.write(step);
        while self.log.end() < at(written.position) {
            let broker = support::broker("passer-by");
            files::member_now(&self.log, deedbook::log::Member::Joined { broker }).unwrap();
        }
        let entry = Arc::new(written.entry);
        let appended = files::append_now(&self.log, &entry).unwrap();
        assert_eq!(appended.position, at(written.position));
        let applied = self
            .reference
            .apply(appended.position, &entry)
            .unwrap()
            .unwrap();
        let changes = applied.outcome.unwrap_or_default();
        self.fences.check(&changes);
    }

    fn begin(&mut self, end: End) {
        let mut config = Config::default();
        (config.step_items, config.block_bytes) = (3, 200);
        let log = Arc::clone(&self.log) as Arc<dyn EventLog>;
        self.running
            .push(Attempt::new(log, self.epoch, end, config));
    }

    /// Does a step of each compaction. A step may fail because another compaction was faster, or
    /// because of the disk.
    fn compact(&mut self) {
        self.running.retain_mut(|attempt| {
            let step = attempt.step(Duration::ZERO);
            matches!(step, Ok(progress) if !matches!(progress, Progress::Done(_)))
        });
    }

    fn crash(&mut self, operations: u64, mut kept: u64) {
        self.storage
            .halt_at(self.storage.operation_count() + operations);
        self.begin(End::CaughtUp);
        while !self.running.is_empty() {
            self.compact();
        }
        self.readers.clear();
        self.storage = self.storage.crash(|_| {
            kept = kept.rotate_left(1);
            kept & 1 == 1
        });
        self.log = Arc::new(files::open(&self.storage).unwrap());
        self.epoch = files::lead(&self.log).unwrap();
        self.reference.skip(self.log.end().previous());
        self.readers.push(reader(&self.storage));
    }

    fn read(&mut self, reader: usize, items: usize) {
        let count = self.readers.len();
        let reader = &mut self.readers[reader % count];
        for _ in 0..items {
            if let None | Some(ReaderEvent::CaughtUp { .. }) = reader.poll().unwrap() {
                break;
            }
        }
    }

    fn check(&mut self) {
        let newest = self.log.snapshot().unwrap();
        let horizon = newest.map_or(Position::ZERO, |snapshot| snapshot.horizon());
        assert!(self.horizon <= horizon, "I10");
        self.horizon = horizon;
        assert_eq!(self.reference.check_whole(), Ok(()), "I5");
        for reader in &self.readers {
            let table = reader.table();
            assert_eq!(table.check_whole(), Ok(()), "I5 at {}", table.next());
            if table.next() == self.reference.next() {
                assert_eq!(table.digest(), self.reference.digest(), "I1");
            }
        }
    }
}

fn reader(storage: &MemoryStorage) -> Reader {
    Reader::new(Arc::new(files::builder(storage).open_read_only().unwrap()))
}

fn read_to_end(mut reader: Reader) -> Reader {
    while !matches!(
        reader.poll().unwrap(),
        None | Some(ReaderEvent::CaughtUp { .. })
    ) {}
    reader
}

impl StateMachineTest for Cluster {
    type SystemUnderTest = Self;
    type Reference = Events;

    fn init_test((): &()) -> Self {
        Self::new()
    }

    fn apply(mut cluster: Self, (): &(), event: Event) -> Self {
        match event {
            Event::Append(step) => cluster.append(&step),
            Event::NewReader if cluster.readers.len() < READERS_MAX => {
                cluster.readers.push(reader(&cluster.storage));
            }
            Event::NewReader => {}
            Event::Read { reader, items } => cluster.read(reader, items),
            Event::Begin { half_only: false } => cluster.begin(End::CaughtUp),
            Event::Begin { half_only: true } => {
                let middle = cluster.log.end().get().midpoint(cluster.horizon.get());
                cluster.begin(End::At(at(middle)));
            }
            Event::Compact { step_count } => (0..step_count).for_each(|_| cluster.compact()),
            Event::Abandon => _ = cluster.running.pop(),
            Event::Crash { operations, kept } => cluster.crash(operations, kept),
        }
        cluster.check();
        cluster
    }

    fn teardown(mut cluster: Self, (): ()) {
        cluster.readers.push(reader(&cluster.storage));
        for reader in std::mem::take(&mut cluster.readers) {
            let reader = read_to_end(reader);
            assert_eq!(reader.table().next(), cluster.reference.next());
            assert_eq!(reader.table().digest(), cluster.reference.digest(), "I1");
        }
    }
}

fn config() -> ProptestConfig {
    let persistence = FileFailurePersistence::WithSource("regressions");
    ProptestConfig {
        cases: case_count(200),
        failure_persistence: Some(Box::new(persistence)),
        ..ProptestConfig::default()
    }
}

prop_state_machine! {
    #![proptest_config(config())]

    #[test]
    fn table_is_consistent_across_compactions_and_crashes(
        sequential 1..120 => Cluster
    );
}
