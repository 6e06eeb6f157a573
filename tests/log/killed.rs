//! Acknowledged entries survive the end of a process (I8). A real process appends to real files
//! with many threads, compacts meanwhile, and is killed with SIGKILL at a random moment. The next
//! one finds every acknowledged entry at its position, nothing that was not appended, and the same
//! table from any snapshot (I1).
//!
//! `DEEDBOOK_KILLS=n` sets the number of kills. `DEEDBOOK_SEED=n` repeats a run, as far as the
//! timing of the machine allows.

use crate::support::cases::local_or_ci;
use crate::support::files;
use deedbook::compactor::{Compactor, Config, End};
use deedbook::ids::{BundleId, Cuts, EntryId, Epoch, Holder, KeyRange, Namespace};
use deedbook::ids::{Position, SessionToken};
use deedbook::log::file::{Durability, FileLog};
use deedbook::log::{AppendResult, EventLog, Member, MemberLog, Payload, ReadError};
use deedbook::pending::Pending;
use deedbook::state::{Body, Change, Entry, Record};
use deedbook::table::{Reader, ReaderEvent, Table};
use deedbook_test_support::{Process, child_test, required_env};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::thread;

/// The number of kills in CI.
const KILLS: u64 = 25;
/// The most lines that a process writes before it is killed.
const LINES_MAX: u64 = 400;
/// How many threads append.
const THREADS: u64 = 6;
/// How many bundles each thread has.
const BUNDLES: usize = 4;
/// How many appends the last thread has in progress. The others wait for each append.
const WINDOW: usize = 8;
/// A small segment size, so that a process fills many segments.
const SEGMENT_BYTES: u64 = 4 << 10;

/// The environment variable that tells a process to write to the log in this directory until it is
/// killed.
const DIR: &str = "DEEDBOOK_KILLED_DIR";
/// The environment variable that says whether the child process writes with direct I/O.
const DIRECT: &str = "DEEDBOOK_KILLED_DIRECT";
/// The environment variable that says how many snapshots the child's log keeps.
const KEPT: &str = "DEEDBOOK_KILLED_KEPT";

/// What each thread does: it creates its own namespace, then changes its bundles in turn.
struct Script {
    author: Holder,
    namespace: Namespace,
    /// The version of each bundle: the position of its last entry, or its expected position.
    versions: [Position; BUNDLES],
}

impl Script {
    fn new(thread: u64, session: SessionToken) -> Self {
        Self {
            author: Holder::new(files::broker(thread), session),
            namespace: Namespace::new(format!("t/n-{session}")).unwrap(),
            versions: [Position::ZERO; BUNDLES],
        }
    }

    /// The bundle that the entry with this number changes. None for the first entry, which creates
    /// all of them.
    fn bundle_of(counter: u64) -> Option<usize> {
        let index = counter.checked_sub(2)?;
        Some(usize::try_from(index).unwrap() % BUNDLES)
    }

    /// Returns the counter of the entry on whose position entry `counter` is based, or `None` for
    /// the first entry.
    fn predecessor(counter: u64) -> Option<u64> {
        let last_round = counter.saturating_sub(BUNDLES as u64);
        (counter > 1).then_some(if last_round > 1 { last_round } else { 1 })
    }

    fn bundle(&self, index: usize) -> BundleId {
        let cuts = Cuts::even(KeyRange::FULL, BUNDLES as u32).unwrap();
        let range = cuts.parts(KeyRange::FULL).nth(index).unwrap();
        BundleId::new(self.namespace.clone(), range)
    }

    /// Notes the position of the entry with this number.
    fn record_position(&mut self, counter: u64, position: Position) {
        match Self::bundle_of(counter) {
            Some(index) => self.versions[index] = position,
            None => self.versions = [position; BUNDLES],
        }
    }

    /// The entry with this number, which follows the earlier ones.
    fn entry(&self, counter: u64) -> Arc<Entry> {
        let body = match Self::bundle_of(counter) {
            None => Body::CreateNamespace {
                namespace: self.namespace.clone(),
                cuts: Cuts::even(KeyRange::FULL, BUNDLES as u32),
                applied: Position::new(self.author.session.get()),
            },
            Some(index) => Body::Changes(vec![Change {
                bundle: self.bundle(index),
                expected: self.versions[index],
                next: Some(self.record((counter - 2) / BUNDLES as u64)),
            }]),
        };
        Arc::new(Entry {
            author: self.author.clone(),
            counter,
            epoch: None,
            body,
        })
    }

    /// The next record of a bundle in this round.
    fn record(&self, round: u64) -> Record {
        let own = || self.author.clone();
        match round % 4 {
            0 => Record::Assigning {
                destination: self.author.broker.clone(),
            },
            1 => Record::Owned { owner: own() },
            2 => Record::Releasing {
                source: own(),
                destination: None,
            },
            _ => Record::Free,
        }
    }
}

// ---- the process that is killed

#[test]
#[ignore = "a child process that another test starts and kills"]
fn victim() {
    let dir = required_env(DIR);
    let kept = std::env::var(KEPT).unwrap().parse().unwrap();
    let log = open(
        Path::new(&dir),
        kept,
        std::env::var(DIRECT).unwrap().parse().unwrap(),
    );
    print_line("opened");
    let epoch = lead(&log);
    let log = &log;
    thread::scope(|scope| {
        for thread in 1..=THREADS {
            let window = if thread == THREADS { WINDOW } else { 1 };
            scope.spawn(move || append_forever(log, thread, window));
        }
        compact_forever(log, epoch);
    });
}

fn open(dir: &Path, kept: usize, is_direct: bool) -> FileLog {
    // Each kind of writer continues what the other one left.
    let durability = if is_direct {
        Durability::Direct
    } else {
        Durability::Always
    };
    FileLog::builder(dir)
        .segment_bytes(SEGMENT_BYTES)
        .snapshots_kept(kept)
        .durability(durability)
        .open()
        .unwrap()
}

fn member(log: &FileLog, member: Member) -> Position {
    log.append_member(member).wait().unwrap().unwrap().position
}

fn lead(log: &FileLog) -> Epoch {
    let broker = files::broker(0);
    let session = SessionToken::at(member(log, Member::Joined { broker }));
    Epoch::at(member(log, Member::Elected { session }))
}

fn append_forever(log: &FileLog, thread: u64, window: usize) {
    let broker = files::broker(thread);
    let session = SessionToken::at(member(log, Member::Joined { broker }));
    let mut script = Script::new(thread, session);
    print_line(&format!("joined {thread} {session}"));
    let mut waiting: VecDeque<(u64, Pending<AppendResult>)> = VecDeque::new();
    for counter in 1.. {
        // Each entry follows the last one of its bundle, and all follow the first one.
        let bundle = Script::bundle_of(counter);
        let follows = |(other, _): &(u64, _)| {
            let other = Script::bundle_of(*other);
            other.is_none() || other == bundle
        };
        while waiting.len() >= window || waiting.iter().any(follows) {
            let (counter, pending) = waiting.pop_front().unwrap();
            let position = pending.wait().unwrap().unwrap().position;
            script.record_position(counter, position);
            print_line(&format!("appended {session} {counter} {position}"));
        }
        let pending = files::append(log, &script.entry(counter));
        waiting.push_back((counter, pending));
    }
}

fn compact_forever(log: &FileLog, epoch: Epoch) {
    let log: Arc<dyn EventLog> = Arc::new(log.clone());
    let compactor = Compactor::start(log, Config::default()).unwrap();
    loop {
        let report = compactor.request(epoch, End::CaughtUp).wait().unwrap();
        print_line(&format!("compacted {}", report.unwrap().horizon_after));
    }
}

/// Writes a line with a single write, so that it is printed completely or not at all.
fn print_line(line: &str) {
    io::stderr()
        .write_all(format!("{line}\n").as_bytes())
        .unwrap();
}

// ---- the process that kills

/// The output of the processes before they were killed.
#[derive(Debug, Default)]
struct ChildOutput {
    /// The thread of each session.
    threads: BTreeMap<SessionToken, u64>,
    positions: BTreeMap<EntryId, Position>,
    compacted: Position,
}

impl ChildOutput {
    fn parse_line(&mut self, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |index: usize| words[index].parse::<u64>().unwrap();
        match words[0] {
            "joined" => _ = self.threads.insert(SessionToken::new(number(2)), number(1)),
            "appended" => {
                let session = SessionToken::new(number(1));
                let counter = number(2);
                let id = EntryId { session, counter };
                self.positions.insert(id, Position::new(number(3)));
            }
            "compacted" => self.compacted = Position::new(number(1)),
            "opened" => {}
            _ => panic!("the process to be killed failed: {line}"),
        }
    }
}

#[test]
fn killed_process_loses_no_acknowledged_entry() {
    let number = |name, usual| {
        let text = std::env::var(name).ok();
        text.map_or(usual, |text| text.parse::<u64>().expect(name))
    };
    let seed = number("DEEDBOOK_SEED", 1);
    let kills = number("DEEDBOOK_KILLS", local_or_ci(6, KILLS));
    let mut dice = ChaCha8Rng::seed_from_u64(seed);
    // One log keeps everything, so that it can be folded from the beginning. The other one trims.
    let logs = [usize::MAX, 2].map(|kept| (kept, tempfile::tempdir().unwrap()));
    let mut output = [ChildOutput::default(), ChildOutput::default()];
    let mut entry_count = 0;
    for kill in 0..kills {
        let index = usize::from(kill % 2 == 1);
        let (kept, dir) = &logs[index];
        let lines = dice.next_u64() % LINES_MAX;
        let case = format!("kill {kill} after {lines} lines; DEEDBOOK_SEED={seed}");
        run_and_kill(dir.path(), *kept, lines, &mut output[index]);
        entry_count += check(dir.path(), *kept, &output[index], &case);
    }
    assert!(entry_count as u64 > kills, "the processes did something");
    println!("{kills} processes killed, {entry_count} entries checked");
}

/// Lets a process work, and kills it after this many lines.
fn run_and_kill(dir: &Path, kept: usize, lines: u64, output: &mut ChildOutput) {
    let mut command = child_test("killed::victim");
    command
        .env(DIR, dir)
        .env(DIRECT, lines.is_multiple_of(2).to_string())
        .env(KEPT, kept.to_string())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut process = Process::spawn(&mut command);
    let mut stderr_lines = BufReader::new(process.stderr.take().unwrap()).lines();
    for line in stderr_lines.by_ref().take(usize::try_from(lines).unwrap()) {
        output.parse_line(&line.unwrap());
    }
    process.kill().unwrap();
    process.wait().unwrap();
    // Reads the lines that it printed before it was killed.
    stderr_lines.for_each(|line| output.parse_line(&line.unwrap()));
}

/// The content of a log.
struct LogContent {
    /// The first retained position.
    first: Position,
    /// All entries from the first retained position on.
    entries: Vec<(Position, Arc<Entry>)>,
    by_id: BTreeMap<EntryId, Position>,
}

impl LogContent {
    fn read(log: &FileLog, case: &str) -> Self {
        let first = match log.tail(Position::ZERO) {
            Ok(_) => Position::ZERO,
            Err(ReadError::Trimmed { horizon }) => horizon,
            Err(error) => panic!("{case}: {error}"),
        };
        let payloads = files::read_all(log, first).unwrap_or_else(|e| panic!("{case}: {e}"));
        let entry = |(position, payload)| match payload {
            Payload::Entry(entry) => Some((position, entry)),
            Payload::Member(_) => None,
        };
        let entries: Vec<_> = payloads.into_iter().filter_map(entry).collect();
        let by_id: BTreeMap<_, _> = entries
            .iter()
            .map(|(at, entry)| (entry.id(), *at))
            .collect();
        assert_eq!(by_id.len(), entries.len(), "{case}: an entry is duplicated");
        Self {
            first,
            entries,
            by_id,
        }
    }
}

/// Opens the log and checks its content. Returns how many entries there are.
fn check(dir: &Path, kept: usize, output: &ChildOutput, case: &str) -> usize {
    let log = open(dir, kept, false);
    let horizon = log
        .snapshot()
        .unwrap()
        .map_or(Position::ZERO, |s| s.horizon());
    assert!(horizon >= output.compacted, "{case}: a snapshot is gone");
    let found = LogContent::read(&log, case);
    for (id, position) in output
        .positions
        .iter()
        .filter(|(_, at)| **at >= found.first)
    {
        assert_eq!(
            found.by_id.get(id),
            Some(position),
            "{case}: {id} was acknowledged"
        );
    }
    let strange = found
        .by_id
        .keys()
        .find(|id| !output.threads.contains_key(&id.session));
    assert_eq!(strange, None, "{case}: it was never appended");
    let mut reader = Reader::new(Arc::new(log.clone()));
    while !matches!(reader.poll().unwrap(), Some(ReaderEvent::CaughtUp { .. })) {}
    for (session, thread) in &output.threads {
        let script = Script::new(*thread, *session);
        check_thread(script, *thread, output, &found, reader.table(), case);
    }
    if found.first == Position::ZERO {
        let digest = fold(&log).digest();
        assert_eq!(
            digest,
            reader.table().digest(),
            "{case}: from its beginning or from a snapshot"
        );
    }
    found.entries.len()
}

/// Checks that the entries of a thread are those of its script, in order. The last acknowledged one
/// is followed only by those that were in flight. All of them are accepted.
fn check_thread(
    mut script: Script,
    thread: u64,
    output: &ChildOutput,
    found: &LogContent,
    table: &Table,
    case: &str,
) {
    let session = script.author.session;
    let id = |counter| EntryId { session, counter };
    let last_said = output.positions.range(id(0)..=id(u64::MAX)).next_back();
    let last_said = last_said.map_or(0, |(id, _)| id.counter);
    let position = |counter| {
        let known = output.positions.get(&id(counter));
        known.or(found.by_id.get(&id(counter))).copied()
    };
    let own = found
        .entries
        .iter()
        .filter(|(_, entry)| entry.id().session == session);
    let mut counters = Vec::new();
    for (_, entry) in own {
        let counter = entry.counter;
        counters.push(counter);
        // The entry before it may have been trimmed, and its position was not printed in time.
        let before = Script::predecessor(counter).map(&position);
        if let (Some(before), Some(index)) = (before, Script::bundle_of(counter)) {
            script.versions[index] = before.unwrap_or(entry.changes()[0].expected);
        }
        assert_eq!(**entry, *script.entry(counter), "{case}");
    }
    assert!(
        counters.windows(2).all(|pair| pair[0] + 1 == pair[1]),
        "{case}: {counters:?}"
    );
    let last = counters.last().copied().unwrap_or(last_said);
    let in_flight = if thread == THREADS { WINDOW as u64 } else { 1 };
    assert!(
        last <= last_said + in_flight,
        "{case}: {last} was not appended yet"
    );
    for counter in (last.saturating_sub(BUNDLES as u64 - 1)..=last).filter(|count| *count > 1) {
        let index = Script::bundle_of(counter).unwrap();
        let version = table
            .get(&script.bundle(index))
            .expect("it was created")
            .version;
        // A later entry for the same bundle may have been trimmed, and its position was not printed
        // in time.
        let is_later = Some(version) > position(counter) && version < found.first;
        let counts = is_later || Some(version) == position(counter);
        assert!(
            counts,
            "{case}: entry {counter} counts, not the one at {version}"
        );
    }
}

/// The fold of everything that was ever appended.
fn fold(log: &FileLog) -> Table {
    let mut table = Table::default();
    for (position, payload) in files::read_all(log, Position::ZERO).unwrap() {
        match payload {
            Payload::Entry(entry) => _ = table.apply(position, &entry).unwrap(),
            Payload::Member(_) => table.skip(position),
        }
    }
    table
}
