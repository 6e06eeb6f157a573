//! Every number that the files of a log store: magics, versions, sizes and offsets.
//!
//! [Storage format](crate::guide::format) shows them as tables. Stored; keep stable: a change needs
//! a new version, and a reader for this one.

use crate::log::ENTRY_BYTES_MAX;

/// The version of the layout of segments and snapshots.
pub(super) const FORMAT_VERSION: u32 = 1;

/// The ID of the payload encoding, as stored in each file header.
pub(super) const CODEC: u32 = 1;

/// The first bytes of a segment.
pub(super) const SEGMENT_MAGIC: [u8; 8] = *b"deedlog\n";

/// The first bytes of a snapshot.
pub(super) const SNAPSHOT_MAGIC: [u8; 8] = *b"deedsnp\n";

/// The byte offsets of the fields in a file's header.
pub(super) mod header {
    pub(in super::super) const MAGIC: usize = 0;
    pub(in super::super) const VERSION: usize = MAGIC + size_of::<[u8; 8]>();
    pub(in super::super) const CODEC: usize = VERSION + size_of::<u32>();
    pub(in super::super) const LOG: usize = CODEC + size_of::<u32>();
    pub(in super::super) const START: usize = LOG + size_of::<u128>();
    pub(in super::super) const ORIGIN: usize = START + size_of::<u64>();
    pub(in super::super) const ZEROES: usize = ORIGIN + size_of::<u64>();
    pub(in super::super) const CRC: usize = ZEROES + ZEROES_BYTES;
    pub(in super::super) const BYTES: usize = CRC + size_of::<u32>();
    const ZEROES_BYTES: usize = 12;
}

/// The byte offsets of the fields in a frame, which is a header followed by records.
pub(super) mod frame {
    pub(in super::super) const LENGTH: usize = 0;
    pub(in super::super) const CRC: usize = LENGTH + size_of::<u32>();
    pub(in super::super) const INDEX: usize = CRC + size_of::<u32>();
    pub(in super::super) const PAYLOAD: usize = INDEX + size_of::<u32>();

    /// A flag in the length field: everything before this frame was synced when it was written.
    pub(in super::super) const SYNCED_BEFORE: u32 = 1 << 31;
}

/// The byte offsets of the fields in a snapshot's block, and in the footer that follows the last
/// block.
pub(super) mod block {
    pub(in super::super) const LENGTH: usize = 0;
    pub(in super::super) const CRC: usize = LENGTH + size_of::<u32>();
    pub(in super::super) const PAYLOAD: usize = CRC + size_of::<u32>();

    /// The value of a block's length field that marks it as the footer.
    pub(in super::super) const FOOTER: u32 = u32::MAX;
    pub(in super::super) const FOOTER_COUNT: usize = CRC + size_of::<u32>();
    pub(in super::super) const FOOTER_TOTAL: usize = FOOTER_COUNT + size_of::<u64>();
    pub(in super::super) const FOOTER_BYTES: usize = FOOTER_TOTAL + size_of::<u64>();
}

/// The highest first position or horizon of a file. No log comes near it, and adding the size of a
/// file to it cannot overflow.
pub(super) const START_MAX: u64 = 1 << 63;

/// The maximum size of a record's length prefix, in bytes.
pub(super) const RECORD_LENGTH_BYTES_MAX: usize = 3;

/// The maximum total size of the records in a frame, in bytes. A group commit takes no more appends
/// once it has reached half of that.
pub(super) const FRAME_PAYLOAD_BYTES_MAX: usize = 2 * (ENTRY_BYTES_MAX + RECORD_LENGTH_BYTES_MAX);

/// The largest frame, in bytes.
pub(super) const FRAME_BYTES_MAX: usize = frame::PAYLOAD + FRAME_PAYLOAD_BYTES_MAX;

/// The maximum size of a snapshot block, in bytes.
pub const SNAPSHOT_BLOCK_BYTES_MAX: usize = 16 << 20;

/// The minimum segment size, in bytes.
pub const SEGMENT_BYTES_MIN: u64 = 128;

const _: () = assert!(header::BYTES == 64);
const _: () = assert!(frame::PAYLOAD == 12);
const _: () = assert!(block::FOOTER_BYTES == 24);
const _: () = assert!(FRAME_PAYLOAD_BYTES_MAX < frame::SYNCED_BEFORE as usize);

/// What is wrong with stored bytes. Checks run in this order: length, magic, version, checksum,
/// meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FormatError {
    /// The bytes are corrupt, with a description.
    Damage(&'static str),
    /// The file was written by a newer library.
    Newer {
        /// The format version in the file's header.
        version: u32,
    },
}

/// Returns the `N` bytes at `offset`, or `None` if `bytes` is too short.
pub(super) fn array_at<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// Reads the little-endian `u32` at `offset`, or zero if the bytes end before it. Callers have
/// checked the length.
pub(super) fn u32_at(bytes: &[u8], offset: usize) -> u32 {
    array_at(bytes, offset).map_or(0, u32::from_le_bytes)
}

/// Reads the little-endian `u64` at `offset`, or zero if the bytes end before it. Callers have
/// checked the length.
pub(super) fn u64_at(bytes: &[u8], offset: usize) -> u64 {
    array_at(bytes, offset).map_or(0, u64::from_le_bytes)
}

/// Writes `value` at `offset`. `bytes` must be long enough.
pub(super) fn put(bytes: &mut [u8], offset: usize, value: &[u8]) {
    if let Some(target) = bytes.get_mut(offset..offset + value.len()) {
        target.copy_from_slice(value);
    }
}
