//! Serializes the stored types. No other file uses bincode.

use super::error::Error;
use crate::log::ENTRY_BYTES_MAX;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The decoder's size limit, in bytes. It counts each number as eight bytes, even if it takes
/// fewer. So the limit is eight times the largest value, and everything that was written can be
/// read.
const DECODED_BYTES_MAX: usize = 8 * ENTRY_BYTES_MAX;

/// The bincode configuration of all stored values: little-endian, variable-length integers,
/// bounded.
const CONFIG: bincode::config::Configuration<
    bincode::config::LittleEndian,
    bincode::config::Varint,
    bincode::config::Limit<DECODED_BYTES_MAX>,
> = bincode::config::standard().with_limit::<DECODED_BYTES_MAX>();

/// Encodes a stored value.
///
/// # Errors
///
/// [`Error::TooLarge`] if it needs more than [`ENTRY_BYTES_MAX`].
pub(crate) fn to_bytes<T: Serialize>(value: &T) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    write_bytes(value, &mut bytes)?;
    Ok(bytes)
}

pub(super) fn write_bytes<T: Serialize>(value: &T, bytes: &mut Vec<u8>) -> Result<(), Error> {
    let written = bincode::serde::encode_into_std_write(value, bytes, CONFIG);
    // The limit in the configuration only applies to decoding.
    check_size(written.map_err(|_| Error::Malformed)?)
}

fn check_size(bytes: usize) -> Result<(), Error> {
    if bytes > ENTRY_BYTES_MAX {
        return Err(Error::TooLarge {
            bytes,
            max: ENTRY_BYTES_MAX,
        });
    }
    Ok(())
}

/// Decodes a stored value that takes up all of `bytes`, in the encoding that [`to_bytes`] writes.
///
/// # Errors
///
/// [`Error`] for all other bytes. Never panics, and never takes more memory than a value of
/// [`ENTRY_BYTES_MAX`] can need.
pub(crate) fn from_bytes<T: DeserializeOwned + Serialize>(bytes: &[u8]) -> Result<T, Error> {
    check_size(bytes.len())?;
    let (value, consumed) =
        bincode::serde::decode_from_slice(bytes, CONFIG).map_err(|_| Error::Malformed)?;
    if consumed != bytes.len() {
        return Err(Error::Trailing {
            extra: bytes.len().saturating_sub(consumed),
        });
    }
    if canonical_len(&value)? != bytes.len() {
        return Err(Error::NotCanonical);
    }
    Ok(value)
}

/// How many bytes [`to_bytes`] writes for a value. Input is canonical exactly if it has this
/// length.
///
/// In this format only integers have several encodings: one byte, or a marker and two, four or
/// eight bytes. Each tag, length and number is such an integer or has a fixed width, and strings
/// follow their lengths unchanged. So two encodings of one value differ only in the widths of some
/// integers. The canonical one uses the smallest width everywhere, and any other is longer.
fn canonical_len<T: Serialize>(value: &T) -> Result<usize, Error> {
    let counted = bincode::serde::encode_into_std_write(value, &mut std::io::sink(), CONFIG);
    counted.map_err(|_| Error::Malformed)
}
