//! A log in memory with a copy of its whole history, and readers that check the changes they get.

use crate::support::{at, broker, namespace};
use deedbook::clock::ManualClock;
use deedbook::compactor::{Attempt, Config, End, Progress, Report};
use deedbook::ids::{BundleId, Cuts, Epoch, Holder, LogId, Position, SessionToken};
use deedbook::log::{Append, EventLog, Guard, Member, MemberLog, MemoryLog, Payload};
use deedbook::snapshot::Snapshot;
use deedbook::state::{Body, Change, Entry, Record, Row};
use deedbook::table::{Applied, Reader, ReaderEvent, RowChange, Table};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const BROKERS: [&str; 3] = ["a", "b", "c"];

/// The smallest steps: one entry, one row, one block at a time.
pub(crate) fn smallest_steps() -> Config {
    let mut config = Config::default();
    config.step_items = 1;
    config.block_bytes = 1;
    config
}

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) log: MemoryLog,
    /// Everything that was ever appended, trimmed or not.
    history: Vec<(Position, Payload)>,
    /// The table that results from the whole history.
    pub(crate) table: Table,
    pub(crate) epoch: Epoch,
    counter: u64,
}

impl Cluster {
    /// Creates a log with three registered brokers, of which the first leads.
    pub(crate) fn new() -> Self {
        let mut cluster = Self {
            log: MemoryLog::new(LogId::new(1), Arc::new(ManualClock::default())),
            history: Vec::new(),
            table: Table::default(),
            epoch: Epoch::new(0),
            counter: 0,
        };
        for name in BROKERS {
            let broker = broker(name);
            cluster.member(Member::Joined { broker });
        }
        cluster.elect(0);
        cluster
    }

    pub(crate) fn member(&mut self, member: Member) -> Position {
        let appended = self.log.append_member(member.clone()).wait().unwrap();
        let position = appended.unwrap().position;
        self.history.push((position, Payload::Member(member)));
        self.table.skip(position);
        position
    }

    pub(crate) fn elect(&mut self, broker_index: usize) {
        let session = session(broker_index);
        self.epoch = Epoch::at(self.member(Member::Elected { session }));
    }

    pub(crate) fn append(
        &mut self,
        broker_index: usize,
        epoch: Option<Epoch>,
        body: Body,
    ) -> Applied {
        self.counter += 1;
        let entry = Arc::new(Entry {
            author: Holder::new(broker(BROKERS[broker_index]), session(broker_index)),
            counter: self.counter,
            epoch,
            body,
        });
        let append = Append {
            entry: Arc::clone(&entry),
            guard: Guard::None,
        };
        let appended = self.log.append(append).wait().unwrap().unwrap();
        let applied = self.table.apply(appended.position, &entry);
        self.history
            .push((appended.position, Payload::Entry(entry)));
        applied.unwrap().unwrap()
    }

    /// Appends an entry that must be accepted.
    pub(crate) fn accept(&mut self, broker_index: usize, epoch: Option<Epoch>, body: Body) {
        let applied = self.append(broker_index, epoch, body.clone());
        assert!(applied.outcome.is_ok(), "{:?}: {body:?}", applied.outcome);
    }

    /// Creates a namespace with this many bundles.
    pub(crate) fn create(&mut self, name: &str, parts: u32) {
        let applied = self.table.next();
        let cuts = Cuts::even(deedbook::ids::KeyRange::FULL, parts);
        let body = Body::CreateNamespace {
            namespace: namespace(name),
            cuts: (parts > 1).then(|| cuts.unwrap()),
            applied,
        };
        self.accept(0, None, body);
    }

    /// Removes a namespace whose bundles are free.
    pub(crate) fn remove(&mut self, name: &str) {
        let namespace = namespace(name);
        let mark = Body::DeleteNamespace {
            namespace: namespace.clone(),
            applied: self.log.end(),
        };
        self.accept(0, None, mark);
        self.accept(0, Some(self.epoch), Body::EndNamespace { namespace });
    }

    /// Changes a bundle, using its current version.
    pub(crate) fn change(&mut self, broker_index: usize, bundle: &BundleId, next: Record) {
        let expected = Row::version_of(self.table.get(bundle));
        let change = Change {
            bundle: bundle.clone(),
            expected,
            next: Some(next),
        };
        self.accept(broker_index, None, Body::Changes(vec![change]));
    }

    /// Returns the table that results from all entries below a position.
    pub(crate) fn table_below(&self, below: Position) -> Table {
        let mut table = Table::default();
        for (position, payload) in &self.history {
            if *position >= below {
                break;
            }
            match payload {
                Payload::Entry(entry) => _ = table.apply(*position, entry).unwrap(),
                Payload::Member(_) => table.skip(*position),
            }
        }
        table
    }

    /// The positions of the membership records from `first` on.
    pub(crate) fn members_since(&self, first: Position) -> impl Iterator<Item = Position> {
        self.history.iter().filter_map(move |(position, payload)| {
            (*position >= first && matches!(payload, Payload::Member(_))).then_some(*position)
        })
    }

    pub(crate) fn dyn_log(&self) -> Arc<dyn EventLog> {
        Arc::new(self.log.clone())
    }

    pub(crate) fn attempt(&self) -> Attempt {
        Attempt::new(self.dyn_log(), self.epoch, End::CaughtUp, smallest_steps())
    }

    pub(crate) fn compact(&self) -> Report {
        self.attempt().run().unwrap()
    }

    /// The horizon of the newest snapshot, or zero without one.
    pub(crate) fn horizon(&self) -> Position {
        let snapshot = self.log.snapshot().unwrap();
        snapshot.map_or(Position::ZERO, |source| source.horizon())
    }

    /// The table of the newest snapshot.
    pub(crate) fn snapshot(&self) -> Option<Table> {
        let source = self.log.snapshot().unwrap()?;
        Some(Table::load(Snapshot::open(source).unwrap()).unwrap())
    }

    /// The first position that the log still holds.
    pub(crate) fn first_retained(&self) -> Position {
        match self.log.tail(at(1)) {
            Err(deedbook::log::ReadError::Trimmed { horizon }) => horizon,
            tail => tail.map(|_| at(1)).unwrap(),
        }
    }

    /// Checks that the newest snapshot is the fold of everything below its horizon, and that
    /// nothing else was trimmed.
    pub(crate) fn check_snapshot(&self) {
        let horizon = self.horizon();
        assert!(self.first_retained() <= horizon.max(at(1)));
        if let Some(snapshot) = self.snapshot() {
            assert_same(&snapshot, &self.table_below(horizon));
        }
    }
}

pub(crate) fn session(broker_index: usize) -> SessionToken {
    SessionToken::new(u64::try_from(broker_index).unwrap() + 1)
}

/// Checks that both tables are equal, by digest and row by row, and cover their key spaces.
#[track_caller]
pub(crate) fn assert_same(found: &Table, expected: &Table) {
    let found_rows: Vec<_> = found.rows().collect();
    let expected_rows: Vec<_> = expected.rows().collect();
    assert_eq!(found_rows, expected_rows);
    assert_eq!(found.facts(), expected.facts());
    assert_eq!(found.digest(), expected.digest());
    found.check_whole().unwrap();
}

/// Steps until the attempt is about to do `wanted`, or is done. Returns what it is about to do.
pub(crate) fn step_until(attempt: &mut Attempt, wanted: Progress) -> Progress {
    loop {
        let progress = attempt.step(Duration::ZERO).unwrap();
        if progress == wanted || matches!(progress, Progress::Done(_)) {
            return progress;
        }
    }
}

/// A reader, and the rows according to the changes that it reported.
#[derive(Debug)]
pub(crate) struct CheckedReader {
    pub(crate) reader: Reader,
    reported: BTreeMap<BundleId, Row>,
    pub(crate) jumps: usize,
    /// All reported changes.
    pub(crate) changes: Vec<RowChange>,
}

impl CheckedReader {
    pub(crate) fn new(log: Arc<dyn EventLog>) -> Self {
        Self {
            reader: Reader::new(log),
            reported: BTreeMap::new(),
            jumps: 0,
            changes: Vec::new(),
        }
    }

    /// Reads this many events, or all that there are.
    pub(crate) fn poll(&mut self, count: usize) {
        for _ in 0..count {
            let from = self.reader.table().next();
            let changes = match self.reader.poll().unwrap() {
                None => return,
                Some(ReaderEvent::Applied { applied, .. }) => applied.outcome.unwrap_or_default(),
                Some(ReaderEvent::Jumped {
                    from: reported_from,
                    to,
                    changes,
                }) => {
                    assert_eq!(reported_from, from);
                    assert!(to > from && to == self.reader.table().next());
                    self.jumps += 1;
                    changes
                }
                Some(ReaderEvent::Member { .. } | ReaderEvent::CaughtUp { .. }) => Vec::new(),
            };
            for change in &changes {
                let before = match &change.after {
                    Some(row) => self.reported.insert(change.bundle.clone(), row.clone()),
                    None => self.reported.remove(&change.bundle),
                };
                assert_eq!(before, change.before, "{}", change.bundle);
                assert_ne!(before, change.after, "{}: no change", change.bundle);
            }
            self.changes.extend(changes);
        }
    }

    /// Reads to the end. Then the table and the reported changes must match the whole log.
    pub(crate) fn check(&mut self, cluster: &Cluster) {
        self.poll(usize::MAX);
        assert_same(self.reader.table(), &cluster.table);
        assert!(self.reported.iter().eq(cluster.table.rows()));
    }
}
