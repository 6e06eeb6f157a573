//! The stored form of a snapshot. It has its own constants and types, so that the API can change
//! without changing a byte on disk.
//!
//! Every tag is permanent. New variants go to the end, and a changed layout needs a new version.

use crate::ids::{BundleId, Fence, KeyRange, Position};
use crate::log::codec::{self, Dictionary};
use crate::log::{ENTRY_BYTES_MAX, StoredName, StoredState};
use crate::state::{OFFERS_SINCE, Offer, Phase, Record, Row};
use serde::{Deserialize, Serialize};

/// The newest snapshot format version. The library reads this and older versions, and writes the
/// oldest one that can hold the table.
pub const FORMAT_VERSION: u32 = 2;

/// Returns the snapshot format version to write for a log with this protocol version. Every release
/// that supports the protocol version can read that format.
pub(super) const fn version_for(rules_version: u32) -> u32 {
    if rules_version < OFFERS_SINCE { 1 } else { 2 }
}

/// The default size of a block, in bytes.
pub const BLOCK_BYTES: usize = 64 << 10;

/// The maximum configurable block size, in bytes. A row with many cuts can exceed it, but no block
/// is larger than [`ENTRY_BYTES_MAX`].
pub const BLOCK_BYTES_MAX: usize = ENTRY_BYTES_MAX / 2;

/// The magic bytes at the start of a snapshot's first block. Stored; keep stable.
pub(super) const MAGIC: [u8; 8] = *b"deedsnap";

/// The maximum size of a stored number, in bytes: a tag and eight bytes.
pub(super) const NUMBER_BYTES_MAX: usize = 9;

/// Computes the checksum that chains a snapshot block to its predecessor: the CRC-32 of the
/// previous block's checksum, followed by `rest`, which is the block without its own checksum.
pub(super) fn chain_checksum(previous: u32, rest: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&previous.to_le_bytes());
    hasher.update(rest);
    hasher.finalize()
}

/// A block after the first one, with the names that it introduces. Stored; keep stable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredBlockV1 {
    pub(super) introduced: Vec<StoredName>,
    pub(super) part: StoredPart,
}

/// The content of a block. Stored; keep stable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum StoredPart {
    Numbers(StoredNumbers),
    Namespaces(Vec<(u32, StoredPhase)>),
    Sessions(Vec<(u32, u64)>),
    Rows(Vec<StoredRow>),
    End { rows: u64 },
    Offers(Vec<StoredOffer>),
}

/// The serialised form of an offer and its bundle. Stored since version 2; keep stable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredOffer {
    namespace: u32,
    lower: u32,
    upper: u32,
    kind: StoredOfferKind,
}

/// The serialised form of what an offer proposes: a transfer or a merge. Stored since version 2;
/// keep stable.
#[derive(Debug, Serialize, Deserialize)]
enum StoredOfferKind {
    Transfer { destination: u32 },
    Merge { upper: u32 },
}

/// The scalar fields of `Facts`. Stored; keep stable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredNumbers {
    pub(super) epoch: u64,
    pub(super) floor: u64,
    pub(super) rules_version: u32,
}

/// The serialised form of a namespace's phase. Stored; keep stable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum StoredPhase {
    Live,
    BeingDeleted,
}

/// The serialised form of a row. Each bundle occurs only once, so its range is stored inline
/// instead of in the dictionary. Stored; keep stable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredRow {
    pub(super) namespace: u32,
    pub(super) lower: u32,
    pub(super) upper: u32,
    pub(super) version: u64,
    pub(super) fence: u64,
    pub(super) state: StoredState,
}

impl From<Phase> for StoredPhase {
    fn from(phase: Phase) -> Self {
        match phase {
            Phase::Live => Self::Live,
            Phase::BeingDeleted => Self::BeingDeleted,
        }
    }
}

impl From<StoredPhase> for Phase {
    fn from(phase: StoredPhase) -> Self {
        match phase {
            StoredPhase::Live => Self::Live,
            StoredPhase::BeingDeleted => Self::BeingDeleted,
        }
    }
}

impl StoredRow {
    /// An upper bound for the size of a row without cuts, in bytes: ten numbers and tags.
    const BYTES_MAX: usize = 10 * NUMBER_BYTES_MAX;

    pub(super) fn store(dictionary: &mut Dictionary, bundle: &BundleId, row: &Row) -> Self {
        Self {
            namespace: dictionary.namespace_number(bundle.namespace()),
            lower: bundle.range().lower(),
            upper: bundle.range().upper(),
            version: row.version.get(),
            fence: row.fence.get(),
            state: dictionary.store_record(&row.record),
        }
    }

    #[inline]
    pub(super) fn load(self, dictionary: &Dictionary) -> Result<(BundleId, Row), codec::Error> {
        let range = KeyRange::new(self.lower, self.upper)?;
        let bundle = BundleId::new(dictionary.namespace(self.namespace)?, range);
        let row = Row {
            record: dictionary.load_record(self.state)?,
            version: Position::new(self.version),
            fence: Fence::new(self.fence),
        };
        Ok((bundle, row))
    }

    /// An upper bound for the size of a row in bytes, without the names that it introduces.
    pub(super) fn bytes_max(row: &Row) -> usize {
        let cuts = match &row.record {
            Record::Splitting { cuts, .. } => cuts.as_slice().len(),
            _ => 0,
        };
        Self::BYTES_MAX + cuts * (1 + size_of::<u32>())
    }
}

impl StoredOffer {
    pub(super) fn store(dictionary: &mut Dictionary, (bundle, offer): (&BundleId, &Offer)) -> Self {
        Self {
            namespace: dictionary.namespace_number(bundle.namespace()),
            lower: bundle.range().lower(),
            upper: bundle.range().upper(),
            kind: match offer {
                Offer::Transfer { destination } => StoredOfferKind::Transfer {
                    destination: dictionary.broker_number(destination),
                },
                Offer::Merge { right } => StoredOfferKind::Merge {
                    upper: right.range().upper(),
                },
            },
        }
    }

    pub(super) fn load(self, dictionary: &Dictionary) -> Result<(BundleId, Offer), codec::Error> {
        let namespace = dictionary.namespace(self.namespace)?;
        let offer = match self.kind {
            StoredOfferKind::Transfer { destination } => Offer::Transfer {
                destination: dictionary.broker(destination)?,
            },
            StoredOfferKind::Merge { upper } => Offer::Merge {
                right: BundleId::new(namespace.clone(), KeyRange::new(self.upper, upper)?),
            },
        };
        let range = KeyRange::new(self.lower, self.upper)?;
        Ok((BundleId::new(namespace, range), offer))
    }
}
