//! Checks how trimming the log affects readers that have fallen behind or that join later.

use super::assertions::{expect, expect_eq, expect_ok, violated};
use super::entries::broker;
use super::rules;
use super::subject::{Subject, TIMEOUT};
use super::upload::{compact, download};
use crate::ids::Position;
use crate::log::{EventLog, Payload, ReadError, Tail, TailItem, TrimError};
use std::sync::Arc;

pub(super) const BLOCK: &[u8] = b"all below";

/// Checks that a trim removes only records that a snapshot covers, and that a new process can
/// continue from that snapshot. A reader that needs removed records, when it starts or later, must
/// get [`ReadError::Trimmed`] and never silently skip them.
#[doc(alias = "lagging_reader_gets_trimmed_error")]
pub fn a_reader_that_fell_behind_is_told_where_to_go_on(subject: &Subject) {
    let (_, epoch) = subject.lead(&broker(0));
    let append = |counter| subject.must_append(9, counter);
    let mut positions = vec![append(1)];
    // These readers stop before the log grows, so they cannot have buffered the later entries.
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

/// Connects, loads the snapshot and returns the records after it, as a new broker would. Panics
/// with `rule` unless the snapshot has the expected `horizon` and contents.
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

/// Checks that reading from the trimmed position `from` either fails with `Trimmed` or skips no
/// record. `whole` has the records from before the trim, of which those from `kept` on must be
/// retained.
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

/// A log reader on its own connection that stops reading while the log grows and is trimmed.
struct PausedReader {
    tail: Box<dyn Tail>,
    next: Position,
    _connection: Arc<dyn EventLog>,
}

impl PausedReader {
    /// Opens a reader at the start of the log, and pauses it after `items` records or when it has
    /// caught up.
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

    /// Resumes reading, and checks that the reader gets the remaining records of `whole` in order,
    /// unless it fails with `Trimmed` at a horizon no higher than `kept`.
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
