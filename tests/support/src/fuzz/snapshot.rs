//! Fuzzes the snapshot reader, with arbitrary blocks and with damage to a valid snapshot.

use super::blocks::{load, write};
use super::bytes::Bytes;
use deedbook::ids::{BrokerId, BundleId, Cuts, Epoch, Holder, KeyRange, Namespace, Position};
use deedbook::ids::{Fence, SessionToken};
use deedbook::state::{Facts, Phase, Record, Row};
use deedbook::table::Table;

/// The start of the first block.
const MAGIC: [u8; 8] = *b"deedsnap";

/// Builds a snapshot from `data`, and checks how it loads. The first byte selects one of three ways
/// to build it.
pub fn check(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    match bytes.below(3) {
        0 => check_raw(&mut bytes),
        1 => check_with_valid_checksums(&mut bytes),
        _ => check_damaged(&mut bytes),
    }
}

/// Checks a snapshot whose blocks are chunks of the input.
fn check_raw(bytes: &mut Bytes<'_>) {
    let horizon = Position::new(bytes.number());
    let mut blocks = Vec::new();
    while !bytes.is_empty() {
        blocks.push(bytes.chunk().to_vec());
    }
    check_loaded(horizon, blocks);
}

/// Checks a snapshot with a valid header and checksum chain, so that the input reaches the decoder.
fn check_with_valid_checksums(bytes: &mut Bytes<'_>) {
    let horizon = Position::new(bytes.number());
    let mut head = MAGIC.to_vec();
    head.extend(deedbook::snapshot::FORMAT_VERSION.to_le_bytes());
    head.extend(horizon.get().to_le_bytes());
    let mut chain = next_chain(0, &head);
    head.extend(chain.to_le_bytes());
    let mut blocks = vec![head];
    while !bytes.is_empty() {
        let body = bytes.chunk();
        chain = next_chain(chain, body);
        blocks.push([&chain.to_le_bytes(), body].concat());
    }
    check_loaded(horizon, blocks);
}

fn next_chain(before: u32, rest: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&before.to_le_bytes());
    hasher.update(rest);
    hasher.finalize()
}

/// Checks that the table covers its key spaces and round-trips, if the blocks load at all.
fn check_loaded(horizon: Position, blocks: Vec<Vec<u8>>) {
    if let Ok(table) = load(horizon, blocks) {
        assert_eq!(table.check_whole(), Ok(()));
        assert_eq!(table.next(), horizon);
        let again = load(horizon, write(&table, 200)).expect("the written form is readable");
        assert_eq!(again.digest(), table.digest());
    }
}

/// Damages the snapshot of a table with a bundle in every state, in one or two ways. The result
/// must be an error or the same table. At most one byte is changed: the checksum is guaranteed to
/// detect that, whereas a fuzzer that may change four can forge it.
fn check_damaged(bytes: &mut Bytes<'_>) {
    let table = table_with_every_state();
    let mut blocks = write(&table, 40 + 8 * usize::from(bytes.byte()));
    let flip = bytes.byte();
    if flip != 0 {
        let block = bytes.below(blocks.len());
        let at = usize::from(bytes.pair()) % blocks[block].len();
        blocks[block][at] ^= flip;
    }
    let kind = bytes.below(6);
    let one = bytes.below(blocks.len());
    let other = bytes.below(blocks.len());
    match kind {
        0 => drop(blocks.remove(one)),
        1 => blocks.swap(one, other),
        2 => blocks.insert(one, blocks[other].clone()),
        3 => blocks[one].truncate(usize::from(bytes.byte())),
        4 => blocks.truncate(one),
        _ => {}
    }
    if let Ok(loaded) = load(table.next(), blocks) {
        assert_eq!(
            loaded.digest(),
            table.digest(),
            "the damaged snapshot loads as a different table"
        );
    }
}

fn table_with_every_state() -> Table {
    let holder = |name: &str, session| {
        let broker = BrokerId::new(name).expect("the name is valid");
        Holder::new(broker, SessionToken::new(session))
    };
    let a = holder("a:1", 5);
    let b = holder("b:1", 7);
    let namespace = Namespace::new("t/n").expect("the namespace is valid");
    let cuts = Cuts::even(KeyRange::FULL, 8).expect("the key space has eight parts");
    let split = |source| Record::Splitting {
        source,
        cuts: Cuts::new(vec![0xc000_0001, 0xc000_0100]).expect("the cuts are increasing"),
    };
    let releasing = |destination| Record::Releasing {
        source: a.clone(),
        destination,
    };
    let records = [
        Record::Free,
        Record::Assigning {
            destination: b.broker.clone(),
        },
        Record::Owned { owner: a.clone() },
        Record::Owned { owner: b.clone() },
        releasing(None),
        releasing(Some(b.broker.clone())),
        split(Some(b.clone())),
        split(None),
    ];
    let bundle_with_range = |range| BundleId::new(namespace.clone(), range);
    let parts = cuts.parts(KeyRange::FULL).map(bundle_with_range);
    let deleted = (bundle_with_range(KeyRange::FULL), Record::Deleted);
    let all = parts.zip(records).chain([deleted]);
    let rows = all.zip(10..).map(|((bundle, record), version)| {
        let row = Row {
            record,
            version: Position::new(version),
            fence: Fence::new(version),
        };
        (bundle, row)
    });
    let facts = Facts {
        namespaces: [(namespace.clone(), Phase::Live)].into(),
        sessions: [(a.broker.clone(), a.session), (b.broker.clone(), b.session)].into(),
        epoch: Epoch::new(3),
        floor: Position::new(9),
        rules_version: 1,
    };
    Table::from_snapshot(Position::new(42), facts, rows).expect("the rows form a valid table")
}
