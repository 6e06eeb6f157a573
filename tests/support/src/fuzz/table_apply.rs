//! Fuzzes the table with histories: it must match the model, keep invariants I1 and I5, and apply
//! entries atomically.

use super::blocks::{load, write};
use super::bytes::Bytes;
use super::drafts::{BROKERS, broker, draft};
use crate::fixtures::model::{Model, reason_of};
use deedbook::ids::Position;
use deedbook::state::{Entry, Row, State};
use deedbook::table::{RowChange, Table};

/// The most entries in a history: enough to reach every state, and few enough for thousands of
/// histories a second.
const STEPS_MAX: usize = 120;
const SNAPSHOT_READERS_MAX: usize = 3;

/// Turns `data` into a history, and checks the table after each entry. Occasionally a further
/// reader starts from a snapshot.
pub fn check(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let mut readers = Readers::default();
    for _ in 0..STEPS_MAX {
        if bytes.is_empty() {
            break;
        }
        let control = bytes.byte();
        if control & 0x70 == 0x10 {
            readers.compact(30 * usize::from(control & 0xf));
        }
        let gap = u64::from(control & 0x3);
        let position = Position::new(readers.full_reader.next().get() + gap);
        let entry = draft(&mut bytes, &readers.full_reader, position);
        if !readers.write(position, &entry) {
            break;
        }
    }
    readers.check_indexes();
    readers.check_repeats();
}

/// One reader of the whole log, and those that started from a snapshot.
#[derive(Default)]
struct Readers {
    full_reader: Table,
    model: Model,
    snapshot_readers: Vec<Table>,
    /// Entries that changed bundles.
    accepted: Vec<Entry>,
}

impl Readers {
    fn compact(&mut self, block_bytes: usize) {
        if self.snapshot_readers.len() < SNAPSHOT_READERS_MAX {
            // Builds on the previous snapshot, if there is one.
            let table = self.snapshot_readers.last().unwrap_or(&self.full_reader);
            let newcomer = load(table.next(), write(table, block_bytes));
            self.snapshot_readers
                .push(newcomer.expect("the written form is readable"));
        }
    }

    /// Applies an entry to all readers and the model, and compares them. Returns `false` if the log
    /// cannot be read any further.
    fn write(&mut self, position: Position, entry: &Entry) -> bool {
        let before = self.full_reader.clone();
        let applied = self.full_reader.apply(position, entry);
        for newcomer in &mut self.snapshot_readers {
            let too = newcomer.apply(position, entry);
            assert_eq!(
                too, applied,
                "a reader from a snapshot disagrees: {entry:?}"
            );
            assert_eq!(
                newcomer.digest(),
                self.full_reader.digest(),
                "I1 after {entry:?}"
            );
            // Snapshots of protocol version 1 have no attempts.
            if newcomer.facts().rules_version > 1 {
                assert_eq!(
                    newcomer.attempts(),
                    self.full_reader.attempts(),
                    "I1 after {entry:?}"
                );
            }
        }
        let Ok(applied) = applied else {
            assert_eq!(
                self.full_reader.digest(),
                before.digest(),
                "the table changed despite the error"
            );
            assert_eq!(
                self.full_reader.next(),
                before.next(),
                "the position advanced despite the error"
            );
            return false;
        };
        let applied = applied.expect("the position is new");
        let judged = self.model.apply(position.get(), entry);
        let found = applied.outcome.as_ref().map(|_| ()).map_err(reason_of);
        assert_eq!(found, judged, "the model disagrees: {entry:?}");
        assert_eq!(
            Model::from_table(&self.full_reader),
            self.model,
            "after {entry:?}"
        );
        assert!(self.model.covers_key_space(), "I5 after {entry:?}");
        match applied.outcome {
            Ok(changes) => {
                check_changes(&before, changes, &self.full_reader);
                if !entry.changes().is_empty() {
                    self.accepted.push(entry.clone());
                }
            }
            Err(why) => {
                assert_eq!(
                    applied.fact, None,
                    "a rejected entry changed the metadata: {why}"
                );
                check_unchanged(&before, &self.full_reader, "a rejected entry");
            }
        }
        let mut twice = self.full_reader.clone();
        assert_eq!(twice.apply(position, entry), Ok(None));
        assert_eq!(twice.digest(), self.full_reader.digest(), "read twice");
        if twice.apply(position.next(), entry).is_ok() {
            check_unchanged(
                &self.full_reader,
                &twice,
                "an entry that was already applied",
            );
        }
        true
    }

    /// Checks that the table's indexes agree with its rows.
    fn check_indexes(&self) {
        let table = &self.full_reader;
        assert_eq!(table.check_whole(), Ok(()), "I5");
        assert_eq!(table.row_count(), table.rows().count());
        let count = |is: &dyn Fn(&Row) -> bool| table.rows().filter(|(_, row)| is(row)).count();
        let in_flight = count(&|row| row.record.state().is_in_flight());
        assert_eq!(table.in_flight().count(), in_flight);
        let deleted = count(&|row| row.record.state() == State::Deleted);
        assert_eq!(table.deleted().count(), deleted);
        for broker in BROKERS.map(broker) {
            let destined = count(&|row| row.record.destination() == Some(&broker));
            assert_eq!(table.destined_to(&broker).count(), destined);
        }
        let held = table.holders().map(|holder| table.held_by(holder).count());
        assert_eq!(
            held.sum::<usize>(),
            count(&|row| row.record.holder().is_some())
        );
    }

    /// Checks that an accepted change is never accepted again, however late it is repeated.
    fn check_repeats(&self) {
        let mut table = self.full_reader.clone();
        for entry in &self.accepted {
            let position = table.next();
            if table.apply(position, entry).is_ok() {
                check_unchanged(&self.full_reader, &table, "a late repeat");
            }
        }
    }
}

fn check_unchanged(before: &Table, after: &Table, what: &str) {
    assert_eq!(before.difference(after), [], "{what} changes a row");
    let before = before.facts();
    let after = after.facts();
    assert_eq!(before.namespaces, after.namespaces, "{what}");
    assert_eq!(before.floor, after.floor, "{what}");
    assert_eq!(before.rules_version, after.rules_version, "{what}");
}

/// Checks that `changes` are exactly the difference between the two tables.
fn check_changes(before: &Table, mut changes: Vec<RowChange>, after: &Table) {
    changes.sort_by(|one, other| one.bundle.cmp(&other.bundle));
    let mut difference = before.difference(after);
    difference.sort_by(|one, other| one.bundle.cmp(&other.bundle));
    assert_eq!(changes, difference);
}
