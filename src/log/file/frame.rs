//! A frame: the records that one write put into a segment. Either all of them are there or none.
//!
//! Each group of appends becomes one frame, so a torn write can only tear the last frame. The
//! checksum covers the length of the frame, the absolute position of its first record, and its
//! records. So a frame in another place, in another segment, or from an earlier use of a recycled
//! file does not match.

use super::format::{FRAME_PAYLOAD_BYTES_MAX, RECORD_LENGTH_BYTES_MAX, frame, put, u32_at};
use crate::ids::Position;

/// Builds one frame: the checksummed records of a single write to a segment.
#[derive(Debug, Default)]
pub(super) struct FrameBuilder {
    /// Room for the header, then the records so far.
    bytes: Vec<u8>,
}

/// The place of a frame in the log: its segment, and the position of its first record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameAddress {
    /// The first position of the segment.
    pub(super) segment: Position,
    /// The position of the frame's first record.
    pub(super) first: Position,
}

/// Whether the log before a frame was durable when the frame was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SyncState {
    /// The whole log before this frame was synced.
    Synced,
    /// Part of the log before this frame may not have been synced.
    Unsynced,
}

/// The result of parsing the bytes at the start of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Parsed<'a> {
    /// Nothing was written here yet.
    Unwritten,
    /// The given bytes end too early to decide.
    Incomplete {
        /// How many bytes are needed, from the start of the frame.
        needed: usize,
    },
    /// A complete frame with a valid checksum and the expected position.
    Frame {
        /// The encoded records of the frame.
        payload: &'a [u8],
        /// Whether the log before the frame was synced when the frame was written.
        before: SyncState,
    },
    /// The bytes are not a valid frame, or the frame belongs to another position. The text gives
    /// the reason.
    Invalid(&'static str),
}

impl FrameAddress {
    fn index(self) -> Option<u32> {
        let index = self.first.get().checked_sub(self.segment.get())?;
        u32::try_from(index).ok()
    }
}

impl FrameBuilder {
    /// Removes all records, and leaves room for the next frame's header.
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.bytes.resize(frame::PAYLOAD, 0);
    }

    /// The maximum size of a frame with a single record of this size.
    pub(super) const fn max_size_with(record_bytes: usize) -> usize {
        frame::PAYLOAD + RECORD_LENGTH_BYTES_MAX + record_bytes
    }

    /// The size of the frame, in bytes, including its header.
    pub(super) fn size(&self) -> usize {
        self.bytes.len()
    }

    /// How many bytes the records take.
    pub(super) fn payload_bytes(&self) -> usize {
        self.bytes.len().saturating_sub(frame::PAYLOAD)
    }

    /// Adds the record that `write` appends to the buffer. Adds nothing if `write` fails. If the
    /// frame might exceed `bytes_max` with the record, adds nothing and returns false.
    #[inline]
    pub(super) fn push<E>(
        &mut self,
        bytes_max: usize,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<bool, E> {
        let mut offset = self.bytes.len();
        // Most lengths take one byte.
        self.bytes.push(0);
        let written = write(&mut self.bytes);
        let mut length = self.bytes.len() - offset - 1;
        if written.is_err() || offset + RECORD_LENGTH_BYTES_MAX + length > bytes_max {
            self.bytes.truncate(offset);
            return written.map(|()| false);
        }
        while length > 0x7f {
            self.bytes.insert(offset, (length & 0x7f) as u8 | 0x80);
            (offset, length) = (offset + 1, length >> 7);
        }
        if let Some(last) = self.bytes.get_mut(offset) {
            *last = length as u8;
        }
        Ok(true)
    }

    /// Writes the header for this address, and returns the whole frame.
    pub(super) fn finish(&mut self, address: FrameAddress, before: SyncState) -> &[u8] {
        let payload_bytes = self.payload_bytes();
        assert!(
            (1..=FRAME_PAYLOAD_BYTES_MAX).contains(&payload_bytes),
            "a frame's payload is neither empty nor too large"
        );
        let index = address
            .index()
            .expect("a segment is full long before its index is");
        let flag = match before {
            SyncState::Synced => frame::SYNCED_BEFORE,
            SyncState::Unsynced => 0,
        };
        let length_field = payload_bytes as u32 | flag;
        let payload = self.bytes.get(frame::PAYLOAD..).unwrap_or_default();
        let crc = checksum(length_field, address.first, payload);
        put(&mut self.bytes, frame::LENGTH, &length_field.to_le_bytes());
        put(&mut self.bytes, frame::CRC, &crc.to_le_bytes());
        put(&mut self.bytes, frame::INDEX, &index.to_le_bytes());
        &self.bytes
    }
}

/// Reads the frame at the start of `bytes`. The file may hold more than these bytes.
pub(super) fn read(bytes: &[u8], address: FrameAddress) -> Parsed<'_> {
    let Some(length_field) = bytes
        .first_chunk()
        .map(|length_field| u32::from_le_bytes(*length_field))
    else {
        let needed = frame::PAYLOAD;
        return Parsed::Incomplete { needed };
    };
    if length_field == 0 {
        return Parsed::Unwritten;
    }
    let length = payload_length(length_field);
    if length == 0 || length > FRAME_PAYLOAD_BYTES_MAX {
        return Parsed::Invalid("invalid frame length");
    }
    let needed = frame::PAYLOAD + length;
    let Some(payload) = bytes.get(frame::PAYLOAD..needed) else {
        return Parsed::Incomplete { needed };
    };
    let index = u32_at(bytes, frame::INDEX);
    let first = Position::new(address.segment.get().saturating_add(u64::from(index)));
    if u32_at(bytes, frame::CRC) != checksum(length_field, first, payload) {
        return Parsed::Invalid("frame checksum mismatch");
    }
    if address.index() != Some(index) {
        return Parsed::Invalid("the frame belongs to another position");
    }
    let before = if length_field & frame::SYNCED_BEFORE == 0 {
        SyncState::Unsynced
    } else {
        SyncState::Synced
    };
    Parsed::Frame { payload, before }
}

/// Whether the records of an [incomplete](Parsed::Incomplete) frame continue to the end of `bytes`.
/// If zeroes follow them instead, no bytes are missing, and the frame's length is wrong.
pub(super) fn is_truncated(bytes: &[u8]) -> bool {
    let payload = bytes.get(frame::PAYLOAD..).unwrap_or_default();
    !records(payload).any(|record| record.is_ok_and(<[u8]>::is_empty))
}

/// Finds the first valid frame after offset 0 that has the flag `SYNCED_BEFORE`. Such a frame
/// proves that the bytes before it were once durable, so a fault in them is not a torn write.
///
/// `address` is that of the frame that was expected at offset 0.
pub(super) fn find_synced_frame(bytes: &[u8], address: FrameAddress) -> Option<usize> {
    let expected = address.index()?;
    (1..bytes.len()).find(|&offset| {
        let rest = bytes.get(offset..).unwrap_or_default();
        let length_field = u32_at(rest, frame::LENGTH);
        if length_field & frame::SYNCED_BEFORE == 0 || rest.len() <= frame::PAYLOAD {
            return false;
        }
        // Each record in between takes at least one byte. This rules out most offsets cheaply.
        let index = u32_at(rest, frame::INDEX);
        let is_plausible =
            index > expected && u64::from(index) <= u64::from(expected) + offset as u64;
        let first = Position::new(address.segment.get().saturating_add(u64::from(index)));
        is_plausible
            && matches!(
                read(rest, FrameAddress { first, ..address }),
                Parsed::Frame { .. }
            )
    })
}

/// An iterator over the length-prefixed records in a frame's payload.
#[derive(Clone, Debug)]
pub(super) struct Records<'a>(&'a [u8]);

/// Returns an iterator over the records in a frame's payload.
pub(super) fn records(payload: &[u8]) -> Records<'_> {
    Records(payload)
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<&'a [u8], &'static str>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let split = split_record(self.0);
        let (record, rest) = match split {
            Some(split) => split,
            None => {
                self.0 = &[];
                return Some(Err("invalid record length"));
            }
        };
        self.0 = rest;
        Some(Ok(record))
    }
}

fn split_record(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut length = 0;
    for (count, &byte) in bytes.iter().take(RECORD_LENGTH_BYTES_MAX).enumerate() {
        length |= usize::from(byte & 0x7f) << (7 * count);
        if byte & 0x80 == 0 {
            // Only the shortest encoding is valid: a longer one would end in a zero.
            let is_shortest = byte != 0 || count == 0;
            let rest = bytes.get(count + 1..)?;
            return is_shortest.then(|| rest.split_at_checked(length)).flatten();
        }
    }
    None
}

fn payload_length(length_field: u32) -> usize {
    (length_field & !frame::SYNCED_BEFORE) as usize
}

fn checksum(length_field: u32, first: Position, payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&length_field.to_le_bytes());
    hasher.update(&first.get().to_le_bytes());
    hasher.update(payload);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn address(segment: u64, first: u64) -> FrameAddress {
        FrameAddress {
            segment: Position::new(segment),
            first: Position::new(first),
        }
    }

    fn frame(records: &[&[u8]], address: FrameAddress, before: SyncState) -> Vec<u8> {
        let mut builder = FrameBuilder::default();
        builder.clear();
        for record in records {
            assert!(
                builder
                    .push(usize::MAX, |bytes| std::io::Write::write_all(bytes, record))
                    .unwrap()
            );
        }
        builder.finish(address, before).to_vec()
    }

    fn records_of(found: Parsed<'_>) -> Vec<Vec<u8>> {
        match found {
            Parsed::Frame { payload, .. } => {
                records(payload).map(|r| r.unwrap().to_vec()).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn frame_at_another_address_is_invalid() {
        let bytes = frame(&[b"a"], address(10, 12), SyncState::Synced);
        assert_eq!(records_of(read(&bytes, address(10, 12))), [b"a"]);
        for wrong in [
            address(10, 13),
            address(11, 13),
            address(12, 12),
            address(20, 22),
        ] {
            assert!(
                matches!(read(&bytes, wrong), Parsed::Invalid(_)),
                "{wrong:?}"
            );
        }
    }

    #[test]
    fn failed_or_oversized_record_is_not_added() {
        let mut builder = FrameBuilder::default();
        builder.clear();
        let room = FrameBuilder::max_size_with(20_000);
        let mut push = |length, result| {
            builder.push(room, |bytes| {
                bytes.extend(vec![7; length]);
                result
            })
        };
        assert_eq!(push(20_001, Ok(())), Ok(false));
        assert_eq!(push(5, Err("broken")), Err("broken"));
        assert_eq!(push(20_000, Ok(())), Ok(true));
        let bytes = builder.finish(address(1, 1), SyncState::Synced);
        assert_eq!(records_of(read(bytes, address(1, 1))), [vec![7; 20_000]]);
    }

    #[test]
    fn frame_detects_every_bit_flip() {
        let bytes = frame(&[b"abc", b"", b"d"], address(1, 7), SyncState::Synced);
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let found = read(&flipped, address(1, 7));
            assert!(
                matches!(found, Parsed::Invalid(_) | Parsed::Incomplete { .. }),
                "bit {bit}: {found:?}"
            );
        }
    }

    #[test]
    fn truncated_frame_is_not_accepted() {
        let bytes = frame(&[b"abc"], address(1, 1), SyncState::Unsynced);
        for count in 0..bytes.len() {
            let found = read(&bytes[..count], address(1, 1));
            assert!(
                matches!(found, Parsed::Incomplete { needed } if needed > count),
                "{count}"
            );
        }
        assert_eq!(read(&[0; 40], address(1, 1)), Parsed::Unwritten);
    }

    #[test]
    fn recovery_scan_finds_only_frames_flagged_as_synced() {
        let damaged = b"damaged bytes, where frames of three records stood ".to_vec();
        for (before, proof) in [
            (SyncState::Synced, Some(damaged.len())),
            (SyncState::Unsynced, None),
        ] {
            let mut bytes = damaged.clone();
            bytes.extend(frame(&[b"later"], address(5, 9), before));
            bytes.extend([0; 50]);
            assert_eq!(find_synced_frame(&bytes, address(5, 6)), proof);
            // A frame with an older position proves nothing: it was recycled with its file.
            assert_eq!(find_synced_frame(&bytes, address(5, 9)), None);
        }
    }

    #[test]
    fn record_length_must_be_canonical() {
        assert_eq!(split_record(&[1, 7]), Some((&[7][..], &[][..])));
        assert_eq!(split_record(&[0x81, 0, 7]), None);
        assert_eq!(split_record(&[0x80, 0x80, 0x80, 1]), None);
        assert_eq!(split_record(&[2, 7]), None);
    }

    proptest! {
        #[test]
        fn frame_round_trips(
            records in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 1..20),
            segment in 1..u64::from(u32::MAX),
            index in 0..1000_u64,
        ) {
            let address = address(segment, segment + index);
            let slices: Vec<&[u8]> = records.iter().map(Vec::as_slice).collect();
            let bytes = frame(&slices, address, SyncState::Synced);
            prop_assert_eq!(records_of(read(&bytes, address)), records);
        }

        #[test]
        fn parser_never_panics(
            bytes in prop::collection::vec(any::<u8>(), 0..100),
        ) {
            let address = address(1, 1);
            let _ = read(&bytes, address);
            let _ = find_synced_frame(&bytes, address);
            let count = records(&bytes).count();
            prop_assert!(count <= bytes.len());
        }
    }
}
