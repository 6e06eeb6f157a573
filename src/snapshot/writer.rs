//! Writes a snapshot block by block.

use super::attempts::{self, Item, StoredItem};
use super::error::Error;
use super::extension;
use super::format::{
    BLOCK_BYTES_MAX, MAGIC, NUMBER_BYTES_MAX, StoredBlockV1, StoredNumbers, StoredOffer,
    StoredPart, StoredRow, chain_checksum, version_for,
};
use crate::ids::{BundleId, Position};
use crate::log::codec::{self, Dictionary};
use crate::log::{SnapshotError, SnapshotSink};
use crate::state::{Attempts, Facts, Offer, Row};

/// A snapshot that is being written. Dropping the writer discards the snapshot.
///
/// Pass the rows in order, each one once, as [`Table::rows`](crate::table::Table::rows) returns
/// them. Those rows and the table's facts leave out the history of failures, so prefer
/// [`Table::save`](crate::table::Table::save) or a [`compactor`](crate::compactor) for the log of a
/// cluster.
#[derive(Debug)]
pub struct Writer {
    pub(super) blocks: BlockWriter,
    rows: Vec<StoredRow>,
    /// An upper bound for the size of the buffered rows as a block, in bytes.
    buffered_bytes: usize,
    pub(super) row_count: u64,
    block_bytes: usize,
    /// The items of the retry state that have not been added to a block yet.
    attempts: std::vec::IntoIter<Item>,
    attempts_per_row: usize,
}

/// A snapshot that is written completely but not yet visible. Dropping this value discards the
/// snapshot.
#[derive(Debug)]
pub struct Sealed {
    sink: Box<dyn SnapshotSink>,
    row_count: u64,
    byte_count: u64,
}

impl Writer {
    /// Starts a snapshot with the metadata of everything below `horizon`, which must be the horizon
    /// of the sink.
    ///
    /// A block is written once it reaches about `block_bytes`, which is capped at
    /// [`BLOCK_BYTES_MAX`].
    ///
    /// # Errors
    ///
    /// [`Error`] if a block cannot be written. The snapshot is then discarded.
    pub fn begin(
        sink: Box<dyn SnapshotSink>,
        horizon: Position,
        facts: &Facts,
        block_bytes: usize,
    ) -> Result<Self, Error> {
        let mut writer = Self {
            blocks: BlockWriter::begin(sink, horizon, version_for(facts.rules_version))?,
            attempts: Vec::new().into_iter(),
            attempts_per_row: 0,
            rows: Vec::new(),
            buffered_bytes: 0,
            row_count: 0,
            block_bytes: block_bytes.min(BLOCK_BYTES_MAX),
        };
        writer.write_facts(facts)?;
        Ok(writer)
    }

    /// Adds the next row, and writes a block once there are enough rows.
    ///
    /// # Errors
    ///
    /// [`Error`] if a block cannot be written. The snapshot is then discarded.
    pub fn write_row(&mut self, bundle: &BundleId, row: &Row) -> Result<(), Error> {
        let dictionary = &mut self.blocks.dictionary;
        let known = dictionary.introduced_count();
        self.rows.push(StoredRow::store(dictionary, bundle, row));
        self.row_count += 1;
        self.buffered_bytes += StoredRow::bytes_max(row) + dictionary.introduced_bytes_max(known);
        self.buffer_attempts(self.attempts_per_row);
        if self.buffered_bytes >= self.block_bytes {
            self.write_rows()?;
        }
        Ok(())
    }

    /// Adds the [offers](crate::table::Table::offers) of the table, in order, after the last row.
    ///
    /// # Errors
    ///
    /// [`Error`] if a block cannot be written. The snapshot is then discarded.
    pub fn write_offers<'a>(
        &mut self,
        offers: impl Iterator<Item = (&'a BundleId, &'a Offer)>,
    ) -> Result<(), Error> {
        self.write_rows()?;
        self.write_list(StoredPart::Offers, offers, StoredOffer::store)
    }

    /// Adds the table's failed attempts to the snapshot. Call it before writing the first of the
    /// `row_count` rows. The attempts are spread over the blocks of the rows, because earlier
    /// releases would reject a new kind of block.
    pub(crate) fn add_attempts(&mut self, attempts: &Attempts, row_count: usize) {
        self.attempts = attempts::to_items(attempts).into_iter();
        self.attempts_per_row = self.attempts.len().div_ceil(row_count.max(1));
    }

    /// Moves up to `count` attempts into the extension of the next block.
    fn buffer_attempts(&mut self, count: usize) {
        for item in self.attempts.by_ref().take(count) {
            let dictionary = &mut self.blocks.dictionary;
            let known = dictionary.introduced_count();
            let stored = StoredItem::store(dictionary, item);
            self.buffered_bytes += stored.bytes_max() * extension::EXPANSION;
            self.buffered_bytes += dictionary.introduced_bytes_max(known);
            self.blocks.extension.push(stored);
        }
    }

    /// Writes the buffered rows and the last block.
    ///
    /// # Errors
    ///
    /// [`Error`] if a block cannot be written. The snapshot is then discarded.
    pub fn seal(mut self) -> Result<Sealed, Error> {
        self.write_rows()?;
        // A table without rows can still have records of brokers.
        self.buffer_attempts(usize::MAX);
        self.blocks.write(StoredPart::End {
            rows: self.row_count,
        })?;
        Ok(Sealed {
            sink: self.blocks.sink,
            row_count: self.row_count,
            byte_count: self.blocks.byte_count,
        })
    }

    fn write_rows(&mut self) -> Result<(), Error> {
        self.buffered_bytes = 0;
        if self.rows.is_empty() {
            return Ok(());
        }
        self.blocks
            .write(StoredPart::Rows(std::mem::take(&mut self.rows)))
    }

    fn write_facts(&mut self, facts: &Facts) -> Result<(), Error> {
        self.blocks.write(StoredPart::Numbers(StoredNumbers {
            epoch: facts.epoch.get(),
            floor: facts.floor.get(),
            rules_version: facts.rules_version,
        }))?;
        let namespaces = facts.namespaces.iter();
        self.write_list(
            StoredPart::Namespaces,
            namespaces,
            |names, (name, phase)| (names.namespace_number(name), (*phase).into()),
        )?;
        let sessions = facts.sessions.iter();
        self.write_list(StoredPart::Sessions, sessions, |names, (name, session)| {
            (names.broker_number(name), session.get())
        })
    }

    /// Writes a list of names, each with a small value, in as many blocks as it needs.
    fn write_list<T, S>(
        &mut self,
        part: fn(Vec<S>) -> StoredPart,
        items: impl Iterator<Item = T>,
        store: impl Fn(&mut Dictionary, T) -> S,
    ) -> Result<(), Error> {
        let mut list = Vec::new();
        let mut buffered_bytes = 0;
        for item in items {
            let dictionary = &mut self.blocks.dictionary;
            let known = dictionary.introduced_count();
            let stored = store(dictionary, item);
            buffered_bytes += 2 * NUMBER_BYTES_MAX + dictionary.introduced_bytes_max(known);
            list.push(stored);
            if buffered_bytes >= self.block_bytes {
                self.blocks.write(part(std::mem::take(&mut list)))?;
                buffered_bytes = 0;
            }
        }
        if list.is_empty() {
            return Ok(());
        }
        self.blocks.write(part(list))
    }
}

impl Sealed {
    /// Returns the number of rows in the snapshot.
    #[must_use]
    pub fn row_count(&self) -> u64 {
        self.row_count
    }

    /// Returns the total size of the snapshot's blocks, in bytes.
    #[must_use]
    pub fn byte_count(&self) -> u64 {
        self.byte_count
    }

    /// Publishes this snapshot as the log's newest, atomically and durably.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if a newer one was committed in the meantime, or the epoch has ended.
    pub fn commit(self) -> Result<(), SnapshotError> {
        self.sink.commit()
    }
}

/// Writes a snapshot's blocks in order, and tracks their checksum chain and dictionary of names.
#[derive(Debug)]
pub(super) struct BlockWriter {
    sink: Box<dyn SnapshotSink>,
    pub(super) dictionary: Dictionary,
    /// The items of the retry state that the next block will carry.
    extension: Vec<StoredItem>,
    chain: u32,
    /// The number of the next block.
    next: u64,
    byte_count: u64,
}

impl BlockWriter {
    /// Creates a writer, which writes the snapshot's header block.
    fn begin(sink: Box<dyn SnapshotSink>, horizon: Position, version: u32) -> Result<Self, Error> {
        let mut blocks = Self {
            sink,
            dictionary: Dictionary::default(),
            extension: Vec::new(),
            chain: 0,
            next: 0,
            byte_count: 0,
        };
        let mut header = MAGIC.to_vec();
        header.extend(version.to_le_bytes());
        header.extend(horizon.get().to_le_bytes());
        blocks.chain = chain_checksum(blocks.chain, &header);
        header.extend(blocks.chain.to_le_bytes());
        blocks.write_raw(&header)?;
        Ok(blocks)
    }

    fn write(&mut self, part: StoredPart) -> Result<(), Error> {
        let block = self.next;
        let codec_error = |source| Error::Codec { block, source };
        let items = std::mem::take(&mut self.extension);
        extension::store(&mut self.dictionary, self.chain, items).map_err(codec_error)?;
        let stored = StoredBlockV1 {
            introduced: self.dictionary.take_introduced(),
            part,
        };
        let body = codec::to_bytes(&stored).map_err(codec_error)?;
        self.chain = chain_checksum(self.chain, &body);
        let mut block = self.chain.to_le_bytes().to_vec();
        block.extend(body);
        self.write_raw(&block)
    }

    fn write_raw(&mut self, block: &[u8]) -> Result<(), Error> {
        self.sink.write_block(block)?;
        self.next += 1;
        self.byte_count += u64::try_from(block.len()).unwrap_or(u64::MAX);
        Ok(())
    }
}
