//! Paths that run once for each entry, lookup or item. Each is prepared so that only the path
//! itself runs between two lines: `scripts/instructions` counts its instructions.

use crate::compare::brokers::{Brokers, Store, Workload};
use crate::compare::corpus::{self, unguarded};
use crate::compare::sections::route;
use crate::compare::sections::table::list_by_owner;
use crate::compare::{Setting, Stopwatch};
use deedbook::clock::ManualClock;
use deedbook::ids::{BundleId, Position};
use deedbook::log::codec::Dictionary;
use deedbook::log::file::{Durability, FileLog, FileLogBuilder, ReadOnlyFileLog};
use deedbook::log::{EventLog, Payload, TailItem};
use deedbook::planner::{Constraints, Mode, Strategy};
use deedbook::receive::Queue;
use deedbook::sim::RandomLoad;
use deedbook::state::{Entry, RULES_VERSION};
use deedbook::storage::MemoryStorage;
use deedbook::table::{Feed, Replay, Table};
use deedbook_cli::history::{Shape, write_log};
use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

/// A frequently executed code path, with the function that prepares its input.
#[derive(Debug)]
pub struct HotPath {
    /// The path's name on the command line.
    pub name: &'static str,
    /// A description of one pass through the path.
    pub what: &'static str,
    prepare: fn() -> (usize, Work),
}

/// The measured work, which runs once. Dropping its data afterwards is not measured.
type Work = Box<dyn FnMut()>;

/// All paths.
pub const ALL: [HotPath; 17] = [
    path("here", "a name is routed to this broker", || route(1)),
    path("away", "a name is routed to another broker", || route(0)),
    path(
        "encode",
        "an entry whose names are known becomes bytes",
        encode,
    ),
    path("decode", "bytes become an entry", decode),
    path(
        "append",
        "an entry gets into the log in files, not synced",
        append,
    ),
    path("batch", "the same, as one of a batch of 64", batch),
    path(
        "replay",
        "an entry of the log in files gets into a table",
        replay,
    ),
    path(
        "apply",
        "an entry gets into a table, which says what it did",
        apply,
    ),
    path("load", "a row of a snapshot gets into a table", load),
    path("owner", "a bundle's row is found", owner),
    path("key", "the row that holds a key is found", key),
    path("owned", "a bundle is listed for one of 500 owners", owned),
    path("transfer", "a bundle moves between two brokers", || {
        brokers(Workload::Transfer)
    }),
    path("split", "a bundle is split", || brokers(Workload::Split)),
    path("takeover", "a dead broker's bundle is taken over", || {
        brokers(Workload::Takeover)
    }),
    path("plan", "a bundle is weighed when most brokers shed", plan),
    path("queue", "an item goes through a receiver queue", queue),
];

const fn path(name: &'static str, what: &'static str, prepare: fn() -> (usize, Work)) -> HotPath {
    HotPath {
        name,
        what,
        prepare,
    }
}

impl HotPath {
    /// Prepares and runs the path, and returns the time for each entry, lookup or item.
    #[must_use]
    pub fn time(&self) -> Duration {
        let (count, mut work) = (self.prepare)();
        let watch = Stopwatch::start();
        work();
        watch.elapsed() / u32::try_from(count).unwrap()
    }

    /// Prepares the path and runs it in [`measured`]. Returns the number of entries, lookups or
    /// items.
    #[must_use]
    pub fn run(&self) -> usize {
        let (count, mut work) = (self.prepare)();
        measured(&mut work);
        count
    }
}

/// The measured function: all instructions between its entry and its end count.
#[inline(never)]
fn measured(work: &mut Work) {
    work();
    // Without a statement after it, the call would be a tail call: this function would end first.
    black_box(());
}

/// The number of bundles. It is small enough to count instructions within seconds, and large enough
/// to take the code paths of large clusters.
const BUNDLES: usize = 2_000;

/// How many changes a log holds.
const CHANGES: usize = 6_000;

/// Enough changes for a replay to use its second thread.
const REPLAYED_CHANGES: usize = 24_000;

/// How many bundles the brokers work on.
const COMMANDS: usize = 500;

fn owned() -> (usize, Work) {
    let list = list_by_owner(&corpus::bundles(BUNDLES), 500);
    (BUNDLES, Box::new(list))
}

fn route(asked: usize) -> (usize, Work) {
    let (brokers, requests) = route::cluster(&Setting::quick());
    let work = move || {
        for request in requests.iter().cycle().take(CHANGES) {
            black_box(route::by_name(&brokers.channels[asked], &request.name));
        }
    };
    (CHANGES, Box::new(work))
}

/// Prepares a workload on two brokers. All commands are submitted at once, so that the batches
/// hardly depend on scheduling. The clock stands still, or a slow run would also count health
/// reports and a compaction.
fn brokers(workload: Workload) -> (usize, Work) {
    let clock = Arc::new(ManualClock::default());
    let brokers = Brokers::with_clock(&Setting::quick(), Store::Memory, RULES_VERSION, clock);
    let brokers = brokers.with_bundles(COMMANDS, COMMANDS);
    let mut work = brokers.prepare(workload, usize::MAX);
    (COMMANDS, Box::new(move || _ = work()))
}

fn payloads() -> Vec<Payload> {
    let entries = corpus::entries(&corpus::bundles(BUNDLES), 2, BUNDLES);
    entries.into_iter().map(Payload::Entry).collect()
}

/// A dictionary that knows all names of these payloads.
fn dictionary(payloads: &[Payload]) -> Dictionary {
    let mut dictionary = Dictionary::default();
    for payload in payloads {
        dictionary.encode(payload).unwrap();
    }
    dictionary
}

fn encode() -> (usize, Work) {
    let payloads = payloads();
    let mut dictionary = dictionary(&payloads);
    let work = move || {
        for payload in &payloads {
            black_box(dictionary.encode(payload).unwrap());
        }
    };
    (BUNDLES, Box::new(work))
}

fn decode() -> (usize, Work) {
    let payloads = payloads();
    let mut writer = Dictionary::default();
    let mut reader = Dictionary::default();
    for payload in &payloads {
        reader.decode(&writer.encode(payload).unwrap()).unwrap();
    }
    let encoded = payloads
        .iter()
        .map(|payload| writer.encode(payload).unwrap());
    let encoded: Vec<_> = encoded.collect();
    let work = move || {
        for bytes in &encoded {
            black_box(reader.decode(bytes).unwrap());
        }
    };
    (BUNDLES, Box::new(work))
}

/// A log in files in memory, so that no system call is counted.
fn builder(storage: &MemoryStorage) -> FileLogBuilder {
    let builder = FileLogBuilder::on(Arc::new(storage.clone()));
    let builder = builder.durability(Durability::Never).without_threads();
    builder.clock(Arc::new(ManualClock::default()))
}

fn log() -> FileLog {
    builder(&MemoryStorage::new()).open().unwrap()
}

fn append() -> (usize, Work) {
    appending(|log, group| {
        let waiting: Vec<_> = group
            .iter()
            .map(|entry| log.append(unguarded(entry)))
            .collect();
        waiting
            .iter()
            .for_each(|pending| _ = pending.wait().unwrap().unwrap());
    })
}

fn batch() -> (usize, Work) {
    appending(|log, group| {
        let results = log.append_batch(group.iter().map(unguarded).collect());
        assert!(results.wait().unwrap().is_ok());
    })
}

fn appending(append_group: fn(&FileLog, &[Arc<Entry>])) -> (usize, Work) {
    let log = log();
    let entries = corpus::entries(&corpus::bundles(BUNDLES), 2, 2 * BUNDLES);
    let append = move |entries: &[_]| {
        entries
            .chunks(64)
            .for_each(|group| append_group(&log, group))
    };
    // These appends introduce the names.
    append(&entries[..BUNDLES]);
    (BUNDLES, Box::new(move || append(&entries[BUNDLES..])))
}

/// A log with a history, opened by a reader.
fn generated_log(changes: usize) -> ReadOnlyFileLog {
    let storage = MemoryStorage::new();
    let log = builder(&storage).open().unwrap();
    let shape = Shape {
        bundles: BUNDLES as u64,
        changes: changes as u64,
        invalid_percent: 10,
        brokers: 100,
        seed: 1,
    };
    write_log(&log, shape, |_| true).unwrap();
    log.close();
    builder(&storage).open_read_only().unwrap()
}

/// The table of a log.
fn read(log: &Arc<dyn EventLog>) -> Table {
    let mut table = Table::default();
    let mut feed = Feed::new(Arc::clone(log), table.next());
    let end = Position::new(u64::MAX);
    while feed.replay(&mut table, end, Duration::ZERO).unwrap() != Replay::CaughtUp {}
    table
}

fn replay() -> (usize, Work) {
    let log: Arc<dyn EventLog> = Arc::new(generated_log(REPLAYED_CHANGES));
    let mut kept = Vec::new();
    (REPLAYED_CHANGES, Box::new(move || kept.push(read(&log))))
}

fn apply() -> (usize, Work) {
    let log = generated_log(CHANGES);
    let mut tail = log.tail(Position::ZERO.next()).unwrap();
    let mut entries = Vec::new();
    while let Some(TailItem::Payload { position, payload }) = tail.poll().unwrap() {
        if let Payload::Entry(entry) = payload {
            entries.push((position, entry));
        }
    }
    let mut table = Table::default();
    let work = move || {
        for (position, entry) in &entries {
            black_box(table.apply(*position, entry).unwrap());
        }
    };
    (CHANGES, Box::new(work))
}

/// The table of a log with a history.
fn table() -> Table {
    let log: Arc<dyn EventLog> = Arc::new(generated_log(CHANGES));
    read(&log)
}

fn load() -> (usize, Work) {
    let table = table();
    let horizon = table.next();
    let facts = table.facts().clone();
    let rows = table
        .rows()
        .map(|(bundle, row)| (bundle.clone(), row.clone()));
    let mut rows: Vec<_> = rows.collect();
    let count = rows.len();
    let mut kept = Vec::new();
    let work = move || {
        let rows = rows.drain(..);
        kept.push(Table::from_snapshot(horizon, facts.clone(), rows).unwrap());
    };
    (count, Box::new(work))
}

/// A table, and its bundles in an order that the processor cannot predict.
fn bundles() -> (Table, Vec<BundleId>) {
    let table = table();
    let bundles: Vec<_> = table.rows().map(|(bundle, _)| bundle.clone()).collect();
    let at = |index: usize| bundles[index.wrapping_mul(7919) % bundles.len()].clone();
    let mixed = (0..bundles.len()).map(at).collect();
    (table, mixed)
}

fn owner() -> (usize, Work) {
    let (table, bundles) = bundles();
    let count = bundles.len();
    let work = move || {
        bundles
            .iter()
            .for_each(|bundle| _ = black_box(table.get(bundle)))
    };
    (count, Box::new(work))
}

fn key() -> (usize, Work) {
    let (table, bundles) = bundles();
    let count = bundles.len();
    let work = move || {
        for bundle in &bundles {
            black_box(table.at_key(bundle.namespace(), bundle.range().lower()));
        }
    };
    (count, Box::new(work))
}

fn plan() -> (usize, Work) {
    let shape = RandomLoad {
        brokers: 20,
        bundles: BUNDLES as u32,
        spread_points: 90.0,
        seed: 1,
    };
    let load = shape.load();
    let mut shedder = Strategy::Avg.settings(Mode::Safe).build().unwrap();
    let constraints = Constraints::default();
    // A pair of brokers sheds only after several uneven rounds.
    while shedder
        .boxed_clone()
        .plan(&load, &constraints)
        .moves
        .is_empty()
    {
        shedder.plan(&load, &constraints);
    }
    let work = move || _ = black_box(shedder.plan(&load, &constraints));
    (BUNDLES, Box::new(work))
}

fn queue() -> (usize, Work) {
    let queue = Queue::builder().size_max(64).size_min(64).build();
    let work = move || {
        for item in 0..BUNDLES {
            queue.put(item).unwrap();
            black_box(queue.take().unwrap());
        }
    };
    (BUNDLES, Box::new(work))
}
