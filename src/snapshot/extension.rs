//! The extension of a block: data that earlier releases skip.
//!
//! The readers of those releases refuse unknown parts and trailing bytes, but accept names that no
//! row uses. So the extension is stored in hex, as reserved broker names
//! (design/stored-records.md).

use super::attempts::StoredItem;
use crate::ids::BrokerId;
use crate::log::StoredName;
use crate::log::codec::{self, Dictionary};

/// How many bytes of extension data one reserved broker name carries. Their hex digits and the
/// prefix must fit into a name.
const CHUNK_BYTES: usize = 100;

/// An upper bound for the factor by which hex and prefixes enlarge the data.
pub(super) const EXPANSION: usize = 3;

/// Returns the prefix of the reserved names that carry a block's extension. `chain` is the previous
/// block's checksum, which keeps the names unique, and distinct from that of any real broker.
/// Stored; keep stable.
fn prefix(chain: u32) -> String {
    format!("deedbook-signals:extension-1:{chain:08x}:")
}

/// Encodes `items` as reserved broker names, and adds them to the names that the next block
/// introduces.
pub(super) fn store(
    names: &mut Dictionary,
    chain: u32,
    items: Vec<StoredItem>,
) -> Result<(), codec::Error> {
    if items.is_empty() {
        return Ok(());
    }
    let prefix = prefix(chain);
    for (index, chunk) in codec::to_bytes(&items)?.chunks(CHUNK_BYTES).enumerate() {
        let nibbles = chunk.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
        let mut name = format!("{prefix}{index}:");
        name.extend(nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)));
        names.broker_number(&BrokerId::new(name)?);
    }
    Ok(())
}

/// Decodes the extension items that are encoded in the reserved names that a block introduces.
pub(super) fn load(introduced: &[StoredName], chain: u32) -> Result<Vec<StoredItem>, codec::Error> {
    let prefix = prefix(chain);
    let mut bytes = Vec::new();
    for name in introduced {
        if let StoredName::Broker(name) = name
            && let Some(chunk) = name.strip_prefix(&prefix)
        {
            bytes.extend(decode_chunk(chunk).ok_or(codec::Error::Malformed)?);
        }
    }
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    codec::from_bytes(&bytes)
}

fn decode_chunk(chunk: &str) -> Option<Vec<u8>> {
    let (_index, hex) = chunk.split_once(':')?;
    let byte_at = |start| u8::from_str_radix(hex.get(start..start + 2)?, 16).ok();
    (0..hex.len()).step_by(2).map(byte_at).collect()
}
