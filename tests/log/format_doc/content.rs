//! Decodes a snapshot's blocks as src/log/file/FORMAT.md describes them.

use super::page::{Structures, structures};
use super::parser::{Parser, crc};
use super::{FieldReader, Table, lines};
use deedbook::clock::Tick;
use deedbook::ids::{BrokerId, BundleId, Cuts, Epoch, Fence, Holder, Namespace};
use deedbook::ids::{KeyRange, Position, SessionToken};
use deedbook::log::{Member, Members, SnapshotError, SnapshotSink, SnapshotSource};
use deedbook::protocol::{Config, Handovers};
use deedbook::snapshot::{Snapshot, Writer};
use deedbook::state::{Facts, Phase, Record, Row};
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

const GOLDEN: &str = include_str!("../../golden/v1/content.txt");
const GOLDEN_2: &str = include_str!("../../golden/v2/content.txt");
const EXTENDED: &str = include_str!("../../golden/extensions/content.txt");
const HORIZON: u64 = 1000;

/// Blocks in memory, for writing and reading.
#[derive(Clone, Debug, Default)]
struct Blocks(Arc<Mutex<VecDeque<Vec<u8>>>>);

impl SnapshotSink for Blocks {
    fn write_block(&mut self, block: &[u8]) -> Result<(), SnapshotError> {
        self.0.lock().push_back(block.to_vec());
        Ok(())
    }

    fn commit(self: Box<Self>) -> Result<(), SnapshotError> {
        Ok(())
    }
}

impl SnapshotSource for Blocks {
    fn horizon(&self) -> Position {
        Position::new(HORIZON)
    }

    fn next_block(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        Ok(self.0.lock().pop_front())
    }
}

/// Two namespaces, two brokers, an owned bundle and a splitting one.
fn example() -> (Facts, Vec<(BundleId, Row)>) {
    let namespace = |name| Namespace::new(name).unwrap();
    let broker = |name| BrokerId::new(name).unwrap();
    let mut facts = Facts {
        epoch: Epoch::new(9),
        floor: Position::new(400),
        ..Facts::default()
    };
    facts.namespaces = [
        (namespace("t/a"), Phase::Live),
        (namespace("t/b"), Phase::BeingDeleted),
    ]
    .into();
    facts.sessions = [
        (broker("a:1"), SessionToken::new(7)),
        (broker("b:1"), SessionToken::new(300)),
    ]
    .into();
    let row = |name, lower, upper, record, version, fence| {
        let range = KeyRange::new(lower, upper).unwrap();
        let row = Row {
            record,
            version: Position::new(version),
            fence: Fence::new(fence),
        };
        (BundleId::new(namespace(name), range), row)
    };
    let owned = Record::Owned {
        owner: Holder::new(broker("b:1"), SessionToken::new(300)),
    };
    let splitting = Record::Splitting {
        source: Some(Holder::new(broker("c:1"), SessionToken::new(8))),
        cuts: Cuts::new(vec![0x2800]).unwrap(),
    };
    let rows = vec![
        row("t/a", 0, u32::MAX, owned, 14, 13),
        row("t/b", 0x2000, 0x3000, splitting, 999, 10),
    ];
    (facts, rows)
}

/// The expected content of each block, from the example and the page.
const EXPECTED_BLOCKS: [&str; 7] = [
    "(names [], part 0(epoch 9, floor 400, rules version 1))",
    "(names [1(name t/a)], part 1(namespaces [(namespace 0, phase 0())]))",
    "(names [1(name t/b)], part 1(namespaces [(namespace 1, phase 1())]))",
    "(names [0(name a:1)], part 2(sessions [(broker 0, session 7)]))",
    "(names [0(name b:1)], part 2(sessions [(broker 1, session 300)]))",
    "(names [], part 3(rows [(namespace 0, range (lower 0, upper 4294967295), \
     version 14, fence 13, state 2(owner 1, session 300))]))",
    "(names [0(name c:1)], part 3(rows [(namespace 1, range (lower 8192, upper 12288), \
     version 999, fence 10, state 4(source (broker 2, session 8), cuts [10240]))]))",
];
const END: &str = "(names [], part 4(rows in all 2))";

#[test]
fn snapshot_writer_matches_version_1_golden_blocks() {
    let (facts, rows) = example();
    let blocks = Blocks::default();
    let horizon = Position::new(HORIZON);
    // Makes one block for each item.
    let mut writer = Writer::begin(Box::new(blocks.clone()), horizon, &facts, 1).unwrap();
    for (bundle, row) in &rows {
        writer.write_row(bundle, row).unwrap();
    }
    writer.seal().unwrap().commit().unwrap();
    let written: Vec<_> = blocks.0.lock().drain(..).collect();
    let hex = |block: &Vec<u8>| {
        let digits = block.iter().map(|byte| format!("{byte:02x}"));
        digits.collect::<String>()
    };
    let written: Vec<_> = written.iter().map(hex).collect();
    let golden: Vec<_> = lines(GOLDEN).map(|(_, block)| hex(&block)).collect();
    assert_eq!(written, golden);
}

#[test]
fn version_1_golden_blocks_are_readable() {
    let blocks = lines(GOLDEN).map(|(_, block)| block).collect();
    let source = Blocks(Arc::new(Mutex::new(blocks)));
    let snapshot = Snapshot::open(Box::new(source)).unwrap();
    assert_eq!(snapshot.horizon.get(), HORIZON);
    let (facts, rows) = example();
    assert_eq!(snapshot.facts, facts);
    let found: Vec<_> = snapshot.rows.map(Result::unwrap).collect();
    assert_eq!(found, rows);
}

#[test]
fn version_2_golden_blocks_round_trip() {
    let golden: VecDeque<_> = lines(GOLDEN_2).map(|(_, block)| block).collect();
    let source = Blocks(Arc::new(Mutex::new(golden.clone())));
    let table = deedbook::table::Table::load(Snapshot::open(Box::new(source)).unwrap()).unwrap();
    let offers: Vec<_> = table
        .offers()
        .map(|(id, offer)| format!("{id} {offer}"))
        .collect();
    assert_eq!(
        offers,
        [
            "t/a/0x00000000_0x00000010 to be merged with t/a/0x00000010_0x00000020",
            "t/a/0x00000020_0xffffffff offered to b:1",
        ]
    );
    let blocks = Blocks::default();
    let mut writer =
        Writer::begin(Box::new(blocks.clone()), table.next(), table.facts(), 1000).unwrap();
    for (bundle, row) in table.rows() {
        writer.write_row(bundle, row).unwrap();
    }
    writer.write_offers(table.offers()).unwrap();
    writer.seal().unwrap().commit().unwrap();
    assert_eq!(*blocks.0.lock(), golden);
}

/// The blocks were encoded from src/log/file/FORMAT.md, not by the library.
#[test]
fn extended_golden_blocks_round_trip() {
    use deedbook::planner::AvoidReason::{AcquireFails, PrepareFails};
    let golden: VecDeque<_> = lines(EXTENDED).map(|(_, block)| block).collect();
    let source = Blocks(Arc::new(Mutex::new(golden.clone())));
    let table = deedbook::table::Table::load(Snapshot::open(Box::new(source)).unwrap()).unwrap();

    let mut members = Members::default();
    for (position, name) in (1..).zip(["a:1", "b:1", "c:1"]) {
        let broker = BrokerId::new(name).unwrap();
        members.apply(Position::new(position), &Member::Joined { broker });
    }
    let mut handovers = Handovers::new(Config::default());
    handovers.on_members(Tick::ZERO, &members, &table);
    let avoided = handovers.avoided(Tick::ZERO).into_values();
    let avoided = avoided.map(|why| (why.fault, why.failures, why.probe_in.unwrap().as_secs()));
    // The windows of the three brokers have closed once, three times and four times.
    assert_eq!(
        Vec::from_iter(avoided),
        [
            (PrepareFails, 3, 10),
            (AcquireFails, 5, 40),
            (AcquireFails, 6, 80)
        ]
    );
    // Of five failed bundles, one is being opened and one is unproven.
    assert_eq!(handovers.retried().len(), 3);

    let blocks = Blocks::default();
    table.save(Box::new(blocks.clone()), table.next()).unwrap();
    assert_eq!(*blocks.0.lock(), golden);
}

#[test]
fn notices_have_their_documented_names() {
    let (_, rows) = example();
    let broker = BrokerId::new("b:1").unwrap();
    for line in include_str!("../../golden/extensions/notices.txt").lines() {
        let (kind, stored) = line.split_once(' ').unwrap();
        let mut all = deedbook::table::Notice::ALL.into_iter();
        let notice = all.find(|notice| format!("{notice:?}") == kind).unwrap();
        let source = Holder::new(BrokerId::new(stored).unwrap(), SessionToken::new(0));
        let destination = Some(broker.clone());
        let change = notice.to_change(&rows[0].0, &broker, Position::new(13));
        assert_eq!(
            change.next,
            Some(Record::Releasing {
                source,
                destination
            })
        );
    }
}

#[test]
fn golden_blocks_decode_as_documented() {
    seen_forms(&structures());
}

/// Reads the golden blocks by the page. Returns the forms of structures that occurred.
pub(crate) fn seen_forms(structures: &Structures) -> BTreeSet<(String, Option<u64>)> {
    let blocks: Vec<_> = lines(GOLDEN).map(|(_, block)| block).collect();
    let (head, following) = blocks.split_first().unwrap();
    let cut = FieldReader::new(Table::Head, head);
    assert_eq!(head.len(), cut.fixed_size());
    assert_eq!(cut.field("magic"), b"deedsnap");
    assert_eq!(cut.number("version"), 1);
    assert_eq!(cut.number("horizon"), HORIZON);
    let covered = &head[..cut.offset("chain")];
    let mut chain = crc(&[&[0; 4], covered]);
    assert_eq!(cut.number("chain"), u64::from(chain));
    let mut seen_forms = BTreeSet::new();
    assert_eq!(following.len(), EXPECTED_BLOCKS.len() + 1);
    for (block, decoded) in following.iter().zip(EXPECTED_BLOCKS.iter().chain([&END])) {
        let cut = FieldReader::new(Table::Part, block);
        chain = crc(&[&chain.to_le_bytes(), cut.field("part")]);
        assert_eq!(cut.number("chain"), u64::from(chain));
        let mut parser = Parser::new(structures, cut.field("part"));
        assert_eq!(parser.parse_all("block"), *decoded);
        seen_forms.append(&mut parser.seen_forms);
    }
    for (_, block) in lines(GOLDEN_2).skip(1).chain(lines(EXTENDED).skip(1)) {
        let cut = FieldReader::new(Table::Part, &block);
        let mut parser = Parser::new(structures, cut.field("part"));
        parser.parse_all("block");
        seen_forms.append(&mut parser.seen_forms);
    }
    let extension = golden_extension();
    let mut parser = Parser::new(structures, &extension);
    parser.parse_all("extension");
    seen_forms.append(&mut parser.seen_forms);
    seen_forms
}

/// The bytes that the reserved names of the golden blocks spell.
fn golden_extension() -> Vec<u8> {
    let blocks = Vec::from_iter(lines(EXTENDED).flat_map(|(_, block)| block));
    let text = String::from_utf8_lossy(&blocks);
    let mut bytes = Vec::new();
    for name in text.split("deedbook-signals:extension-1:").skip(1) {
        let hex = name.splitn(3, ':').last().unwrap();
        let digits = Vec::from_iter(hex.chars().map_while(|digit| digit.to_digit(16)));
        bytes.extend(digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8));
    }
    bytes
}
