//! Reads a snapshot block by block, and checks everything before using it.

use super::attempts::{self, Item, Key};
use super::error::Error;
use super::extension;
use super::fast_path;
use super::format::{FORMAT_VERSION, MAGIC, StoredBlockV1, StoredPart, StoredRow, chain_checksum};
use crate::ids::{BundleId, Epoch, KeyRange, Namespace, Position, SessionToken};
use crate::log::SnapshotSource;
use crate::log::codec::{self, Dictionary};
use crate::state::{Attempts, Facts, Offer, Row};
use std::collections::BTreeMap;
use std::vec;

/// A snapshot whose metadata has been read and whose rows are still to be read.
#[derive(Debug)]
pub struct Snapshot {
    /// The first log position that the snapshot does not cover.
    pub horizon: Position,
    /// The table's metadata.
    pub facts: Facts,
    /// An iterator that reads the snapshot's rows in order.
    pub rows: Rows,
}

impl Snapshot {
    /// Opens a snapshot, and reads its header and metadata.
    ///
    /// # Errors
    ///
    /// [`Error`] if the blocks are not what [`Writer`](super::Writer) writes for this horizon.
    pub fn open(source: Box<dyn SnapshotSource>) -> Result<Self, Error> {
        let horizon = source.horizon();
        let mut blocks = BlockReader::open(source)?;
        let StoredPart::Numbers(numbers) = blocks.read()? else {
            return Err(blocks.not_in_order());
        };
        let mut facts = Facts {
            epoch: Epoch::new(numbers.epoch),
            floor: Position::new(numbers.floor),
            rules_version: numbers.rules_version,
            ..Facts::default()
        };
        let rows = loop {
            match blocks.read()? {
                StoredPart::Namespaces(list) if facts.sessions.is_empty() => {
                    blocks.extend(&mut facts.namespaces, list, |names, (number, phase)| {
                        Ok((names.namespace(number)?, phase.into()))
                    })?;
                }
                StoredPart::Sessions(list) => {
                    blocks.extend(&mut facts.sessions, list, |names, (number, session)| {
                        Ok((names.broker(number)?, SessionToken::new(session)))
                    })?;
                }
                part => break Rows::new(blocks, part)?,
            }
        };
        Ok(Self {
            horizon,
            facts,
            rows,
        })
    }
}

/// The rows of a snapshot, in order. The snapshot is complete only if the last item is not an
/// error.
#[derive(Debug)]
pub struct Rows {
    blocks: BlockReader,
    buffered: vec::IntoIter<StoredRow>,
    last: Option<(Namespace, KeyRange)>,
    offers: BTreeMap<BundleId, Offer>,
    count: u64,
    ended: bool,
}

impl Rows {
    fn new(blocks: BlockReader, first: StoredPart) -> Result<Self, Error> {
        let mut rows = Self {
            blocks,
            buffered: Vec::new().into_iter(),
            last: None,
            offers: BTreeMap::new(),
            count: 0,
            ended: false,
        };
        rows.load_part(first)?;
        Ok(rows)
    }

    /// Returns the snapshot's offers. They follow the rows, so read all rows first.
    #[must_use]
    pub fn into_offers(self) -> BTreeMap<BundleId, Offer> {
        self.offers
    }

    /// The failed attempts, if the snapshot has any. Read all rows first.
    pub(crate) fn take_attempts(&mut self) -> Option<Attempts> {
        let items = std::mem::take(&mut self.blocks.attempts);
        (!items.is_empty()).then(|| attempts::from_items(items))
    }

    #[inline]
    fn read(&mut self) -> Result<Option<(BundleId, Row)>, Error> {
        loop {
            if let Some(stored) = self.buffered.next() {
                return self.load(stored).map(Some);
            }
            if self.ended {
                return Ok(None);
            }
            let part = self.blocks.read()?;
            self.load_part(part)?;
        }
    }

    fn load_part(&mut self, part: StoredPart) -> Result<(), Error> {
        match part {
            StoredPart::Rows(rows) if !rows.is_empty() && self.offers.is_empty() => {
                self.buffered = rows.into_iter();
                Ok(())
            }
            StoredPart::Offers(list) => {
                self.blocks
                    .extend(&mut self.offers, list, |names, offer| offer.load(names))
            }
            StoredPart::End { rows } => {
                self.ended = true;
                if rows != self.count {
                    return Err(Error::WrongCount {
                        expected: rows,
                        found: self.count,
                    });
                }
                self.blocks.expect_end()
            }
            _ => Err(self.blocks.not_in_order()),
        }
    }

    #[inline]
    fn load(&mut self, stored: StoredRow) -> Result<(BundleId, Row), Error> {
        let loaded = stored.load(&self.blocks.dictionary);
        let (bundle, row) = loaded.map_err(|source| self.blocks.codec_error(source))?;
        match &mut self.last {
            Some((namespace, range))
                if (&*namespace, *range) >= (bundle.namespace(), bundle.range()) =>
            {
                return Err(self.blocks.not_in_order());
            }
            // Replacing the name would cost two atomic operations for each row.
            Some((namespace, range)) if namespace == bundle.namespace() => *range = bundle.range(),
            last => *last = Some((bundle.namespace().clone(), bundle.range())),
        }
        self.count += 1;
        Ok((bundle, row))
    }
}

impl Iterator for Rows {
    type Item = Result<(BundleId, Row), Error>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let row = self.read();
        if row.is_err() {
            self.ended = true;
            self.buffered = Vec::new().into_iter();
        }
        row.transpose()
    }
}

/// Reads a snapshot's blocks in order, and tracks their checksum chain and dictionary of names.
#[derive(Debug)]
struct BlockReader {
    source: Box<dyn SnapshotSource>,
    dictionary: Dictionary,
    /// The retry state that was decoded from the blocks read so far.
    attempts: BTreeMap<Key, Item>,
    chain: u32,
    /// The number of the next block.
    next: u64,
}

impl BlockReader {
    /// Creates a reader, which reads and validates the snapshot's header block.
    fn open(source: Box<dyn SnapshotSource>) -> Result<Self, Error> {
        let mut blocks = Self {
            source,
            dictionary: Dictionary::default(),
            attempts: BTreeMap::new(),
            chain: 0,
            next: 0,
        };
        let header = blocks.next_raw_block()?;
        let rest = header.strip_prefix(&MAGIC).ok_or(Error::NotASnapshot)?;
        let (version, rest) = rest.split_first_chunk().ok_or(Error::NotASnapshot)?;
        let version = u32::from_le_bytes(*version);
        if version > FORMAT_VERSION {
            return Err(Error::NewerFormat {
                version,
                known: FORMAT_VERSION,
            });
        }
        if version == 0 {
            return Err(Error::NotASnapshot);
        }
        let (horizon, found) = rest.split_first_chunk().ok_or(Error::NotASnapshot)?;
        let found = u32::from_le_bytes(found.try_into().map_err(|_| Error::NotASnapshot)?);
        let covered = header.split_last_chunk::<4>().ok_or(Error::NotASnapshot)?.0;
        blocks.verify_chain(covered, found)?;
        let found = Position::new(u64::from_le_bytes(*horizon));
        let expected = blocks.source.horizon();
        if found != expected {
            return Err(Error::WrongHorizon { expected, found });
        }
        Ok(blocks)
    }

    /// Reads the next block. It is an error if there is none.
    fn read(&mut self) -> Result<StoredPart, Error> {
        let block = self.next_raw_block()?;
        let malformed = self.codec_error(codec::Error::Malformed);
        let (found, body) = block.split_first_chunk().ok_or(malformed)?;
        let previous_chain = self.chain;
        self.verify_chain(body, u32::from_le_bytes(*found))?;
        if let Some(rows) = fast_path::read(body) {
            return Ok(rows);
        }
        let stored: StoredBlockV1 =
            codec::from_bytes(body).map_err(|source| self.codec_error(source))?;
        let defined = self.dictionary.define_names(&stored.introduced);
        defined.map_err(|source| self.codec_error(source))?;
        self.read_extension(&stored, previous_chain)?;
        Ok(stored.part)
    }

    fn read_extension(&mut self, block: &StoredBlockV1, previous_chain: u32) -> Result<(), Error> {
        let items = extension::load(&block.introduced, previous_chain);
        let items = items.map_err(|source| self.codec_error(source))?;
        if items.is_empty() {
            return Ok(());
        }
        let mut attempts = std::mem::take(&mut self.attempts);
        self.extend(&mut attempts, items, |names, stored| {
            let item = stored.load(names)?;
            Ok((item.key(), item))
        })?;
        self.attempts = attempts;
        Ok(())
    }

    /// Decodes the items of a block with `load`, and adds them to `map`, which holds the items of
    /// earlier blocks. Fails if the list is empty, or if the keys do not strictly increase.
    fn extend<S, K: Ord, V>(
        &self,
        map: &mut BTreeMap<K, V>,
        list: Vec<S>,
        load: impl Fn(&Dictionary, S) -> Result<(K, V), codec::Error>,
    ) -> Result<(), Error> {
        if list.is_empty() {
            return Err(self.not_in_order());
        }
        for stored in list {
            let loaded = load(&self.dictionary, stored);
            let (key, value) = loaded.map_err(|source| self.codec_error(source))?;
            if map.last_key_value().is_some_and(|(last, _)| *last >= key) {
                return Err(self.not_in_order());
            }
            map.insert(key, value);
        }
        Ok(())
    }

    /// Checks that no block follows the snapshot's end marker.
    fn expect_end(&mut self) -> Result<(), Error> {
        match self.source.next_block()? {
            None => Ok(()),
            Some(_) => Err(Error::Trailing {
                block: self.last_index(),
            }),
        }
    }

    fn next_raw_block(&mut self) -> Result<Vec<u8>, Error> {
        let block = self.source.next_block()?;
        let block = block.ok_or(Error::Unfinished { blocks: self.next })?;
        self.next += 1;
        Ok(block)
    }

    fn verify_chain(&mut self, covered: &[u8], found: u32) -> Result<(), Error> {
        let expected = chain_checksum(self.chain, covered);
        if found != expected {
            return Err(Error::BadChain {
                block: self.last_index(),
                expected,
                found,
            });
        }
        self.chain = found;
        Ok(())
    }

    /// The number of the last block that was read.
    fn last_index(&self) -> u64 {
        self.next.saturating_sub(1)
    }

    fn codec_error(&self, source: codec::Error) -> Error {
        Error::Codec {
            block: self.last_index(),
            source,
        }
    }

    fn not_in_order(&self) -> Error {
        Error::NotInOrder {
            block: self.last_index(),
        }
    }
}
