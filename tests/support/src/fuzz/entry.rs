//! Fuzzes the codec: whatever decodes must encode to the same bytes, alone and in a sequence.

use super::bytes::Bytes;
use deedbook::log::codec::{self, Dictionary};

/// Decodes the bytes as one standalone payload, and as a sequence of payloads that share a
/// dictionary, each with a two-byte length prefix.
pub fn check(data: &[u8]) {
    if let Ok(payload) = codec::decode(data) {
        assert_eq!(
            codec::encode(&payload).as_deref(),
            Ok(data),
            "{payload:?} has a second encoding"
        );
    }
    check_sequence(Bytes::new(data));
}

fn check_sequence(mut bytes: Bytes<'_>) {
    let mut reader = Dictionary::default();
    let mut writer = Dictionary::default();
    while !bytes.is_empty() {
        let chunk = bytes.chunk();
        // A rejected payload leaves the dictionary unchanged, so it still matches the writer's.
        if let Ok(payload) = reader.decode(chunk) {
            assert_eq!(
                writer.encode(&payload).as_deref(),
                Ok(chunk),
                "{payload:?} has a second encoding, or the dictionaries differ"
            );
        }
        assert_eq!(
            format!("{:?}", reader.mark()),
            format!("{:?}", writer.mark()),
            "the dictionaries of reader and writer differ"
        );
    }
}
