//! A log with several readers: one from its beginning, and one from each snapshot.

use super::{at, bundle, change, create, entry, owned};
use deedbook::ids::{BundleId, Position};
use deedbook::log::{SnapshotError, SnapshotSink, SnapshotSource};
use deedbook::snapshot::{Snapshot, Writer};
use deedbook::state::{Body, Entry, Record, Rejection, Row};
use deedbook::table::Table;
use std::sync::mpsc;

pub(crate) const MIDDLE: u32 = 0x8000_0000;

/// The lower half of the namespace `t/n`.
pub(crate) fn lower() -> BundleId {
    bundle(0, MIDDLE)
}

/// A change of the lower half.
pub(crate) fn changes(expected: u64, next: Option<Record>) -> Body {
    Body::Changes(vec![change(&lower(), expected, next)])
}

/// The table of a new reader: this one, written as a snapshot in many small blocks and read back.
pub(crate) fn compacted(table: &Table) -> Table {
    let (sender, written) = mpsc::channel();
    let sink = Box::new(ChannelSink(sender));
    let mut writer = Writer::begin(sink, table.next(), table.facts(), 100).unwrap();
    for (bundle, row) in table.rows() {
        writer.write_row(bundle, row).unwrap();
    }
    writer.write_offers(table.offers()).unwrap();
    writer.seal().unwrap().commit().unwrap();
    load(table, written.iter().collect())
}

/// Like [`compacted`], with all that a compactor stores: also signals and failed attempts.
pub(crate) fn saved(table: &Table) -> Table {
    let (sender, written) = mpsc::channel();
    table
        .save(Box::new(ChannelSink(sender)), table.next())
        .unwrap();
    load(table, written.iter().collect())
}

fn load(table: &Table, blocks: Vec<Vec<u8>>) -> Table {
    let source = Box::new(VecSource {
        horizon: table.next(),
        blocks: blocks.into_iter(),
    });
    Table::load(Snapshot::open(source).unwrap()).unwrap()
}

/// Collects the blocks of a snapshot.
#[derive(Debug)]
struct ChannelSink(mpsc::Sender<Vec<u8>>);

impl SnapshotSink for ChannelSink {
    fn write_block(&mut self, block: &[u8]) -> Result<(), SnapshotError> {
        self.0.send(block.to_vec()).unwrap();
        Ok(())
    }

    fn commit(self: Box<Self>) -> Result<(), SnapshotError> {
        Ok(())
    }
}

/// Returns the collected blocks.
#[derive(Debug)]
struct VecSource {
    horizon: Position,
    blocks: std::vec::IntoIter<Vec<u8>>,
}

impl SnapshotSource for VecSource {
    fn horizon(&self) -> Position {
        self.horizon
    }

    fn next_block(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        Ok(self.blocks.next())
    }
}

#[derive(Default)]
pub(crate) struct TestLog {
    pub(crate) table: Table,
    snapshot_readers: Vec<Table>,
}

impl TestLog {
    /// The namespace `t/n` in two halves, of which broker `a` in session 5 owns the lower one since
    /// position 3.
    pub(crate) fn with_owner() -> Self {
        let mut book = Self::default();
        book.write("a5", None, create("t/n", &[MIDDLE], 0)); // 1
        book.set_record("a5", super::assigning("a")); // 2
        book.set_record("a5", owned("a5")); // 3
        book
    }

    /// Compacts, and adds a reader that starts from the snapshot.
    pub(crate) fn compact(&mut self) {
        self.snapshot_readers.push(compacted(&self.table));
    }

    /// Writes an entry. All readers must agree about it.
    pub(crate) fn try_write(&mut self, entry: &Entry) -> Result<(), Rejection> {
        let position = self.table.next();
        let applied = self.table.apply(position, entry).unwrap().unwrap();
        for newcomer in &mut self.snapshot_readers {
            let too = newcomer.apply(position, entry).unwrap().unwrap();
            assert_eq!(too, applied, "a reader from a snapshot disagrees");
            assert_eq!(newcomer.digest(), self.table.digest());
        }
        applied.outcome.map(|_| ())
    }

    /// Writes an entry that must be accepted.
    pub(crate) fn write(&mut self, author: &str, epoch: Option<u64>, body: Body) {
        self.try_write(&entry(author, epoch, body)).unwrap();
    }

    /// Changes the lower half, which must be accepted.
    pub(crate) fn set_record(&mut self, author: &str, next: Record) {
        let version = self.version();
        self.write(author, None, changes(version, Some(next)));
    }

    pub(crate) fn row(&self) -> &Row {
        self.table.get(&lower()).unwrap()
    }

    pub(crate) fn version(&self) -> u64 {
        self.row().version.get()
    }

    /// Writes an entry that must be rejected, and returns the reason.
    pub(crate) fn expect_rejection(
        &mut self,
        author: &str,
        epoch: Option<u64>,
        body: Body,
    ) -> Rejection {
        let before = self.table.clone();
        let rejection = self.try_write(&entry(author, epoch, body)).unwrap_err();
        assert_eq!(
            before.difference(&self.table),
            [],
            "a rejected entry changes no row"
        );
        rejection
    }

    /// Writes filler entries until `position` is next.
    pub(crate) fn skip_to(&mut self, position: u64) {
        while self.table.next() < at(position) {
            self.write("a5", Some(1), Body::LeaderStarted);
        }
    }
}
