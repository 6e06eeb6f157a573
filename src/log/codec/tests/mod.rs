//! The guarantees of the codec: every value round-trips, each has one encoding, and malicious input
//! is rejected.

mod values;

use super::*;
use crate::ids::{BundleId, Cuts, Epoch, Holder, KeyRange, Namespace, Position, SessionToken};
use crate::log::{Member, StoredName};
use crate::state::{Body, CHANGES_MAX, Change, Entry, PARTS_MAX, Record};
use bincode1::Options;
use proptest::collection::vec;
use proptest::prelude::*;
use std::sync::Arc;
use values::payload;

/// Generates random edits that corrupt encoded bytes, each as an index, a byte and a kind of edit.
fn edits() -> impl Strategy<Value = Vec<(prop::sample::Index, u8, u8)>> {
    vec((any::<prop::sample::Index>(), any::<u8>(), 0..5_u8), 1..4)
}

fn apply_edits(mut bytes: Vec<u8>, edits: Vec<(prop::sample::Index, u8, u8)>) -> Vec<u8> {
    for (index, byte, kind) in edits {
        let at = index.index(bytes.len().max(1)).min(bytes.len());
        match kind {
            0 => bytes.insert(at, byte),
            1 => bytes.truncate(at),
            _ if at == bytes.len() => bytes.push(byte),
            2 => _ = bytes.remove(at),
            // If the byte is a number: the same number in more bytes than needed.
            3 => _ = bytes.splice(at..=at, [251, bytes[at], 0]),
            _ => bytes[at] = byte,
        }
    }
    bytes
}

/// The bytes of a stored value, partly changed; or arbitrary bytes.
fn corrupted_bytes() -> impl Strategy<Value = Vec<u8>> {
    let bytes = payload().prop_map(|payload| encode(&payload).unwrap());
    let apply_edits = (bytes, edits()).prop_map(|(bytes, edits)| apply_edits(bytes, edits));
    prop_oneof![4 => apply_edits, 1 => vec(any::<u8>(), 0..64), 1 => vec(0..4_u8, 0..32)]
}

// The options of bincode 1, an independent implementation of the same format.

fn bincode1_options() -> impl Options {
    bincode1::DefaultOptions::new()
        .with_little_endian()
        .with_varint_encoding()
        .reject_trailing_bytes()
        .with_limit(8 * ENTRY_BYTES_MAX as u64)
}

/// Decodes a record with bincode 1. Like the library's decoder, this function accepts only the
/// canonical encoding.
fn bincode1_decode(bytes: &[u8]) -> Option<StoredRecordV1> {
    let stored: StoredRecordV1 = bincode1_options().deserialize(bytes).ok()?;
    let again = bincode1_options().serialize(&stored).ok()?;
    (again == bytes).then_some(stored)
}

impl Dictionary {
    /// Returns the dictionary's brokers, namespaces and bundles, each in the order of their
    /// numbers.
    fn all_names(&self) -> (Vec<BrokerId>, Vec<Namespace>, Vec<BundleId>) {
        (
            self.brokers.all().to_vec(),
            self.namespaces.all().to_vec(),
            self.bundles.all().to_vec(),
        )
    }
}

/// Whether a payload is an entry of changes without splits.
fn fits_fast_path(payload: &Payload) -> bool {
    let splits = |change: &Change| matches!(change.next, Some(Record::Splitting { .. }));
    match payload {
        Payload::Entry(entry) => match &entry.body {
            Body::Changes(changes) => !changes.iter().any(splits),
            _ => false,
        },
        Payload::Member(_) => false,
    }
}

proptest! {
    #[test]
    fn standalone_payload_round_trips(payload in payload()) {
        let bytes = encode(&payload).unwrap();
        prop_assert_eq!(decode(&bytes).unwrap(), payload);
    }

    #[test]
    fn payload_sequence_round_trips(payloads in vec(payload(), 1..12)) {
        let mut writer = Dictionary::default();
        let mut reader = Dictionary::default();
        for payload in payloads {
            let bytes = writer.encode(&payload).unwrap();
            prop_assert_eq!(reader.decode(&bytes).unwrap(), payload.clone());
            // The second time it introduces nothing.
            let again = writer.encode(&payload).unwrap();
            prop_assert_eq!(again.first(), Some(&0));
            prop_assert_eq!(reader.decode(&again).unwrap(), payload);
        }
    }

    #[test]
    fn rollback_forgets_introduced_names(
        (first, lost, next) in (payload(), payload(), payload())
    ) {
        let mut straight = Dictionary::default();
        let mut bent = Dictionary::default();
        prop_assert_eq!(straight.encode(&first).unwrap(), bent.encode(&first).unwrap());
        let mark = bent.mark();
        bent.encode(&lost).unwrap();
        bent.roll_back(mark);
        prop_assert_eq!(straight.encode(&next).unwrap(), bent.encode(&next).unwrap());
    }

    #[test]
    fn accepted_bytes_are_canonical(bytes in corrupted_bytes()) {
        if let Ok(payload) = decode(&bytes) {
            prop_assert_eq!(encode(&payload).unwrap(), bytes);
        }
    }

    #[test]
    fn failed_decode_leaves_dictionary_unchanged(
        (first, bytes, next) in (payload(), corrupted_bytes(), payload())
    ) {
        let mut writer = Dictionary::default();
        let mut reader = Dictionary::default();
        reader.decode(&writer.encode(&first).unwrap()).unwrap();
        if reader.decode(&bytes).is_err() {
            prop_assert_eq!(reader.decode(&writer.encode(&next).unwrap()).unwrap(), next);
        }
    }

    #[test]
    fn fast_path_encodes_like_general_path(payload in payload()) {
        let mut dictionary = Dictionary::default();
        dictionary.encode(&payload).unwrap();
        dictionary.take_introduced();
        let bytes = dictionary.encode(&payload).unwrap();
        let short = dictionary.decode_into(&bytes, &mut Vec::new());
        prop_assert_eq!(short.is_some(), fits_fast_path(&payload));
        let mut whole = Vec::new();
        dictionary.encode_with_serde(&payload, &mut whole).unwrap();
        prop_assert_eq!(&bytes, &whole);
    }

    #[test]
    fn fast_path_decodes_like_general_path(
        (first, payload, edits) in (payload(), payload(), edits())
    ) {
        let mut writer = Dictionary::default();
        let first = writer.encode(&first).unwrap();
        let introducing = writer.encode(&payload).unwrap();
        let again = writer.encode(&payload).unwrap();
        let after_first = (vec![&first], &introducing);
        for (encoded, next) in [after_first, (vec![&first, &introducing], &again)] {
            for bytes in [next.clone(), apply_edits(next.clone(), edits.clone())] {
                let mut short = Dictionary::default();
                let mut whole = Dictionary::default();
                for bytes in &encoded {
                    short.decode_with_serde(bytes).unwrap();
                    whole.decode_with_serde(bytes).unwrap();
                }
                let before = short.all_names();
                let entry = short.decode_fast(&bytes).map(Arc::new);
                let expected = whole.decode_with_serde(&bytes);
                match entry {
                    Some(entry) => {
                        prop_assert_eq!(expected, Ok(Payload::Entry(entry)));
                        prop_assert_eq!(short.all_names(), whole.all_names());
                    }
                    None => {
                        prop_assert!(!expected.is_ok_and(|payload| fits_fast_path(&payload)));
                        prop_assert_eq!(short.all_names(), before);
                    }
                }
            }
        }
    }

    #[test]
    fn encoding_matches_bincode_1(payload in payload()) {
        let mut dictionary = Dictionary::default();
        let stored = dictionary.store(&payload);
        let introduced = std::mem::take(&mut dictionary.introduced);
        let stored = StoredRecordV1 { introduced, payload: stored };
        prop_assert_eq!(bincode1_options().serialize(&stored).unwrap(), encode(&payload).unwrap());
    }

    #[test]
    fn decoding_matches_bincode_1(bytes in corrupted_bytes()) {
        let ours = from_bytes::<StoredRecordV1>(&bytes).ok().map(|stored| format!("{stored:?}"));
        let reference = bincode1_decode(&bytes).map(|stored| format!("{stored:?}"));
        prop_assert_eq!(ours, reference);
    }
}

// Hostile bytes, case by case.

fn joined(name: &str) -> Payload {
    Payload::Member(Member::Joined {
        broker: BrokerId::new(name).unwrap(),
    })
}

/// Returns an encoded record that defines the broker name `a`, followed by `Joined` (tag 2) for
/// that broker (number 0).
fn joined_bytes() -> Vec<u8> {
    vec![1, 0, 1, b'a', 2, 0]
}

#[test]
fn joined_record_has_expected_bytes() {
    assert_eq!(encode(&joined("a")).unwrap(), joined_bytes());
}

#[test]
fn huge_length_is_rejected() {
    let mut bytes = vec![253];
    bytes.extend((1_u64 << 60).to_le_bytes());
    assert_eq!(decode(&bytes), Err(Error::Malformed));
    // Use the huge number as the length of a name.
    let name = [&[1, 0][..], &bytes].concat();
    assert_eq!(decode(&name), Err(Error::Malformed));
}

#[test]
fn trailing_bytes_are_rejected() {
    let bytes = [&joined_bytes()[..], &[0]].concat();
    assert_eq!(decode(&bytes), Err(Error::Trailing { extra: 1 }));
}

#[test]
fn truncated_record_is_rejected() {
    let bytes = joined_bytes();
    for len in 0..bytes.len() {
        assert_eq!(decode(&bytes[..len]), Err(Error::Malformed), "{len} bytes");
    }
}

#[test]
fn overlong_varint_is_rejected() {
    for long in [
        &[251, 0, 0][..],
        &[252, 0, 0, 0, 0],
        &[253, 0, 0, 0, 0, 0, 0, 0, 0],
    ] {
        let bytes = [&[1, 0, 1, b'a', 2][..], long].concat();
        assert!(
            matches!(decode(&bytes), Err(Error::NotCanonical | Error::Malformed)),
            "{long:?}"
        );
    }
}

#[test]
fn fast_path_rejects_overlong_varint() {
    let mut dictionary = Dictionary::default();
    let author = Holder::new(BrokerId::new("a").unwrap(), SessionToken::new(1));
    for counter in [250, 0xffff, 0xffff_ffff_u64] {
        let payload = Payload::Entry(Arc::new(Entry {
            author: author.clone(),
            counter,
            epoch: None,
            body: Body::Changes(Vec::new()),
        }));
        dictionary.encode(&payload).unwrap();
        dictionary.take_introduced();
        let bytes = dictionary.encode(&payload).unwrap();
        assert!(dictionary.decode_fast(&bytes).is_some());
        // No names; an entry with its author and session. Then the number, and after it: no epoch,
        // a list of changes, with none in it.
        let before = &bytes[..4];
        let after = &bytes[bytes.len() - 3..];
        for (mark, width) in [(251, 2), (252, 4), (253, 8)] {
            let number = &counter.to_le_bytes()[..width];
            let wider = [before, &[mark], number, after].concat();
            if wider.len() > bytes.len() {
                assert_eq!(dictionary.decode_fast(&wider), None, "{wider:?}");
                assert_eq!(dictionary.decode(&wider), Err(Error::NotCanonical));
            }
        }
    }
}

#[test]
fn unknown_variant_is_rejected() {
    // Payloads have the tags 0 to 6, names 0 to 2.
    assert_eq!(decode(&[0, 7]), Err(Error::Malformed));
    assert_eq!(decode(&[1, 3, 1, b'a', 1]), Err(Error::Malformed));
}

#[test]
fn undefined_name_number_is_rejected() {
    assert_eq!(decode(&[0, 2, 0]), Err(Error::UnknownName { number: 0 }));
    assert_eq!(
        decode(&[1, 0, 1, b'a', 2, 1]),
        Err(Error::UnknownName { number: 1 })
    );
}

#[test]
fn redefined_name_is_rejected() {
    let mut reader = Dictionary::default();
    assert_eq!(reader.decode(&joined_bytes()), Ok(joined("a")));
    assert_eq!(reader.decode(&joined_bytes()), Err(Error::NotCanonical));
    assert_eq!(
        decode(&[2, 0, 1, b'a', 0, 1, b'a', 2, 0]),
        Err(Error::NotCanonical)
    );
}

/// `define_names` must detect duplicates itself, because a snapshot defines names without a payload
/// against which they could be checked.
#[test]
fn duplicate_name_in_one_list_is_rejected() {
    let a = || StoredName::Broker("a".to_owned());
    let mut reader = Dictionary::default();
    assert_eq!(reader.define_names(&[a(), a()]), Err(Error::NotCanonical));
}

#[test]
fn unused_name_is_rejected() {
    assert_eq!(
        decode(&[2, 0, 1, b'a', 0, 1, b'b', 2, 0]),
        Err(Error::NotCanonical)
    );
    assert_eq!(
        decode(&[2, 0, 1, b'b', 0, 1, b'a', 2, 1]),
        Err(Error::NotCanonical)
    );
}

#[test]
fn invalid_name_is_rejected() {
    assert!(matches!(decode(&[1, 0, 0, 2, 0]), Err(Error::Name(_))));
    assert!(matches!(
        decode(&[1, 0, 1, b' ', 2, 0]),
        Err(Error::Name(_))
    ));
    // Invalid UTF-8.
    assert_eq!(decode(&[1, 0, 1, 0xff, 2, 0]), Err(Error::Malformed));
}

// Everything that can be written can be read: a log must never find an entry that it accepted to be
// damaged.

fn entry(body: Body) -> Payload {
    Payload::Entry(Arc::new(Entry {
        author: Holder::new(BrokerId::new("a").unwrap(), SessionToken::new(1)),
        counter: 1,
        epoch: None,
        body,
    }))
}

fn split(cuts: impl Iterator<Item = u32>) -> Change {
    let cuts = Cuts::new(cuts.collect::<Vec<_>>()).unwrap();
    Change {
        bundle: BundleId::new(Namespace::new("t/n").unwrap(), KeyRange::FULL),
        expected: Position::new(1),
        next: Some(Record::Splitting { source: None, cuts }),
    }
}

#[test]
fn largest_entries_round_trip() {
    // The most parts, with small numbers that take one byte each.
    let parts = u32::try_from(PARTS_MAX).unwrap();
    let widest = Body::Changes(vec![split(1..parts)]);
    let unload = Change {
        next: None,
        ..split(1..2)
    };
    let largest = Body::Changes(vec![unload; CHANGES_MAX]);
    let densest = Body::Changes(vec![split(1..=250); CHANGES_MAX]);
    // Close to the limit in bytes: most cuts take three.
    let cuts = || 1..60_000_u32;
    let heaviest = Body::Changes(vec![split(cuts()); 5]);
    for body in [widest, largest, densest, heaviest] {
        let payload = entry(body);
        let bytes = encode(&payload).unwrap();
        assert_eq!(
            decode(&bytes).as_ref(),
            Ok(&payload),
            "{} bytes",
            bytes.len()
        );
    }
}

#[test]
fn unreadable_payload_is_not_encoded() {
    let parts = u32::try_from(PARTS_MAX).unwrap();
    let cuts = vec![split(1..parts + 1)];
    let count = PARTS_MAX;
    let error = Error::TooMany {
        what: "cuts",
        count,
        max: PARTS_MAX - 1,
    };
    assert_eq!(encode(&entry(Body::Changes(cuts))), Err(error));

    let unload = Change {
        next: None,
        ..split(1..2)
    };
    let changes = vec![unload; CHANGES_MAX + 1];
    let count = changes.len();
    let error = Error::TooMany {
        what: "changes",
        count,
        max: CHANGES_MAX,
    };
    assert_eq!(encode(&entry(Body::Changes(changes))), Err(error));

    let changes = vec![split(1..60_000); 7];
    let refused = encode(&entry(Body::Changes(changes)));
    assert!(
        matches!(refused, Err(Error::TooLarge { .. })),
        "{:?}",
        refused.map(|b| b.len())
    );
}

#[test]
fn oversized_entry_introduces_no_names() {
    let mut writer = Dictionary::default();
    let large = entry(Body::Changes(vec![split(1..60_000); 7]));
    writer.encode(&large).unwrap_err();
    assert_eq!(writer.encode(&joined("a")).unwrap(), joined_bytes());
}

/// Encodes the largest entry that the size check accepts without encoding it: each change has its
/// own names of maximum length, and the largest numbers.
#[test]
fn size_check_shortcut_accepts_only_entries_that_fit() {
    let long = |what: &str, index: usize| {
        let width = NAME_BYTES_MAX - what.len();
        format!("{what}{index:0>width$}")
    };
    let broker = |what, index| BrokerId::new(long(what, index)).unwrap();
    let holder = |broker| Holder::new(broker, SessionToken::new(u64::MAX));
    let change = |index| Change {
        bundle: BundleId::new(Namespace::new(long("t/", index)).unwrap(), KeyRange::FULL),
        expected: Position::new(u64::MAX),
        next: Some(Record::Releasing {
            source: holder(broker("s", index)),
            destination: Some(broker("d", index)),
        }),
    };
    let payload = Payload::Entry(Arc::new(Entry {
        author: holder(broker("a", 0)),
        counter: u64::MAX,
        epoch: Some(Epoch::new(u64::MAX)),
        body: Body::Changes((0..CHANGES_MAX).map(change).collect()),
    }));
    let bytes = encode(&payload).unwrap().len();
    assert!(
        bytes > ENTRY_BYTES_MAX / 2,
        "{bytes} bytes are too few for this test"
    );
}
