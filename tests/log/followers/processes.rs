//! Real processes follow a log while this one writes, rotates, compacts and trims it. One of them
//! runs freely. Another gets so little time that it is overtaken again and again. Each table that
//! they report is the one that the writer had at that position.

use crate::support::files::{broker, lead};
use deedbook::compactor::{Attempt, Config, End};
use deedbook::ids::{BundleId, Cuts, Epoch, Holder, KeyRange, Namespace};
use deedbook::ids::{Position, SessionToken};
use deedbook::log::file::{Durability, FileLog};
use deedbook::log::{Append, EventLog, Guard, Member, MemberLog};
use deedbook::state::{Body, Change, Entry, Record, Row};
use deedbook::table::{Reader, ReaderEvent, RowChange};
use deedbook_test_support::{Process, child_test, required_env};
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

/// The environment variable that tells a process to follow the log in this directory.
const DIR: &str = "DEEDBOOK_FOLLOWED_DIR";
/// A small segment size, so that many segments are filled.
const SEGMENT_BYTES: u64 = 1 << 10;
const BUNDLES: u32 = 8;
/// How often the log is compacted.
const ROUNDS: u32 = 60;
const ENTRIES_PER_ROUND: usize = 40;

// ---- the following process

#[test]
#[ignore = "a child process that another test starts"]
fn follower_child_process() {
    let dir = required_env(DIR);
    let log = FileLog::open_read_only(Path::new(&dir)).unwrap();
    let mut reader = Reader::new(Arc::new(log));
    let end = namespace("t/end");
    let mut rows = BTreeMap::new();
    // Each line permits one read.
    for _ in io::stdin().lock().lines() {
        let event = match reader.wait(Duration::from_millis(10)).unwrap() {
            Some(ReaderEvent::Applied { .. } | ReaderEvent::Member { .. }) => "read",
            Some(ReaderEvent::CaughtUp { .. }) => "caught-up",
            Some(ReaderEvent::Jumped { changes, .. }) => {
                check_difference(&rows, &reader, &changes);
                "jumped"
            }
            None => "waited",
        };
        let table = reader.table();
        rows = table
            .rows()
            .map(|(b, row)| (b.clone(), row.clone()))
            .collect();
        let line = format!("{event} {} {}\n", table.next(), table.digest());
        io::stderr().write_all(line.as_bytes()).unwrap();
        if table.facts().namespaces.contains_key(&end) {
            return;
        }
    }
}

/// Checks that the changes lead from the earlier rows to the current ones, and that each one is a
/// change.
fn check_difference(before: &BTreeMap<BundleId, Row>, reader: &Reader, changes: &[RowChange]) {
    let mut rows = before.clone();
    for change in changes {
        assert_eq!(rows.get(&change.bundle), change.before.as_ref());
        assert_ne!(change.before, change.after);
        match &change.after {
            Some(row) => rows.insert(change.bundle.clone(), row.clone()),
            None => rows.remove(&change.bundle),
        };
    }
    assert!(rows.iter().eq(reader.table().rows()));
}

// ---- the writing process

struct Writer {
    log: FileLog,
    author: Holder,
    epoch: Epoch,
    counter: u64,
    reader: Reader,
    /// The digest of the table, by the next position.
    digests: BTreeMap<u64, String>,
}

fn namespace(name: &str) -> Namespace {
    Namespace::new(name).unwrap()
}

impl Writer {
    fn new(dir: &Path) -> Self {
        let log = FileLog::builder(dir)
            .segment_bytes(SEGMENT_BYTES)
            .durability(Durability::Never)
            .open()
            .unwrap();
        let broker = broker(0);
        let joined = Member::Joined {
            broker: broker.clone(),
        };
        let joined = log.append_member(joined).wait().unwrap().unwrap();
        let author = Holder::new(broker, SessionToken::at(joined.position));
        let mut writer = Self {
            epoch: lead(&log).unwrap(),
            reader: Reader::new(Arc::new(log.clone())),
            log,
            author,
            counter: 0,
            digests: BTreeMap::new(),
        };
        writer.create("t/n");
        writer
    }

    fn write(&mut self, body: Body) {
        self.counter += 1;
        let entry = Arc::new(Entry {
            author: self.author.clone(),
            counter: self.counter,
            epoch: None,
            body,
        });
        let guard = Guard::None;
        let appended = self.log.append(Append { entry, guard }).wait().unwrap();
        let next = appended.unwrap().position.next();
        while self.reader.table().next() < next {
            self.reader.poll().unwrap();
            let table = self.reader.table();
            let digest = table.digest().to_string();
            self.digests.insert(table.next().get(), digest);
        }
    }

    fn create(&mut self, name: &str) {
        self.write(Body::CreateNamespace {
            namespace: namespace(name),
            cuts: Cuts::even(KeyRange::FULL, BUNDLES),
            applied: Position::new(u64::MAX),
        });
    }

    /// Moves the bundle that was changed longest ago to its next state.
    fn advance_oldest_bundle(&mut self) {
        let rows = self.reader.table().rows();
        let (bundle, row) = rows.min_by_key(|(_, row)| row.version).unwrap();
        let next = match &row.record {
            Record::Free => Record::Assigning {
                destination: self.author.broker.clone(),
            },
            Record::Assigning { .. } => Record::Owned {
                owner: self.author.clone(),
            },
            Record::Owned { owner } => Record::Releasing {
                source: owner.clone(),
                destination: None,
            },
            _ => Record::Free,
        };
        let change = Change {
            bundle: bundle.clone(),
            expected: row.version,
            next: Some(next),
        };
        self.write(Body::Changes(vec![change]));
    }

    fn compact(&self) {
        let log = Arc::new(self.log.clone());
        let attempt = Attempt::new(log, self.epoch, End::CaughtUp, Config::default());
        attempt.run().unwrap();
    }
}

/// A follower process and its reports: the kind of event, the position, and what it saw.
struct Follower {
    process: Process,
    reports: Vec<(String, u64, String)>,
    output: BufReader<std::process::ChildStderr>,
}

impl Follower {
    fn start(dir: &Path) -> Self {
        let mut command = child_test("followers::processes::follower_child_process");
        command
            .env(DIR, dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        let mut process = Process::spawn(&mut command);
        let output = BufReader::new(process.stderr.take().unwrap());
        Self {
            process,
            reports: Vec::new(),
            output,
        }
    }

    /// Permits this many reads, without waiting for them.
    fn allow(&mut self, count: usize) {
        let stdin = self.process.stdin.as_mut().unwrap();
        // A process that has read everything has ended.
        let _ = stdin.write_all("\n".repeat(count).as_bytes());
    }

    /// Waits until the follower has reported `count` reads, or has exited. Returns how many it
    /// reported.
    fn wait_for_reports(&mut self, count: usize) -> usize {
        let mut report_count = 0;
        let mut line = String::new();
        while report_count < count && self.output.read_line(&mut line).unwrap() > 0 {
            let words: Vec<_> = line.split_whitespace().collect();
            let [event, next, digest] = words[..] else {
                panic!("the follower failed: {line}");
            };
            let next = next.parse().unwrap();
            self.reports
                .push((event.to_owned(), next, digest.to_owned()));
            line.clear();
            report_count += 1;
        }
        report_count
    }
}

#[test]
fn follower_processes_match_the_writer_across_trims() {
    let dir = tempfile::tempdir().unwrap();
    let mut writer = Writer::new(dir.path());
    let mut free = Follower::start(dir.path());
    let mut slow = Follower::start(dir.path());
    for _ in 0..ROUNDS {
        (0..ENTRIES_PER_ROUND).for_each(|_| writer.advance_oldest_bundle());
        // The log is compacted and trimmed while the followers read.
        free.allow(2 * ENTRIES_PER_ROUND);
        slow.allow(3);
        writer.compact();
        slow.wait_for_reports(3);
    }
    writer.create("t/end");
    for follower in [&mut free, &mut slow] {
        loop {
            follower.allow(16);
            if follower.wait_for_reports(16) < 16 {
                break;
            }
        }
        assert!(follower.process.wait().unwrap().success());
        let end = writer.reader.table().next().get();
        let (_, next, _) = follower.reports.last().unwrap();
        assert_eq!(*next, end, "the follower reached the end");
        for (event, next, digest) in &follower.reports {
            let expected = writer.digests.get(next);
            assert!(
                expected == Some(digest) || *next == 1,
                "{event} at {next}: {digest}, not {expected:?}"
            );
        }
        let nexts = follower.reports.iter().map(|(_, next, _)| *next);
        assert!(nexts.is_sorted(), "the follower's position only increases");
    }
    let jumps = slow
        .reports
        .iter()
        .filter(|(event, ..)| event == "jumped")
        .count();
    assert!(jumps >= 5, "the slow one was overtaken {jumps} times");
}
