//! The guarantees of snapshots and trims.

use super::assertions::{expect, expect_eq, expect_ok, violated};
use super::entries::broker;
use super::rules;
use super::subject::{Subject, TIMEOUT};
use crate::ids::{Epoch, Position};
use crate::log::{ReadError, SnapshotError, TailItem, TrimError};
use crate::snapshot::BLOCK_BYTES_MAX;

/// More than any gap between two positions of a log under test.
const GAP_MAX: u64 = 1 << 50;

/// The blocks of a snapshot are read back unchanged, whatever they contain, and are never mixed
/// with those of a newer snapshot.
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

    let Some(mut source) = expect_ok("a snapshot can be found", subject.log.snapshot()) else {
        violated(rules::SNAPSHOT_UNCHANGED)
    };
    expect_ok("a snapshot can be read", source.next_block());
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

/// A snapshot is not visible unless it has been committed.
#[doc(alias = "uncommitted_snapshot_is_invisible")]
pub fn a_snapshot_that_is_not_committed_leaves_nothing_behind(subject: &Subject) {
    let (_, epoch) = subject.lead(&broker(0));
    let first = subject.must_append(9, 1).next();
    let second = subject.must_append(9, 2).next();
    let begin = |horizon| {
        let sink = subject.log.put_snapshot(horizon, epoch);
        let mut sink = expect_ok("a leader can begin a snapshot", sink);
        expect_ok("a block can be written", sink.write_block(b"half of it"));
        sink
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
    let mut superseded = begin(third);
    expect_ok("a leader can resign", subject.registry.resign(epoch));
    let (_, epoch) = subject.lead(&broker(1));
    expect_ok(
        rules::SINK_ISOLATED,
        put_snapshot(subject, third, epoch, &[b"3", b"3"]),
    );
    let late = superseded
        .write_block(b"the other half")
        .and_then(|()| superseded.commit());
    expect(rules::SNAPSHOT_FENCED, late.is_err());
    expect_eq(
        rules::SINK_ISOLATED,
        newest(subject),
        Some((third, vec![b"3".to_vec(); 2])),
    );
}

/// The horizon only moves forward, only with the leader's epoch, and never beyond the end of the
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

    // Two attempts at once: the later one changes nothing.
    let late = expect_ok(
        "a leader can begin a snapshot",
        subject.log.put_snapshot(*two, epoch),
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
        subject.log.put_snapshot(*four, epoch),
    );
    expect_ok("a leader can leave", subject.registry.leave(leader.session));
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

/// Nothing above the horizon is trimmed. A reader that asks for trimmed positions, initially or
/// later, gets an error with the first retained position. No reader silently skips entries.
#[doc(alias = "lagging_reader_gets_trimmed_error")]
pub fn a_reader_that_fell_behind_is_told_where_to_go_on(subject: &Subject) {
    let (_, epoch) = subject.lead(&broker(0));
    let positions: Vec<_> = (1..=40).map(|n| subject.must_append(9, n)).collect();
    let mut reader = expect_ok("a log can be read", subject.log.tail(Position::ZERO));
    let first_item = expect_ok("a tail can be read", reader.next(TIMEOUT));
    expect(
        rules::SAME_RECORDS,
        matches!(first_item, Some(TailItem::Payload { .. })),
    );
    let (Some(&earlier), Some(&horizon)) = (positions.get(10), positions.get(30)) else {
        return;
    };
    let beyond = TrimError::BeyondSnapshot {
        wanted: horizon,
        committed: Position::ZERO,
    };
    expect_eq(
        rules::TRIM_NEEDS_SNAPSHOT,
        subject.log.trim(horizon),
        Err(beyond),
    );
    let whole = subject.read(Position::ZERO);
    compact(subject, horizon, epoch, &[b"below"]);

    expect_ok(rules::TRIM_KEEPS_RECORDS, subject.log.tail(horizon));
    let kept_entries: Vec<_> = positions.iter().filter(|at| **at >= horizon).collect();
    let read = subject.entries(horizon);
    expect(
        rules::TRIM_KEEPS_RECORDS,
        read.iter().map(|(position, _)| position).eq(kept_entries),
    );
    expect_eq(rules::IDEMPOTENT, subject.must_append(9, 31), horizon);
    // The trim of a former leader may arrive late. An engine may ignore or refuse it.
    let _ = subject.log.trim(earlier);
    for from in [Position::ZERO.next(), earlier] {
        match subject.log.tail(from) {
            Err(ReadError::Trimmed { horizon: first }) => {
                expect(rules::TRIMMED_IS_REPORTED, first <= horizon)
            }
            Err(error) => violated(&format!("{}: {error}", rules::TRIMMED_IS_REPORTED)),
            Ok(_) => {
                let later = whole.iter().filter(|(position, _)| *position >= from);
                expect_eq(
                    rules::TRIMMED_IS_REPORTED,
                    subject.read(from),
                    later.cloned().collect(),
                );
            }
        }
    }
    // The existing reader gets all remaining payloads, or a `Trimmed` error.
    let mut expected = whole.into_iter().skip(1);
    loop {
        match reader.next(TIMEOUT) {
            Ok(Some(TailItem::Payload { position, payload })) => {
                expect_eq(
                    rules::TRIMMED_IS_REPORTED,
                    Some((position, payload)),
                    expected.next(),
                );
            }
            Ok(Some(TailItem::CaughtUp { .. })) => {
                break expect_eq(rules::TRIMMED_IS_REPORTED, None, expected.next());
            }
            Err(ReadError::Trimmed { horizon: first }) => {
                break expect(rules::TRIMMED_IS_REPORTED, first <= horizon);
            }
            Ok(None) => violated(rules::CAUGHT_UP_ONCE),
            Err(error) => violated(&format!("{}: {error}", rules::TRIMMED_IS_REPORTED)),
        }
    }
}

/// Publishes a snapshot, and trims what it covers.
pub(super) fn compact(subject: &Subject, horizon: Position, epoch: Epoch, blocks: &[&[u8]]) {
    let published = put_snapshot(subject, horizon, epoch, blocks);
    expect_ok("a snapshot can be published", published);
    let trimmed = subject.log.trim(horizon);
    expect_ok("positions below a snapshot can be trimmed", trimmed);
}

/// Publishes a snapshot of these blocks.
fn put_snapshot(
    subject: &Subject,
    horizon: Position,
    epoch: Epoch,
    blocks: &[&[u8]],
) -> Result<(), SnapshotError> {
    let mut sink = subject.log.put_snapshot(horizon, epoch)?;
    for block in blocks {
        sink.write_block(block)?;
    }
    sink.commit()
}

/// The horizon and the blocks of the newest snapshot.
fn newest(subject: &Subject) -> Option<(Position, Vec<Vec<u8>>)> {
    let mut source = expect_ok("a snapshot can be found", subject.log.snapshot())?;
    let mut blocks = Vec::new();
    while let Some(block) = expect_ok("a snapshot can be read", source.next_block()) {
        blocks.push(block);
    }
    Some((source.horizon(), blocks))
}
