//! A payload with a checksum, as the engines on a server store it: CRC-32 in little-endian order,
//! then the encoded payload. Stored; keep stable.

use super::{Payload, ReadError, codec};
use crate::ids::Position;
use std::path::Path;

/// Encodes a payload, prefixed with its checksum.
pub fn seal(payload: &Payload) -> Result<Vec<u8>, codec::Error> {
    let payload = codec::encode(payload)?;
    let mut sealed = crc32fast::hash(&payload).to_le_bytes().to_vec();
    sealed.extend(payload);
    Ok(sealed)
}

/// Verifies and decodes the record at `position` of the log at `address`.
pub fn unseal(address: &Path, position: Position, sealed: &[u8]) -> Result<Payload, ReadError> {
    let verified = sealed.split_first_chunk().and_then(|(checksum, payload)| {
        (crc32fast::hash(payload) == u32::from_le_bytes(*checksum)).then_some(payload)
    });
    let Some(payload) = verified else {
        return Err(ReadError::Damaged {
            path: address.to_owned(),
            offset: position.get(),
            found: "record checksum mismatch",
        });
    };
    codec::decode(payload).map_err(|source| ReadError::Codec { position, source })
}
