//! A generated history of a cluster: brokers, namespaces, and changes, some of them invalid.
//!
//! The same [`Shape`] gives the same history on every machine. Benchmarks use it as well.

mod writer;

pub use writer::write_log;

use deedbook::ids::{BrokerId, BundleId, Cuts, Epoch, Holder, KeyRange, Namespace, Position};
use deedbook::state::{Body, Change, Entry, Record, Row, State};
use deedbook::table::{self, Table};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::collections::HashMap;

/// The greatest number of bundles with which a namespace is created.
const BUNDLES_PER_NAMESPACE: u64 = 1_000;

/// The odds of a split: one in this many generated changes of an owned bundle is a split.
const ONE_SPLITS_IN: u64 = 64;

/// One in this many changes of an owned bundle unloads it without a destination.
const ONE_UNLOADS_IN: u64 = 8;

/// The size and content of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape {
    /// How many bundles there are at the start.
    pub bundles: u64,
    /// How many entries change a bundle, or try to.
    pub changes: u64,
    /// The percentage of the `changes` that are invalid.
    pub invalid_percent: u8,
    /// How many brokers there are; at least two.
    pub brokers: u32,
    /// The random seed. Equal seeds give equal histories.
    pub seed: u64,
}

/// A generator of log entries. It creates one entry at a time, based on the table that results from
/// all earlier entries.
#[derive(Debug)]
pub struct History {
    shape: Shape,
    rng: ChaCha8Rng,
    brokers: Vec<Holder>,
    /// How many entries each broker has written.
    counters: Vec<u64>,
    numbers: HashMap<BrokerId, usize>,
    /// The epoch of the first broker, which is the leader.
    epoch: Epoch,
    table: Table,
    bundles: Vec<BundleId>,
    /// The index of the bundle that was changed last.
    picked: usize,
    is_led: bool,
    namespaces_left: u64,
    changes_left: u64,
    accepted: u64,
    rejected: u64,
}

/// Returns the name of the generated broker with this number, such as
/// `broker-0007.example.net:8080`.
///
/// # Panics
///
/// Never: the name is valid.
#[must_use]
pub fn broker_name(number: u32) -> BrokerId {
    BrokerId::new(format!("broker-{number:04}.example.net:8080")).expect("a valid name")
}

impl History {
    /// Creates a history of these brokers, with their sessions. The first one is the leader.
    ///
    /// # Panics
    ///
    /// If there are fewer than two brokers.
    #[must_use]
    pub fn new(shape: Shape, brokers: Vec<Holder>, epoch: Epoch) -> Self {
        assert!(brokers.len() >= 2, "a bundle needs somewhere to go");
        let names = brokers.iter().map(|holder| holder.broker.clone());
        Self {
            rng: ChaCha8Rng::seed_from_u64(shape.seed),
            counters: vec![0; brokers.len()],
            numbers: names.zip(0..).collect(),
            brokers,
            epoch,
            table: Table::default(),
            bundles: Vec::new(),
            picked: 0,
            is_led: false,
            namespaces_left: shape.bundles.div_ceil(BUNDLES_PER_NAMESPACE),
            changes_left: shape.changes,
            accepted: 0,
            rejected: 0,
            shape,
        }
    }

    /// How many entries are left.
    #[must_use]
    pub fn left(&self) -> u64 {
        u64::from(!self.is_led) + self.namespaces_left + self.changes_left
    }

    /// Ownership after all entries so far.
    #[must_use]
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// How many entries so far were accepted.
    #[must_use]
    pub fn accepted(&self) -> u64 {
        self.accepted
    }

    /// How many entries so far were rejected.
    #[must_use]
    pub fn rejected(&self) -> u64 {
        self.rejected
    }

    /// Returns the entry to write at `position`, or `None` after the last.
    ///
    /// # Errors
    ///
    /// [`table::Error`] if the table cannot apply it.
    pub fn next(&mut self, position: Position) -> Result<Option<Entry>, table::Error> {
        let entry = if !self.is_led {
            self.is_led = true;
            self.entry(0, Some(self.epoch), Body::LeaderStarted)
        } else if self.namespaces_left > 0 {
            self.namespaces_left -= 1;
            Some(self.create_namespace())
        } else if self.changes_left > 0 {
            self.changes_left -= 1;
            self.change()
        } else {
            None
        };
        if let Some(entry) = &entry {
            self.apply(position, entry)?;
        }
        Ok(entry)
    }

    fn apply(&mut self, position: Position, entry: &Entry) -> Result<(), table::Error> {
        let Some(applied) = self.table.apply(position, entry)? else {
            return Ok(());
        };
        let Ok(changes) = applied.outcome else {
            self.rejected += 1;
            return Ok(());
        };
        self.accepted += 1;
        for change in changes {
            if change.before.is_none() {
                self.bundles.push(change.bundle);
            } else if change.after.is_none() {
                self.bundles.swap_remove(self.picked);
            }
        }
        Ok(())
    }

    fn below(&mut self, bound: usize) -> usize {
        let bound = u64::try_from(bound).unwrap_or(u64::MAX);
        let number = self.rng.next_u64().checked_rem(bound).unwrap_or(0);
        usize::try_from(number).unwrap_or(0)
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.rng.next_u64().is_multiple_of(count)
    }

    fn entry(&mut self, author: usize, epoch: Option<Epoch>, body: Body) -> Option<Entry> {
        let counter = self.counters.get_mut(author)?;
        *counter += 1;
        Some(Entry {
            author: self.brokers.get(author)?.clone(),
            counter: *counter,
            epoch,
            body,
        })
    }

    fn create_namespace(&mut self) -> Entry {
        let created = u64::try_from(self.bundles.len()).unwrap_or(0);
        let parts = (self.shape.bundles - created).min(BUNDLES_PER_NAMESPACE);
        let number = created / BUNDLES_PER_NAMESPACE;
        let namespace = Namespace::new(format!("tenant-{:02}/space-{number:05}", number % 100))
            .expect("a valid name");
        let body = Body::CreateNamespace {
            namespace,
            cuts: Cuts::even(KeyRange::FULL, u32::try_from(parts).unwrap_or(1)),
            applied: self.table.next().previous(),
        };
        self.entry(0, None, body)
            .expect("the first broker is there")
    }

    fn change(&mut self) -> Option<Entry> {
        self.picked = self.below(self.bundles.len());
        let bundle = self.bundles.get(self.picked)?.clone();
        let row = self.table.get(&bundle)?.clone();
        let (author, next) = self.step(&bundle, &row);
        let change = Change {
            bundle,
            expected: row.version,
            next,
        };
        // Only the leader removes.
        let epoch = change.next.is_none().then_some(self.epoch);
        if self.below(100) < usize::from(self.shape.invalid_percent) {
            return self.make_invalid(author, epoch, change, &row);
        }
        self.entry(author, epoch, Body::Changes(vec![change]))
    }

    /// Chooses a valid next step of a bundle. Returns the index of its author, and the new record,
    /// which is `None` for a removal.
    fn step(&mut self, bundle: &BundleId, row: &Row) -> (usize, Option<Record>) {
        let anyone = self.below(self.brokers.len());
        let number = |broker: &BrokerId| self.numbers.get(broker).copied().unwrap_or(0);
        match &row.record {
            Record::Free => (anyone, Some(self.assigning(anyone))),
            Record::Assigning { destination } => {
                let author = number(destination);
                let owner = self.brokers.get(author).cloned();
                (author, owner.map(|owner| Record::Owned { owner }))
            }
            Record::Owned { owner } => {
                let source = number(&owner.broker);
                (
                    anyone,
                    Some(self.release_or_split(bundle, source, owner.clone())),
                )
            }
            Record::Releasing {
                source,
                destination,
            } => {
                let destination = destination.clone();
                let next = destination.map_or(Record::Free, |destination| Record::Assigning {
                    destination,
                });
                (number(&source.broker), Some(next))
            }
            Record::Splitting { source, .. } => {
                let source = source.as_ref().map(|source| number(&source.broker));
                (source.unwrap_or(0), Some(Record::Deleted))
            }
            Record::Deleted => (0, None),
        }
    }

    fn assigning(&mut self, except: usize) -> Record {
        let destination = self.other_than(except);
        Record::Assigning {
            destination: destination.broker,
        }
    }

    fn release_or_split(&mut self, bundle: &BundleId, number: usize, source: Holder) -> Record {
        if let Some(middle) = bundle.range().middle()
            && self.one_in(ONE_SPLITS_IN)
            && let Ok(cuts) = Cuts::new(vec![middle])
        {
            let source = Some(source);
            return Record::Splitting { source, cuts };
        }
        let unloads = self.one_in(ONE_UNLOADS_IN);
        let destination = (!unloads).then(|| self.other_than(number).broker);
        Record::Releasing {
            source,
            destination,
        }
    }

    fn other_than(&mut self, number: usize) -> Holder {
        let count = self.brokers.len();
        let other = (number + 1 + self.below(count - 1)) % count;
        let other = self.brokers.get(other);
        other.expect("the number is below the count").clone()
    }

    /// Makes a change invalid, in one of the ways in which commands fail.
    fn make_invalid(
        &mut self,
        author: usize,
        epoch: Option<Epoch>,
        mut change: Change,
        row: &Row,
    ) -> Option<Entry> {
        let mut author = author;
        let mut epoch = epoch;
        let range = change.bundle.range();
        match self.below(6) {
            // Another change came first.
            0 => change.expected = row.version.previous(),
            // The change leaves the record as it is.
            1 => change.next = Some(row.record.clone()),
            // A broker other than the destination confirms the assignment.
            2 if row.record.state() == State::Assigning => {
                author = (author + 1) % self.brokers.len();
            }
            // The namespace does not exist.
            3 => {
                let namespace = Namespace::new("tenant-00/gone").ok()?;
                change.bundle = BundleId::new(namespace, range);
            }
            // The key range belongs to another bundle.
            4 => {
                let upper = range.lower() + (range.upper() - range.lower()) / 3;
                let narrow = KeyRange::new(range.lower(), upper.max(range.lower() + 1)).ok()?;
                change.bundle = BundleId::new(change.bundle.namespace().clone(), narrow);
                let there = self.table.get(&change.bundle);
                change.expected = there.map_or(Position::ZERO, |there| there.version.next());
            }
            // The author claims the epoch of a former leader.
            _ => epoch = Some(Epoch::new(self.epoch.get() - 1)),
        }
        self.entry(author, epoch, Body::Changes(vec![change]))
    }
}
