//! What other processes see of a trim: those that have fallen behind, and those that join later.

use super::assertions::{expect, expect_eq, expect_ok, violated};
use super::entries::broker;
use super::rules;
use super::subject::{Subject, TIMEOUT};
use super::upload::{compact, download};
use crate::ids::Position;
use crate::log::{EventLog, Payload, ReadError, Tail, TailItem, TrimError};
use std::sync::Arc;

pub(super) const BLOCK: &[u8] = b"all below";

/// Nothing above the horizon is trimmed, and a new process can continue from the snapshot. A reader
/// that asks for trimmed positions, initially or later, gets an error. No reader silently skips
/// entries.
#[doc(alias = "lagging_reader_gets_trimmed_error")]
pub fn a_reader_that_fell_behind_is_told_where_to_go_on(subject: &Subject) {
    let (_, epoch) = subject.lead(&broker(0));
    let append = |counter| subject.must_append(9, counter);
    let mut positions = vec![append(1)];
    // These readers stop before the log grows, so no page of theirs can hold what is trimmed.
    let paused = [0, 1, usize::MAX].map(|items| PausedReader::after(subject, items));
    let paused_until_empty = PausedReader::after(subject, usize::MAX);
    positions.extend((2..=40).map(append));
    let [
        Some(earlier),
        Some(middle),
        Some(removed),
        Some(kept),
        Some(last),
    ] = [10, 20, 29, 30, 39].map(|index| positions.get(index).copied())
    else {
        return;
    };
    let beyond = TrimError::BeyondSnapshot {
        wanted: middle,
        committed: Position::ZERO,
    };
    expect_eq(
        rules::TRIM_NEEDS_SNAPSHOT,
        subject.trim(middle),
        Err(beyond),
    );
    let whole = subject.read(Position::ZERO);

    // A compactor chooses the position after a record, which may lie in a gap.
    for horizon in [middle, removed.next()] {
        compact(subject, horizon, epoch, &[BLOCK]);
        let read = join(subject, rules::SNAPSHOT_UNCHANGED, horizon);
        expect_eq(
            rules::TRIM_KEEPS_RECORDS,
            read.as_slice(),
            starting_at(&whole, horizon),
        );
    }
    expect_eq(rules::IDEMPOTENT, append(31), kept);
    // The trim of a former leader may arrive late. An engine may ignore or refuse it.
    let _ = subject.trim(earlier);
    for log in [&*subject.log, subject.other()] {
        for from in [Position::ZERO, Position::ZERO.next(), earlier, removed] {
            expect_trimmed_or_whole(subject, log, from, &whole, kept);
        }
    }
    for reader in paused {
        reader.resume(subject, &whole, kept);
    }

    // After a trim of all records, no later one reveals that some are missing.
    compact(subject, last.next(), epoch, &[BLOCK]);
    let read = join(subject, rules::SNAPSHOT_UNCHANGED, last.next());
    expect_eq(
        rules::SAME_RECORDS,
        read.as_slice(),
        starting_at(&whole, last.next()),
    );
    paused_until_empty.resume(subject, &whole, Position::new(u64::MAX));
}

/// Does what a new broker does: connects, loads the snapshot, and reads the records after it.
/// `rule` requires that the snapshot has this horizon.
pub(super) fn join(subject: &Subject, rule: &str, horizon: Position) -> Vec<(Position, Payload)> {
    let log = (subject.connect)();
    expect_eq(rules::SAME_ID, log.id(), subject.log.id());
    expect_eq(
        rule,
        download(subject, &*log),
        Some((horizon, vec![BLOCK.to_vec()])),
    );
    let tail = subject.retry(|| log.tail(horizon));
    subject.read_tail(&mut *expect_ok(rules::TRIM_KEEPS_RECORDS, tail))
}

/// Opens a tail below the horizon. `whole` has the records from before the trim, of which those from
/// `kept` on must be retained.
pub(super) fn expect_trimmed_or_whole(
    subject: &Subject,
    log: &dyn EventLog,
    from: Position,
    whole: &[(Position, Payload)],
    kept: Position,
) {
    match subject.retry(|| log.tail(from)) {
        Err(ReadError::Trimmed { horizon }) => expect(rules::TRIMMED_IS_REPORTED, horizon <= kept),
        tail => {
            let read = subject.read_tail(&mut *expect_ok(rules::TRIMMED_IS_REPORTED, tail));
            expect(
                rules::TRIMMED_IS_REPORTED,
                read.starts_with(starting_at(whole, from)),
            );
        }
    }
}

fn starting_at(records: &[(Position, Payload)], from: Position) -> &[(Position, Payload)] {
    records
        .split_at(records.partition_point(|(position, _)| *position < from))
        .1
}

/// The tail of a process that does not read for a while.
struct PausedReader {
    tail: Box<dyn Tail>,
    next: Position,
    _connection: Arc<dyn EventLog>,
}

impl PausedReader {
    /// Reads this many items from the start, or until it has caught up.
    fn after(subject: &Subject, items: usize) -> Self {
        let connection = (subject.connect)();
        let mut next = Position::ZERO;
        let mut tail = subject.tail_on(&*connection, next);
        for _ in 0..items {
            match subject.next_item(&mut *tail) {
                TailItem::Payload { position, .. } => next = position.next(),
                TailItem::CaughtUp { .. } => break,
            }
        }
        Self {
            tail,
            next,
            _connection: connection,
        }
    }

    /// Expects all remaining records of `whole`, or `Trimmed` in place of one.
    fn resume(mut self, subject: &Subject, whole: &[(Position, Payload)], kept: Position) {
        let rule = rules::TRIMMED_IS_REPORTED;
        for expected in starting_at(whole, self.next) {
            let mut item = subject.retry(|| self.tail.next(TIMEOUT));
            // The server may have sent this before the log grew.
            if matches!(item, Ok(Some(TailItem::CaughtUp { next })) if next <= expected.0) {
                item = subject.retry(|| self.tail.next(TIMEOUT));
            }
            match item {
                Ok(Some(TailItem::Payload { position, payload })) => {
                    expect_eq(rule, &(position, payload), expected);
                }
                Err(ReadError::Trimmed { horizon }) => return expect(rule, horizon <= kept),
                Ok(_) => violated(&format!("{rule}: the tail ends before {}", expected.0)),
                Err(error) => violated(&format!("{rule}: {error}")),
            }
        }
    }
}
