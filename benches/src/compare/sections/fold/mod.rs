//! From a log or a snapshot to a table, and from a log to a snapshot.

mod history;
mod peers;

use crate::compare::stores::RAFT_ENGINE;
use crate::compare::{Bound, Case, Goal, Latencies, Section, Setting, Stopwatch, Subject, corpus};
use deedbook::clock::BootClock;
use deedbook::compactor::{Attempt, Compactor, Config, End};
use deedbook::ids::{BrokerId, Epoch, Position};
use deedbook::log::file::FileLog;
use deedbook::log::{Append, EventLog, Guard, Payload, TailItem};
use deedbook::registry::{LogRegistry, Registry};
use deedbook::snapshot::Snapshot;
use deedbook::table::{self, Feed, Reader, ReaderEvent, Replay, Table};
use history::{INVALID_PERCENT, Log};
use std::hint::black_box;
use std::rc::Rc;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

pub(super) const REPLAY: Section = Section {
    name: "replay",
    what: "from the log in files to a table",
    cases: replay,
};

pub(super) const SNAPSHOT: Section = Section {
    name: "snapshot",
    what: "from a snapshot to a table",
    cases: snapshot,
};

pub(super) const COMPACTION: Section = Section {
    name: "compaction",
    what: "from the log in files to a snapshot",
    cases: compaction,
};

const BYTES: &str = "read + crc32";
const TAIL: &str = "decoded";
const FOLD: &str = "table";
const CHANGES: &str = "table, each change reported";
const DIGEST: &str = "table and its digest";
const READER: &str = "Reader: owned entries and outcomes";

fn subject(
    name: &'static str,
    log: &Rc<Log>,
    mut work: impl FnMut(&Log) -> usize + 'static,
) -> Subject {
    let log = Rc::clone(log);
    Subject::new(name, move || {
        let watch = Stopwatch::start();
        let count = work(&log);
        vec![watch.time("time"), watch.rate("rate", count)]
    })
}

fn replay(setting: &Setting) -> Vec<Case> {
    let bundles = setting.count(100_000, 50);
    let changes = setting.count(1_000_000, 500);
    let log = Log::generate(setting, bundles, changes);
    let mut subjects = vec![
        subject(BYTES, &log, Log::checksum),
        subject(TAIL, &log, |log| read_tail(&*log.read())),
        subject(FOLD, &log, |log| with_indexes(fold(log, Feed::replay))),
        subject(CHANGES, &log, |log| {
            with_indexes(fold(log, |feed, table, end, limit| {
                feed.replay_changes(table, end, limit, |position, bundle, before, after| {
                    black_box((position, bundle, before, after));
                })
            }))
        }),
        subject(DIGEST, &log, |log| {
            let (table, count) = fold(log, Feed::replay);
            black_box(table.digest());
            count
        }),
        subject(READER, &log, |log| follow(Reader::new(log.read()))),
    ];
    subjects.extend(peers::replay_subjects(setting, &log));
    let goal = |numerator, denominator, ratio| Goal {
        figure: "time",
        of: numerator,
        to: denominator,
        bound: Bound::AtMost(ratio),
    };
    vec![Case {
        name: format!(
            "{changes} changes of {bundles} bundles, {INVALID_PERCENT} % of them invalid"
        ),
        subjects,
        goals: vec![
            goal(FOLD, RAFT_ENGINE, 0.57),
            goal(CHANGES, FOLD, 2.0),
            goal(DIGEST, FOLD, 2.0),
        ],
    }]
}

fn read_tail(log: &dyn EventLog) -> usize {
    let mut tail = log.tail(Position::ZERO.next()).unwrap();
    let mut count = 0;
    while let Some(TailItem::Payload { payload, .. }) = tail.poll().unwrap() {
        count += usize::from(matches!(payload, Payload::Entry(_)));
    }
    count
}

/// Folds the log into a table. Also returns the number of entries.
fn fold(
    log: &Log,
    replay: impl Fn(&mut Feed, &mut Table, Position, Duration) -> Result<Replay, table::Error>,
) -> (Table, usize) {
    let mut table = Table::default();
    let mut feed = Feed::new(log.read(), table.next());
    let mut count = 0;
    loop {
        let end = Position::new(u64::MAX);
        match replay(&mut feed, &mut table, end, Duration::ZERO).unwrap() {
            Replay::Jumped | Replay::Nothing => {}
            Replay::Read(entries) => count += usize::try_from(entries).unwrap(),
            Replay::CaughtUp => return (table, count),
        }
    }
}

/// Builds the indexes, which a broker needs, and passes the count on.
fn with_indexes((table, count): (Table, usize)) -> usize {
    black_box(table.in_flight().count());
    count
}

fn follow(mut reader: Reader) -> usize {
    let mut count = 0;
    while let Some(event) = reader.poll().unwrap() {
        count += usize::from(matches!(event, ReaderEvent::Applied { .. }));
    }
    black_box(reader.table().in_flight().count());
    count
}

fn snapshot(setting: &Setting) -> Vec<Case> {
    let bundles = setting.count(1_000_000, 50);
    let log = Log::generate(setting, bundles, bundles);
    compact(&log);
    vec![Case {
        name: format!("{bundles} bundles"),
        subjects: vec![
            subject(BYTES, &log, |log| log.checksum_of("snapshot")),
            subject("rows", &log, |log| {
                let source = log.read().snapshot().unwrap().unwrap();
                let rows = Snapshot::open(source).unwrap().rows;
                rows.map(Result::unwrap).count()
            }),
            subject(FOLD, &log, |log| {
                let source = log.read().snapshot().unwrap().unwrap();
                let table = Table::load(Snapshot::open(source).unwrap()).unwrap();
                black_box(table.in_flight().count());
                table.row_count()
            }),
        ],
        goals: Vec::new(),
    }]
}

/// Compacts the log.
fn compact(log: &Log) -> usize {
    let writer = Arc::new(FileLog::open(log.dir.path()).unwrap());
    let report = Attempt::new(
        writer.clone(),
        elect_leader(&writer),
        End::CaughtUp,
        Config::default(),
    )
    .run();
    usize::try_from(report.unwrap().entries_read).unwrap()
}

/// Compacts an open log as a broker does, in the background.
fn compact_open(writer: &Arc<FileLog>) {
    let compactor = Compactor::start(writer.clone(), Config::default()).unwrap();
    compactor
        .request(elect_leader(writer), End::CaughtUp)
        .wait()
        .unwrap()
        .unwrap();
}

/// Elects a new leader.
pub(super) fn elect_leader(writer: &Arc<FileLog>) -> Epoch {
    let clock = Arc::new(BootClock);
    let registry = LogRegistry::new(writer.clone(), clock, Duration::from_secs(60));
    let broker = BrokerId::new("compactor").unwrap();
    let session = registry.register(&broker).unwrap();
    registry.campaign(session).unwrap().unwrap()
}

fn compaction(setting: &Setting) -> Vec<Case> {
    let bundles = setting.count(100_000, 50);
    let changes = setting.count(10_000_000, 500);
    let log = Log::generate(setting, bundles, changes);
    let compacting = Case {
        name: format!("{changes} changes of {bundles} bundles"),
        subjects: vec![
            subject(BYTES, &log, Log::checksum),
            compaction_subject(&log, setting),
        ],
        goals: Vec::new(),
    };
    vec![compacting, append_latency_case(setting, &log)]
}

/// Compacts a copy each time, as a compacted log cannot be compacted again.
fn compaction_subject(log: &Rc<Log>, setting: &Setting) -> Subject {
    let log = Rc::clone(log);
    let setting = setting.clone();
    Subject::new("snapshot, published and trimmed", move || {
        let copy = log.copy(&setting);
        let watch = Stopwatch::start();
        let count = compact(&copy);
        vec![watch.time("time"), watch.rate("rate", count)]
    })
}

const ALONE: &str = "alone";
const DURING_COMPACTION: &str = "while the log is compacted";

/// The latencies of durable appends, one at a time.
fn append_latency_case(setting: &Setting, log: &Rc<Log>) -> Case {
    let appends = setting.count(5_000, 20);
    let subject = |name, compacts: bool| {
        let log = Rc::clone(log);
        let setting = setting.clone();
        Subject::new(name, move || {
            let copy = log.copy(&setting);
            let writer = Arc::new(FileLog::open(copy.dir.path()).unwrap());
            let latencies = thread::scope(|scope| {
                let compaction = compacts.then(|| scope.spawn(|| compact_open(&writer)));
                let should_continue = |count| match &compaction {
                    Some(compaction) => !compaction.is_finished(),
                    None => count < appends,
                };
                append_while(&writer, should_continue)
            });
            latencies.figures().to_vec()
        })
    };
    Case {
        name: format!(
            "durable appends, one at a time ({} changes in the log)",
            log.entries
        ),
        subjects: vec![subject(ALONE, false), subject(DURING_COMPACTION, true)],
        goals: vec![Goal {
            figure: "p99",
            of: DURING_COMPACTION,
            to: ALONE,
            bound: Bound::AtMost(3.0),
        }],
    }
}

fn append_while(log: &FileLog, should_continue: impl Fn(usize) -> bool) -> Latencies {
    let bundles = corpus::bundles(1_000);
    let entries = corpus::entries(&bundles, 1 << 40, 100_000);
    let mut latencies = Latencies::default();
    for (count, entry) in entries.iter().enumerate() {
        if !should_continue(count) {
            break;
        }
        let append = Append {
            entry: Arc::clone(entry),
            guard: Guard::None,
        };
        latencies.time(|| log.append(append).wait().unwrap().unwrap());
    }
    latencies
}
