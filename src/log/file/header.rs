//! The header at the start of segments and snapshots.

use super::format::{self, FormatError, array_at, header, put, u32_at, u64_at};
use crate::ids::LogId;

/// The kind of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A segment file, which holds the log's records.
    Segment,
    /// A snapshot file, which holds the table as of one position.
    Snapshot,
}

impl Kind {
    const fn magic(self) -> [u8; 8] {
        match self {
            Self::Segment => format::SEGMENT_MAGIC,
            Self::Snapshot => format::SNAPSHOT_MAGIC,
        }
    }
}

/// The decoded header of a segment or snapshot file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) kind: Kind,
    /// The ID of the log that the file belongs to.
    pub(super) log: LogId,
    /// The first position of a segment, or the horizon of a snapshot. The name of the file repeats
    /// it.
    pub(super) start: u64,
    /// In a segment, the first position of the segment before it, or zero if there was none. In a
    /// snapshot, the epoch of the leader that wrote it.
    pub(super) origin: u64,
}

impl Header {
    pub(super) fn encode(&self) -> [u8; header::BYTES] {
        let mut bytes = [0; header::BYTES];
        put(&mut bytes, header::MAGIC, &self.kind.magic());
        put(
            &mut bytes,
            header::VERSION,
            &format::FORMAT_VERSION.to_le_bytes(),
        );
        put(&mut bytes, header::CODEC, &format::CODEC.to_le_bytes());
        put(&mut bytes, header::LOG, &self.log.get().to_le_bytes());
        put(&mut bytes, header::START, &self.start.to_le_bytes());
        put(&mut bytes, header::ORIGIN, &self.origin.to_le_bytes());
        let crc = checksum(&bytes);
        put(&mut bytes, header::CRC, &crc.to_le_bytes());
        bytes
    }

    /// Decodes a header, and checks it against the file's kind and the position in its name.
    pub(super) fn decode(bytes: &[u8], kind: Kind, start: u64) -> Result<Self, FormatError> {
        let Some(bytes) = bytes.first_chunk::<{ header::BYTES }>() else {
            return Err(FormatError::Damage("the file ends within its header"));
        };
        if !bytes.starts_with(&kind.magic()) {
            return Err(FormatError::Damage("wrong magic number"));
        }
        let version = u32_at(bytes, header::VERSION);
        if version > format::FORMAT_VERSION {
            return Err(FormatError::Newer { version });
        }
        if u32_at(bytes, header::CRC) != checksum(bytes) {
            return Err(FormatError::Damage("header checksum mismatch"));
        }
        let is_zero = |bytes: &[u8]| bytes.iter().all(|&byte| byte == 0);
        let zeroes = bytes.get(header::ZEROES..header::CRC).is_some_and(is_zero);
        let found = Self {
            kind,
            log: LogId::new(array_at(bytes, header::LOG).map_or(0, u128::from_le_bytes)),
            start: u64_at(bytes, header::START),
            origin: u64_at(bytes, header::ORIGIN),
        };
        if version == 0 || u32_at(bytes, header::CODEC) != format::CODEC || !zeroes {
            return Err(FormatError::Damage(
                "invalid version, codec or padding in the header",
            ));
        }
        if !(1..=format::START_MAX).contains(&found.start) {
            return Err(FormatError::Damage(
                "the position in the header is out of range",
            ));
        }
        if found.start != start {
            return Err(FormatError::Damage(
                "the position in the header differs from the file name",
            ));
        }
        Ok(found)
    }
}

fn checksum(bytes: &[u8; header::BYTES]) -> u32 {
    crc32fast::hash(bytes.get(..header::CRC).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: Header = Header {
        kind: Kind::Segment,
        log: LogId::new(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10),
        start: 42,
        origin: 17,
    };

    #[test]
    fn header_round_trips() {
        let bytes = HEADER.encode();
        assert_eq!(Header::decode(&bytes, Kind::Segment, 42), Ok(HEADER));
    }

    #[test]
    fn header_detects_every_bit_flip() {
        let bytes = HEADER.encode();
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(
                Header::decode(&flipped, Kind::Segment, 42).is_err(),
                "bit {bit}"
            );
        }
    }

    #[test]
    fn newer_version_is_not_reported_as_damage() {
        let mut bytes = HEADER.encode();
        put(&mut bytes, header::VERSION, &2_u32.to_le_bytes());
        let found = Header::decode(&bytes, Kind::Segment, 42);
        assert_eq!(found, Err(FormatError::Newer { version: 2 }));
    }

    /// A header whose start position is zero or above `START_MAX` is rejected. Above that limit,
    /// positions could overflow while the file is read.
    #[test]
    fn out_of_range_start_is_damage() {
        let decode = |start| {
            let bytes = Header { start, ..HEADER }.encode();
            Header::decode(&bytes, Kind::Segment, start)
        };
        for start in [1, format::START_MAX] {
            assert_eq!(decode(start), Ok(Header { start, ..HEADER }));
        }
        for start in [0, format::START_MAX + 1, u64::MAX] {
            assert!(decode(start).is_err(), "{start}");
        }
    }

    #[test]
    fn wrong_kind_wrong_start_or_truncation_is_damage() {
        let bytes = HEADER.encode();
        assert!(Header::decode(&bytes, Kind::Snapshot, 42).is_err());
        assert!(Header::decode(&bytes, Kind::Segment, 43).is_err());
        assert!(Header::decode(&bytes[..63], Kind::Segment, 42).is_err());
    }
}
