//! Why a snapshot cannot be read or written.

use crate::ids::Position;
use crate::log::{SnapshotError, codec};

/// Why a snapshot cannot be read or written. The first block has number 0.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log cannot read or write a block.
    #[error(transparent)]
    Log(#[from] SnapshotError),
    /// The first block does not belong to a snapshot.
    #[error("the first block is not a snapshot header")]
    NotASnapshot,
    /// The snapshot was written by a newer library, in a format that this one cannot read.
    #[error(
        "the snapshot is newer (version {version}) than this library reads ({known}); upgrade before opening"
    )]
    NewerFormat {
        /// The format version of the snapshot.
        version: u32,
        /// The newest format version that this library reads.
        known: u32,
    },
    /// A block is damaged or in the wrong place.
    #[error(
        "block {block} of the snapshot breaks the checksum chain: found {found:#010x}, expected {expected:#010x}"
    )]
    BadChain {
        /// The zero-based index of the block whose checksum does not match.
        block: u64,
        /// The checksum computed from this block and the previous block's checksum.
        expected: u32,
        /// The checksum stored in the block.
        found: u32,
    },
    /// The snapshot is stored under a different horizon than it was written for.
    #[error("the snapshot was written for horizon {found}, not for {expected}")]
    WrongHorizon {
        /// The horizon under which the snapshot is stored.
        expected: Position,
        /// The horizon for which the snapshot was written.
        found: Position,
    },
    /// The content of a block cannot be decoded although its checksum matches.
    #[error("block {block} of the snapshot cannot be decoded: {source}")]
    Codec {
        /// The zero-based index of the block that cannot be decoded.
        block: u64,
        /// The decoding error.
        source: codec::Error,
    },
    /// The blocks, or the items in them, are in the wrong order.
    #[error("block {block} of the snapshot is out of order")]
    NotInOrder {
        /// The zero-based index of the block that is out of order.
        block: u64,
    },
    /// The last block is missing: the snapshot was never finished.
    #[error("the snapshot is truncated after {blocks} blocks")]
    Unfinished {
        /// The number of blocks that were found.
        blocks: u64,
    },
    /// The number of rows differs from the count in the last block.
    #[error("the snapshot has {found} rows, but declares {expected}")]
    WrongCount {
        /// The number of rows that the last block declares.
        expected: u64,
        /// The number of rows found.
        found: u64,
    },
    /// More data follows the last block.
    #[error("unexpected data after block {block}, the last of the snapshot")]
    Trailing {
        /// The zero-based index of the snapshot's last block.
        block: u64,
    },
}
