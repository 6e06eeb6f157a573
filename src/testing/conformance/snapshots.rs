//! The guarantees of snapshots.

use super::assertions::{expect, expect_eq, expect_ok, violated};
use super::entries::broker;
use super::rules;
use super::subject::Subject;
use super::upload::{Upload, compact, download, put_snapshot};
use crate::ids::{Epoch, Position};
use crate::log::SnapshotError;
use crate::snapshot::BLOCK_BYTES_MAX;

/// A number of positions that exceeds any gap between two records of a log under test. Adding it to
/// the last position gives one beyond the end of the log.
const GAP_MAX: u64 = 1 << 50;

/// Checks that the blocks of a snapshot are read back unchanged, whatever they contain, and are
/// never mixed with those of a newer snapshot.
pub fn a_snapshot_is_read_as_it_was_written(subject: &Subject) {
    expect_eq(rules::SNAPSHOT_ATOMIC, newest(subject), None);
    let (_, epoch) = subject.lead(&broker(0));
    let horizon = subject.must_append(9, 1).next();
    let large: Vec<u8> = (0..=u8::MAX).cycle().take(BLOCK_BYTES_MAX).collect();
    let mut blocks: Vec<&[u8]> = vec![b"first", &[], &large, &large];
    // If an engine sorts its keys as text, block 10 comes before block 2.
    blocks.extend(large.chunks(1).take(8));
    expect_ok(
        "a leader can publish a snapshot",
        put_snapshot(subject, horizon, epoch, &blocks),
    );
    let written = blocks.iter().map(|block| block.to_vec()).collect();
    expect_eq(
        rules::SNAPSHOT_UNCHANGED,
        newest(subject),
        Some((horizon, written)),
    );

    let started = subject.retry(|| {
        let Some(mut source) = subject.other().snapshot()? else {
            violated(rules::SNAPSHOT_UNCHANGED)
        };
        source.next_block().map(|_| source)
    });
    let mut source = expect_ok("a snapshot can be read", started);
    // An engine may keep the previous snapshot too, so this one is replaced twice.
    for counter in 2..=3 {
        let horizon = subject.must_append(9, counter).next();
        compact(subject, horizon, epoch, &[b"newer", b"newer"]);
        let written = vec![b"newer".to_vec(); 2];
        expect_eq(
            rules::SNAPSHOT_UNCHANGED,
            newest(subject),
            Some((horizon, written)),
        );
    }
    expect_eq(rules::SOURCE_ISOLATED, source.horizon(), horizon);
    let remaining = blocks.iter().skip(1).map(|block| Some(block.to_vec()));
    for expected in remaining.chain([None]) {
        match source.next_block() {
            Err(SnapshotError::Unavailable { .. }) => break,
            block => expect_eq(rules::SOURCE_ISOLATED, block, Ok(expected)),
        }
    }
}

/// Checks that a snapshot is invisible until it is committed, and that concurrent attempts to write
/// snapshots do not mix their blocks.
#[doc(alias = "uncommitted_snapshot_is_invisible")]
pub fn a_snapshot_that_is_not_committed_leaves_nothing_behind(subject: &Subject) {
    let (_, epoch) = subject.lead(&broker(0));
    let first = subject.must_append(9, 1).next();
    let second = subject.must_append(9, 2).next();
    let begin = |horizon| {
        let upload = Upload::begin(subject, horizon, epoch, &[b"half of it"]);
        expect_ok("a leader can begin a snapshot", upload)
    };
    drop(begin(second));
    expect_eq(rules::SNAPSHOT_ATOMIC, newest(subject), None);
    let unfinished = begin(second);
    expect_ok(
        "a lower snapshot can commit first",
        put_snapshot(subject, first, epoch, &[b"1"]),
    );
    expect_eq(
        rules::SINK_ISOLATED,
        newest(subject),
        Some((first, vec![b"1".to_vec()])),
    );
    expect_ok("a higher snapshot can commit later", unfinished.commit());
    expect_eq(
        rules::SINK_ISOLATED,
        newest(subject),
        Some((second, vec![b"half of it".to_vec()])),
    );

    // A former leader keeps writing at the horizon that its successor has chosen too.
    let third = subject.must_append(9, 3).next();
    let superseded = begin(third);
    expect_ok("a leader can resign", subject.retrying().resign(epoch));
    let (_, epoch) = subject.lead(&broker(1));
    expect_ok(
        rules::SINK_ISOLATED,
        put_snapshot(subject, third, epoch, &[b"3", b"3"]),
    );
    let late = superseded
        .write(&[b"the other half"])
        .and_then(Upload::commit);
    expect(rules::SNAPSHOT_FENCED, late.is_err());
    expect_eq(
        rules::SINK_ISOLATED,
        newest(subject),
        Some((third, vec![b"3".to_vec(); 2])),
    );
}

/// Checks that a snapshot is refused unless it has the current leader's epoch, and its horizon (the
/// first position that it does not cover) is above the previous one and not beyond the end of the
/// log.
pub fn the_horizon_only_moves_forward(subject: &Subject) {
    let (leader, epoch) = subject.lead(&broker(0));
    let positions: Vec<_> = (1..=4).map(|n| subject.must_append(9, n)).collect();
    let [one, two, three, four] = positions.as_slice() else {
        return;
    };
    let put = |horizon, epoch| put_snapshot(subject, horizon, epoch, &[b"all below"]);
    let unused = Epoch::at(four.next());
    expect_eq(
        rules::SNAPSHOT_FENCED,
        put(*two, unused),
        Err(SnapshotError::Fenced),
    );
    let far = Position::new(four.get().saturating_add(GAP_MAX));
    let beyond = put(far, epoch);
    expect(
        rules::HORIZON_IN_LOG,
        matches!(beyond, Err(SnapshotError::BeyondEnd { wanted, end }) if wanted == far && end > *four),
    );

    // Of two concurrent attempts, the one with the lower horizon commits last, and is refused.
    let late = expect_ok(
        "a leader can begin a snapshot",
        Upload::begin(subject, *two, epoch, &[]),
    );
    expect_ok("a higher snapshot can commit meanwhile", put(*three, epoch));
    let stale = |wanted| {
        let committed = *three;
        Err(SnapshotError::Stale { wanted, committed })
    };
    expect_eq(rules::HORIZON_GROWS, late.commit(), stale(*two));
    expect_eq(rules::HORIZON_GROWS, put(*three, epoch), stale(*three));
    expect_eq(rules::HORIZON_GROWS, put(*one, epoch), stale(*one));
    expect_eq(
        rules::HORIZON_GROWS,
        newest(subject).map(|(horizon, _)| horizon),
        Some(*three),
    );

    // A superseded leader cannot publish.
    let superseded = expect_ok(
        "a leader can begin a snapshot",
        Upload::begin(subject, *four, epoch, &[]),
    );
    expect_ok(
        "a leader can leave",
        subject.retrying().leave(leader.session),
    );
    subject.lead(&broker(1));
    expect_eq(
        rules::SNAPSHOT_FENCED,
        superseded.commit(),
        Err(SnapshotError::Fenced),
    );
    expect_eq(
        rules::SNAPSHOT_FENCED,
        newest(subject).map(|(horizon, _)| horizon),
        Some(*three),
    );

    let prepared = subject.log.prepare_snapshot();
    expect(
        rules::PREPARED_IN_LOG,
        prepared <= Some(subject.must_append(9, 5)),
    );
}

/// Returns the horizon and the blocks of the newest snapshot, or `None` if there is none. Panics if
/// the writer's connection and a second connection disagree.
fn newest(subject: &Subject) -> Option<(Position, Vec<Vec<u8>>)> {
    let own = download(subject, &*subject.log);
    expect_eq(
        rules::SNAPSHOT_UNCHANGED,
        &download(subject, subject.other()),
        &own,
    );
    own
}
