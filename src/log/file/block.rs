//! The encoding of a snapshot's blocks and of its footer.
//!
//! The checksum of a block covers its length, the horizon of the snapshot, the index of the block
//! and its content. So a block that was moved, or belongs to another snapshot, does not match. The
//! footer counts the blocks and their bytes. A snapshot without a footer is incomplete.

use super::format::{SNAPSHOT_BLOCK_BYTES_MAX, block, put, u32_at, u64_at};
use crate::ids::Position;

/// A position in a snapshot: the number of blocks and of content bytes before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BlockCursor {
    pub(super) horizon: Position,
    pub(super) count: u64,
    pub(super) total: u64,
}

/// What comes next in a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextItem {
    /// A block. Its content must match a checksum.
    Block {
        /// The length of the content, in bytes.
        bytes: usize,
        /// The checksum that the content must have.
        crc: u32,
    },
    /// The footer's marker. The rest of the footer is not checked yet.
    Footer,
    /// The next bytes are neither a block nor a footer. The text gives the reason.
    Invalid(&'static str),
}

impl BlockCursor {
    pub(super) fn first(horizon: Position) -> Self {
        Self {
            horizon,
            count: 0,
            total: 0,
        }
    }

    /// The cursor after a block with this many content bytes.
    pub(super) fn after(self, bytes: usize) -> Self {
        Self {
            count: self.count + 1,
            total: self.total + bytes as u64,
            ..self
        }
    }

    fn checksum(self, length_field: u32, content: &[u8]) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&length_field.to_le_bytes());
        hasher.update(&self.horizon.get().to_le_bytes());
        hasher.update(&self.count.to_le_bytes());
        hasher.update(content);
        hasher.finalize()
    }

    /// The header that precedes a block's content.
    pub(super) fn block_header(self, content: &[u8]) -> [u8; block::PAYLOAD] {
        assert!(
            content.len() <= SNAPSHOT_BLOCK_BYTES_MAX,
            "the writer checks the size of a block"
        );
        let mut bytes = [0; block::PAYLOAD];
        let length_field = content.len() as u32;
        put(&mut bytes, block::LENGTH, &length_field.to_le_bytes());
        let crc = self.checksum(length_field, content);
        put(&mut bytes, block::CRC, &crc.to_le_bytes());
        bytes
    }

    /// The footer that follows the last block.
    pub(super) fn footer(self) -> [u8; block::FOOTER_BYTES] {
        let mut bytes = [0; block::FOOTER_BYTES];
        put(&mut bytes, block::LENGTH, &block::FOOTER.to_le_bytes());
        let crc = self.checksum(block::FOOTER, &self.total.to_le_bytes());
        put(&mut bytes, block::CRC, &crc.to_le_bytes());
        put(&mut bytes, block::FOOTER_COUNT, &self.count.to_le_bytes());
        put(&mut bytes, block::FOOTER_TOTAL, &self.total.to_le_bytes());
        bytes
    }

    /// Reads the header of a block.
    pub(super) fn next(self, bytes: &[u8]) -> NextItem {
        if bytes.len() < block::PAYLOAD {
            return NextItem::Invalid("missing footer");
        }
        let length_field = u32_at(bytes, block::LENGTH);
        let length = usize::try_from(length_field).unwrap_or(usize::MAX);
        let crc = u32_at(bytes, block::CRC);
        if length_field == block::FOOTER {
            NextItem::Footer
        } else if length > SNAPSHOT_BLOCK_BYTES_MAX {
            NextItem::Invalid("invalid block length")
        } else {
            NextItem::Block { bytes: length, crc }
        }
    }

    /// Whether `content` matches the checksum of the block at this cursor.
    pub(super) fn verify_block(self, content: &[u8], crc: u32) -> bool {
        u32::try_from(content.len())
            .is_ok_and(|length_field| self.checksum(length_field, content) == crc)
    }

    /// Checks that `bytes`, which run from the footer to the end of the snapshot file, are exactly
    /// one footer whose checksum and counts match the blocks before this cursor.
    pub(super) fn check_footer(self, bytes: &[u8]) -> Result<(), &'static str> {
        if bytes.len() < block::FOOTER_BYTES {
            return Err("truncated footer");
        }
        if bytes.len() > block::FOOTER_BYTES {
            return Err("data after the footer");
        }
        if u32_at(bytes, block::CRC) != self.checksum(block::FOOTER, &self.total.to_le_bytes()) {
            return Err("footer checksum mismatch");
        }
        let counted = u64_at(bytes, block::FOOTER_COUNT) == self.count;
        if !counted || u64_at(bytes, block::FOOTER_TOTAL) != self.total {
            return Err("the footer's counts do not match the blocks");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_checksum_covers_horizon_and_index() {
        let cursor = BlockCursor::first(Position::new(9)).after(3);
        let header = cursor.block_header(b"abc");
        let NextItem::Block { bytes: 3, crc } = cursor.next(&header) else {
            panic!("a block was written");
        };
        assert!(cursor.verify_block(b"abc", crc));
        assert!(!cursor.verify_block(b"abd", crc));
        assert!(!cursor.after(3).verify_block(b"abc", crc));
        let horizon = Position::new(10);
        assert!(!BlockCursor { horizon, ..cursor }.verify_block(b"abc", crc));
    }

    #[test]
    fn footer_detects_every_bit_flip() {
        let cursor = BlockCursor::first(Position::new(9)).after(100).after(7);
        let footer = cursor.footer();
        assert_eq!(cursor.next(&footer), NextItem::Footer);
        assert_eq!(cursor.check_footer(&footer), Ok(()));
        for bit in 0..footer.len() * 8 {
            let mut flipped = footer;
            flipped[bit / 8] ^= 1 << (bit % 8);
            let found =
                cursor.next(&flipped) != NextItem::Footer || cursor.check_footer(&flipped).is_err();
            assert!(found, "bit {bit}");
        }
        assert!(cursor.check_footer(&footer[..23]).is_err());
        assert!(cursor.check_footer(&[&footer[..], &[0]].concat()).is_err());
        assert!(cursor.after(0).check_footer(&footer).is_err());
    }
}
