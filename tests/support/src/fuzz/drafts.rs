//! Generates entries from fuzzer input, about half of them valid.

use super::bytes::Bytes;
use deedbook::ids::{BrokerId, BundleId, Cuts, Epoch, Holder, KeyRange, Namespace};
use deedbook::ids::{Position, SessionToken};
use deedbook::state::{Body, Change, Entry, Record, Row, State};
use deedbook::table::{Destination, Notice, Table};

pub(crate) const BROKERS: [&str; 3] = ["a", "b", "c"];
pub(crate) const NAMESPACES: [&str; 2] = ["t/m", "t/n"];
const BOUNDS: [u32; 6] = [0, 1, 1 << 30, 1 << 31, u32::MAX - 1, u32::MAX];

/// Splits stop at this number of rows.
const ROWS_MAX: usize = 40;

pub(crate) fn broker(name: &str) -> BrokerId {
    BrokerId::new(name).expect("the name is valid")
}

/// Generates an entry for the table's current state, so that it is often valid.
pub(crate) fn draft(bytes: &mut Bytes<'_>, table: &Table, position: Position) -> Entry {
    let kind = bytes.below(16);
    let epoch = match bytes.below(4) {
        0 | 1 => None,
        _ => Some(Epoch::new(
            table.facts().epoch.get() + bytes.number_below(3),
        )),
    };
    let name = bytes.pick(&NAMESPACES);
    let namespace = Namespace::new(name).expect("the namespace is valid");
    let (author, body) = match kind {
        0 | 1 => (any_holder(bytes), create(bytes, namespace, position)),
        2 => {
            let applied = position.previous();
            (
                any_holder(bytes),
                Body::DeleteNamespace { namespace, applied },
            )
        }
        3 => (any_holder(bytes), Body::EndNamespace { namespace }),
        4 => (any_holder(bytes), Body::LeaderStarted),
        5 => {
            let version = u32::from(bytes.byte() / 0x80) + 1;
            (any_holder(bytes), Body::RaiseRules { version })
        }
        6 => failure(bytes, table),
        _ => changes(bytes, table),
    };
    Entry {
        author,
        counter: position.get(),
        epoch,
        body,
    }
}

fn any_holder(bytes: &mut Bytes<'_>) -> Holder {
    let name = bytes.pick(&BROKERS);
    Holder::new(broker(name), SessionToken::new(1 + bytes.number_below(3)))
}

fn create(bytes: &mut Bytes<'_>, namespace: Namespace, position: Position) -> Body {
    let applied = match bytes.below(4) {
        0 => Position::new(bytes.number_below(256)),
        _ => position,
    };
    let parts = u32::from(bytes.byte()) % 5;
    let cuts = match parts {
        4 => any_cuts(bytes),
        parts => Cuts::even(KeyRange::FULL, parts),
    };
    Body::CreateNamespace {
        namespace,
        cuts,
        applied,
    }
}

fn any_cuts(bytes: &mut Bytes<'_>) -> Option<Cuts> {
    let mut cuts = vec![bytes.pick(&BOUNDS), bytes.pick(&BOUNDS)];
    cuts.sort_unstable();
    cuts.dedup();
    Cuts::new(cuts).ok()
}

/// A notice about a bundle, or the change that counts a death in its `acquire`.
fn failure(bytes: &mut Bytes<'_>, table: &Table) -> (Holder, Body) {
    let bundle = bundle(bytes, table);
    let row = table.get(&bundle);
    let author = likely_author(bytes, table, row);
    let change = if bytes.below(4) == 0 {
        let crashes = u32::from(bytes.byte() % 4);
        let destination = Destination::Unassigned { crashes }.name();
        Change {
            bundle,
            expected: Row::version_of(row),
            next: Some(Record::Assigning { destination }),
        }
    } else {
        let began = Position::new(row.map_or(0, |row| row.fence.get()));
        bytes
            .pick(&Notice::ALL)
            .to_change(&bundle, &author.broker, began)
    };
    (author, Body::Changes(vec![change]))
}

/// One to three changes, by a broker that may make the first one, or by any broker.
fn changes(bytes: &mut Bytes<'_>, table: &Table) -> (Holder, Body) {
    let mut author = None;
    let mut changes = Vec::new();
    for _ in 0..=bytes.below(8).saturating_sub(5) {
        let bundle = bundle(bytes, table);
        let row = table.get(&bundle);
        let author = author.get_or_insert_with(|| likely_author(bytes, table, row));
        let expected = match bytes.below(8) {
            0 => Position::new(bytes.number_below(64)),
            _ => Row::version_of(row),
        };
        let next = likely_next_record(bytes, table, &bundle, author);
        changes.push(Change {
            bundle,
            expected,
            next,
        });
    }
    let author = author.unwrap_or_else(|| any_holder(bytes));
    (author, Body::Changes(changes))
}

fn bundle(bytes: &mut Bytes<'_>, table: &Table) -> BundleId {
    let index = usize::from(bytes.byte());
    let known = table.row_count();
    if index < 0xf0 && known > 0 {
        let row = table.rows().nth(index % known);
        return row.expect("the index is below the count").0.clone();
    }
    let namespace = Namespace::new(bytes.pick(&NAMESPACES)).expect("the namespace is valid");
    let range = KeyRange::new(bytes.pick(&BOUNDS), bytes.pick(&BOUNDS));
    BundleId::new(namespace, range.unwrap_or(KeyRange::FULL))
}

/// Chooses the author of a change. Usually that is the broker with the next step: the holder, or
/// the destination in its newest session.
fn likely_author(bytes: &mut Bytes<'_>, table: &Table, row: Option<&Row>) -> Holder {
    if bytes.below(4) == 0 {
        return any_holder(bytes);
    }
    let record = row.map(|row| &row.record);
    if let Some(holder) = record.and_then(Record::holder) {
        return holder.clone();
    }
    let to = record.and_then(Record::destination);
    to.map_or_else(|| any_holder(bytes), |to| in_newest_session(table, to))
}

fn in_newest_session(table: &Table, broker: &BrokerId) -> Holder {
    let session = table.facts().sessions.get(broker);
    Holder::new(
        broker.clone(),
        session.copied().unwrap_or(SessionToken::new(1)),
    )
}

/// Chooses the next record of a bundle, which is usually valid. `None` removes the row.
fn likely_next_record(
    bytes: &mut Bytes<'_>,
    table: &Table,
    bundle: &BundleId,
    author: &Holder,
) -> Option<Record> {
    let record = table.get(bundle).map(|row| &row.record);
    let holder = record.and_then(Record::holder);
    let state = record.map_or(State::Init, Record::state);
    let state = match (bytes.below(4), state) {
        (0, _) => bytes.pick(&State::ALL),
        (_, State::Init | State::Free) => State::Assigning,
        (_, State::Assigning) => State::Owned,
        (_, State::Owned) => bytes.pick(&[State::Releasing, State::Splitting]),
        (_, State::Releasing) if record.and_then(Record::destination).is_some() => State::Assigning,
        (_, State::Releasing) => State::Free,
        (_, State::Splitting) => State::Deleted,
        (_, State::Deleted) => State::Init,
    };
    let source = match bytes.below(4) {
        0 => any_holder(bytes),
        1 => author.clone(),
        _ => holder.unwrap_or(author).clone(),
    };
    let to = match (bytes.below(4), record.and_then(Record::destination)) {
        (1.., Some(to)) => to.clone(),
        _ => broker(bytes.pick(&BROKERS)),
    };
    Some(match state {
        State::Init => return None,
        State::Free => Record::Free,
        State::Assigning => Record::Assigning { destination: to },
        State::Owned => Record::Owned { owner: source },
        State::Releasing => Record::Releasing {
            source,
            destination: (bytes.below(2) == 0).then_some(to),
        },
        State::Splitting => Record::Splitting {
            source: (bytes.below(4) != 0).then_some(source),
            cuts: split(bytes, table, bundle)?,
        },
        State::Deleted => Record::Deleted,
    })
}

/// The cuts of a split in progress, or new ones if the table is not full.
fn split(bytes: &mut Bytes<'_>, table: &Table, bundle: &BundleId) -> Option<Cuts> {
    let kept = table.get(bundle).and_then(|row| match &row.record {
        Record::Splitting { cuts, .. } => Some(cuts.clone()),
        _ => None,
    });
    match bytes.below(4) {
        0 => any_cuts(bytes),
        _ if kept.is_some() => kept,
        _ if table.row_count() >= ROWS_MAX => None,
        parts => Cuts::even(bundle.range(), 1 + u32::try_from(parts).unwrap_or(1)),
    }
}
