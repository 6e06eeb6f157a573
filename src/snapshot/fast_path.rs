//! A fast path for the most frequent block: rows without splits, whose names are already defined.
//!
//! The general path decodes a block with serde, and encodes it again to check that it is canonical,
//! which takes a quarter of the time to open a large table. The fast path gives the same result or
//! `None`, and the caller then falls back. Only the stored types define the format.

use super::format::{StoredPart, StoredRow};
use crate::log::StoredState;
use crate::log::codec::Cursor;

/// The size of the smallest encoded row, in bytes: five numbers and a tag.
const ROW_BYTES_MIN: usize = 6;

/// Decodes a block of rows without splits or new names. Returns `None` for any other block.
pub(super) fn read(body: &[u8]) -> Option<StoredPart> {
    let mut bytes = Cursor::new(body)?;
    bytes.expect_tag(0)?; // no new names
    bytes.expect_tag(3)?; // rows
    let count = usize::try_from(bytes.number()?).ok()?;
    let mut rows = Vec::with_capacity(count.min(body.len() / ROW_BYTES_MIN));
    for _ in 0..count {
        rows.push(StoredRow {
            namespace: bytes.number_u32()?,
            lower: bytes.number_u32()?,
            upper: bytes.number_u32()?,
            version: bytes.number()?,
            fence: bytes.number()?,
            state: state(&mut bytes)?,
        });
    }
    bytes.byte().is_none().then_some(StoredPart::Rows(rows))
}

#[inline]
fn state(bytes: &mut Cursor<'_>) -> Option<StoredState> {
    Some(match bytes.byte()? {
        0 => StoredState::Free,
        1 => StoredState::Assigning {
            destination: bytes.number_u32()?,
        },
        2 => StoredState::Owned {
            owner: bytes.number_u32()?,
            session: bytes.number()?,
        },
        3 => StoredState::Releasing {
            source: bytes.number_u32()?,
            session: bytes.number()?,
            destination: match bytes.byte()? {
                0 => None,
                1 => Some(bytes.number_u32()?),
                _ => return None,
            },
        },
        5 => StoredState::Deleted,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::codec;
    use crate::snapshot::format::StoredBlockV1;

    fn encode(part: StoredPart) -> Vec<u8> {
        let introduced = Vec::new();
        codec::to_bytes(&StoredBlockV1 { introduced, part }).unwrap()
    }

    /// A block with every supported state, and with numbers of every width.
    fn example() -> Vec<u8> {
        let releasing = |destination| StoredState::Releasing {
            source: 3,
            session: 4,
            destination,
        };
        let states = [
            StoredState::Free,
            StoredState::Assigning { destination: 250 },
            StoredState::Owned {
                owner: 2,
                session: u64::MAX,
            },
            releasing(None),
            releasing(Some(5)),
            StoredState::Deleted,
        ];
        let row = |state| StoredRow {
            namespace: 1,
            lower: 251,
            upper: 1 << 16,
            version: 1 << 32,
            fence: 7,
            state,
        };
        encode(StoredPart::Rows(states.map(row).into()))
    }

    #[test]
    fn reads_what_the_general_path_writes() {
        assert_eq!(read(&example()).map(encode), Some(example()));
    }

    #[test]
    fn accepts_only_what_the_general_path_writes() {
        let body = example();
        assert!(read(&[&body[..], &[0]].concat()).is_none());
        for index in 0..body.len() {
            assert!(read(&body[..index]).is_none());
            for byte in (0..8).chain(249..=255) {
                let mut changed = body.clone();
                changed[index] = byte;
                if let Some(part) = read(&changed) {
                    assert_eq!(encode(part), changed);
                }
            }
        }
    }
}
