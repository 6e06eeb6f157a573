//! Entries to append: small ones, and the largest that every engine accepts.

use super::assertions::violated;
use crate::ids::{BrokerId, BundleId, Cuts, Holder, KeyRange, Namespace, Position, SessionToken};
use crate::log::{AppendRefused, ENTRY_BYTES_MAX, Payload, codec};
use crate::state::{Body, CHANGES_MAX, Change, Entry, PARTS_MAX, Record};
use std::sync::Arc;

/// Returns the ID of a test broker, `broker-{index}:8080`.
#[must_use]
pub fn broker(index: u64) -> BrokerId {
    name(&format!("broker-{index}:8080"))
}

fn name(name: &str) -> BrokerId {
    match BrokerId::new(name) {
        Ok(broker) => broker,
        Err(error) => violated(&format!("{name} is a valid broker name: {error}")),
    }
}

/// Returns a small test entry that assigns a bundle to a broker. `session` and `counter` form the
/// entry's ID, and the session does not have to be registered.
#[must_use]
pub fn entry(session: u64, counter: u64) -> Arc<Entry> {
    entry_of(
        Holder::new(broker(session), SessionToken::new(session)),
        counter,
    )
}

/// Returns a small test entry by `author` that assigns a bundle to a broker. The author's session
/// and `counter` form the entry's ID.
#[must_use]
pub fn entry_of(author: Holder, counter: u64) -> Arc<Entry> {
    let destination = broker(counter % 3);
    let change = Change {
        bundle: bundle(),
        expected: Position::new(counter / 2),
        next: Some(Record::Assigning { destination }),
    };
    entry_with(author, counter, vec![change])
}

fn entry_with(author: Holder, counter: u64, changes: Vec<Change>) -> Arc<Entry> {
    Arc::new(Entry {
        author,
        counter,
        epoch: None,
        body: Body::Changes(changes),
    })
}

fn bundle() -> BundleId {
    match Namespace::new("acme/orders") {
        Ok(namespace) => BundleId::new(namespace, KeyRange::FULL),
        Err(error) => violated(&format!("the namespace name is valid: {error}")),
    }
}

/// Test data for one size limit that every engine enforces: an entry at the limit, an entry just
/// beyond it, and the expected error.
#[derive(Clone, Debug)]
pub struct AtLimit {
    /// Why the engine refuses the entry beyond the limit.
    pub refusal: AppendRefused,
    /// The smallest entry that is refused.
    pub beyond: Arc<Entry>,
    /// The largest entry that is accepted.
    pub within: Arc<Entry>,
}

/// Returns each size limit of an entry, with one entry within the limit and one beyond it.
#[must_use]
pub fn at_limits() -> [AtLimit; 3] {
    let author = || Holder::new(broker(0), SessionToken::new(9));
    let changes = |count| entry_with(author(), 1, vec![free(); count]);
    let split = |parts| entry_with(author(), 2, vec![split_into(parts)]);
    let too_many =
        |what, count, max| AppendRefused::Codec(codec::Error::TooMany { what, count, max });
    let largest = entry_of_bytes(ENTRY_BYTES_MAX);
    let longer_name = name(&format!("{}x", largest.author.broker));
    let larger = Entry {
        author: Holder::new(longer_name, largest.author.session),
        ..Entry::clone(&largest)
    };
    [
        AtLimit {
            refusal: too_many("changes", CHANGES_MAX + 1, CHANGES_MAX),
            beyond: changes(CHANGES_MAX + 1),
            within: changes(CHANGES_MAX),
        },
        AtLimit {
            refusal: too_many("cuts", PARTS_MAX, PARTS_MAX - 1),
            beyond: split(PARTS_MAX + 1),
            within: split(PARTS_MAX),
        },
        AtLimit {
            refusal: AppendRefused::TooLarge {
                bytes: ENTRY_BYTES_MAX + 1,
                max: ENTRY_BYTES_MAX,
            },
            beyond: Arc::new(larger),
            within: largest,
        },
    ]
}

fn free() -> Change {
    Change {
        bundle: bundle(),
        expected: Position::ZERO,
        next: Some(Record::Free),
    }
}

/// Returns a change that splits the test bundle into `parts` bundles. In a large split, most cuts
/// take three bytes when encoded.
fn split_into(parts: usize) -> Change {
    let cuts: Vec<u32> = (1..).take(parts - 1).collect();
    let Ok(cuts) = Cuts::new(cuts) else {
        violated("increasing numbers are valid cuts")
    };
    let source = None;
    Change {
        next: Some(Record::Splitting { source, cuts }),
        ..free()
    }
}

/// Returns an entry whose encoding, outside a batch, has exactly `bytes` bytes.
fn entry_of_bytes(bytes: usize) -> Arc<Entry> {
    let entry = |parts: usize, name_bytes: usize| {
        let author = Holder::new(name(&"x".repeat(name_bytes)), SessionToken::new(9));
        let mut changes = vec![split_into(60_000); 5];
        changes.push(split_into(parts));
        entry_with(author, 3, changes)
    };
    let bytes_of = |entry: &Arc<Entry>| {
        let payload = Payload::Entry(Arc::clone(entry));
        codec::encode(&payload).map_or(usize::MAX, |encoded| encoded.len())
    };
    // Each further cut adds three bytes, and each letter adds one.
    let parts = 1_000 + (bytes - bytes_of(&entry(1_000, 1))) / 3;
    let name_bytes = 1 + bytes - bytes_of(&entry(parts, 1));
    entry(parts, name_bytes)
}
