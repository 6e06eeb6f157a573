//! The guarantees of an event log.

use super::assertions::{expect_ok, violated};
use super::entries::{at_limits, broker, entry, entry_of};
use super::subject::{Subject, TIMEOUT};
use crate::ids::{Epoch, Position};
use crate::log::{
    Append, AppendError, AppendRefused, Appended, ENTRY_BYTES_MAX, Guard, Payload, ReadError,
    SnapshotError, TailItem, TrimError,
};
use crate::snapshot::BLOCK_BYTES_MAX;
use crate::sync::mpsc;
use std::sync::Arc;
use std::task::{Poll, Wake, Waker};
use std::time::Duration;

/// A position beyond the end of any log under test.
const BEYOND_END: Position = Position::new(1 << 40);

/// Every position is greater than all before it, also after the whole log was trimmed.
#[doc(alias = "positions_strictly_increase")]
pub fn positions_grow_and_none_is_given_twice(subject: &Subject) {
    let (_, epoch) = subject.lead(&broker(0));
    let mut last = subject.must_append(9, 1);
    for counter in 2..=20 {
        let position = subject.must_append(9, counter);
        assert!(position > last, "{position} after {last}");
        if subject.log.limits().contiguous {
            assert_eq!(position, last.next(), "a contiguous log skips no position");
        }
        last = position;
    }
    let all = last.next();
    put_snapshot(subject, all, epoch, &[b"all"]).unwrap_or_else(|error| {
        violated(&format!("a snapshot can be published: {error}"));
    });
    expect_ok(
        "positions below a snapshot can be trimmed",
        subject.log.trim(all),
    );
    assert!(subject.must_append(9, 21) > last);
}

/// Appends are idempotent: a repeated entry is not appended again, and gets its first position.
#[doc(alias = "append_is_idempotent")]
pub fn an_append_that_is_repeated_is_the_same_append(subject: &Subject) {
    let positions: Vec<_> = (1..=10).map(|n| subject.must_append(9, n)).collect();
    for (counter, &position) in (1..).zip(&positions) {
        let again = expect_ok(
            "a repeated append is answered",
            subject.append(&entry(9, counter), Guard::None),
        );
        let already = true;
        assert_eq!(again, Appended { position, already });
    }
    let read = subject.entries(Position::ZERO);
    let found: Vec<_> = read.iter().map(|(position, _)| *position).collect();
    assert_eq!(found, positions);
}

/// A batch has one result for each entry, in order, and its entries succeed or fail independently.
#[doc(alias = "batch_has_one_result_per_entry")]
pub fn a_batch_says_what_became_of_each_entry(subject: &Subject) {
    subject.must_append(9, 3);
    let append = |counter| Append {
        entry: entry(9, counter),
        guard: Guard::None,
    };
    let answer = subject.log.append_batch((1..=5).map(append).collect());
    let Some(Ok(results)) = answer.wait_for(TIMEOUT) else {
        violated("a batch is answered");
    };
    assert_eq!(results.iter().count(), 5);
    for (counter, result) in (1..).zip(results.iter()) {
        // Repeating the append returns the entry's position.
        let position = subject.must_append(9, counter);
        if !matches!(result, Err(AppendError::Unknown(_))) {
            assert_eq!(expect_ok("an entry is accepted", result).position, position);
        }
    }
    assert_eq!(subject.entries(Position::ZERO).len(), 5);
}

/// A tail that takes a waker wakes it for the next entry.
pub fn a_reader_that_waits_is_woken(subject: &Subject) {
    struct Signal(mpsc::Sender<()>);

    impl Wake for Signal {
        fn wake(self: Arc<Self>) {
            let _ = self.0.send(());
        }
    }

    let (sender, woken) = mpsc::channel();
    let waker = Waker::from(Arc::new(Signal(sender)));
    let mut tail = expect_ok("a log can be read", subject.log.tail(Position::ZERO));
    for counter in 1..=2 {
        while let Poll::Ready(item) = tail.poll_ready(&waker) {
            if item.is_none() {
                return;
            }
        }
        let position = subject.must_append(9, counter);
        expect_ok("the waker is woken", woken.recv_timeout(TIMEOUT));
        let payload = Payload::Entry(entry(9, counter));
        assert_eq!(
            tail.next(TIMEOUT),
            Ok(Some(TailItem::Payload { position, payload }))
        );
    }
}

/// An engine that checks guards refuses an entry whose session or epoch has ended. An entry that is
/// already in the log stays there, and its append is acknowledged again.
#[doc(alias = "stale_guard_is_refused")]
pub fn a_guard_that_does_not_hold_is_refused(subject: &Subject) {
    if !subject.log.limits().guards {
        return;
    }
    let fenced = || Err(AppendError::Refused(AppendRefused::Fenced));
    let (leader, epoch) = subject.lead(&broker(0));
    let by_leader = |counter| entry_of(leader.clone(), counter);
    let session = Guard::Session(leader.session);
    let lead = Guard::Epoch(epoch);
    expect_ok(
        "a session may append",
        subject.append(&by_leader(1), session),
    );
    expect_ok("a leader may append", subject.append(&by_leader(2), lead));

    expect_ok("a leader can resign", subject.registry.resign(epoch));
    assert_eq!(subject.append(&by_leader(3), lead), fenced());
    expect_ok(
        "a session outlives its epoch",
        subject.append(&by_leader(3), session),
    );

    let again = expect_ok(
        "a former leader can campaign again",
        subject.registry.campaign(leader.session),
    );
    let lead_again = again.map_or(Guard::None, Guard::Epoch);
    expect_ok(
        "a leader may append in its new epoch",
        subject.append(&by_leader(4), lead_again),
    );
    assert_eq!(subject.append(&by_leader(5), lead), fenced());

    expect_ok("a session can end", subject.registry.leave(leader.session));
    assert_eq!(subject.append(&by_leader(5), session), fenced());
    assert_eq!(subject.append(&by_leader(5), lead_again), fenced());
    let first = subject.append(&by_leader(1), session);
    assert!(expect_ok("an accepted entry is acknowledged again", first).already);
}

/// All readers see the same payloads at the same positions, from wherever they begin.
#[doc(alias = "readers_see_the_same_log")]
pub fn every_reader_sees_the_same(subject: &Subject) {
    (1..=3).for_each(|n| _ = subject.register(&broker(n)));
    (1..=30).for_each(|n| _ = subject.must_append(9, n));
    let all = subject.read(Position::ZERO);
    let counters = all.iter().filter_map(|(_, payload)| match payload {
        Payload::Entry(entry) => Some(entry.counter),
        Payload::Member(_) => None,
    });
    assert!(counters.eq(1..=30), "each entry once, in order");
    assert!(all.is_sorted_by(|a, b| a.0 < b.0), "positions grow");
    for (index, (position, _)) in all.iter().enumerate().step_by(7) {
        assert!(subject.read(*position).iter().eq(all.iter().skip(index)));
        let later = subject.read(position.next());
        assert!(later.iter().eq(all.iter().skip(index + 1)));
    }
}

/// A tail reports once that it has caught up after the last payload, and again after later
/// payloads.
#[doc(alias = "tail_reports_caught_up")]
pub fn a_tail_says_when_it_has_caught_up(subject: &Subject) {
    let first = subject.must_append(9, 1);
    let mut tail = expect_ok("a log can be read", subject.log.tail(first));
    let mut next = |limit| expect_ok("a tail can be read", tail.next(limit));
    let item = |position, counter| {
        let payload = Payload::Entry(entry(9, counter));
        Some(TailItem::Payload { position, payload })
    };
    let caught_up = |item: Option<TailItem>, last: Position| match item {
        Some(TailItem::CaughtUp { next }) => next > last,
        _ => false,
    };
    assert_eq!(next(TIMEOUT), item(first, 1));
    assert!(caught_up(next(TIMEOUT), first));
    assert_eq!(next(Duration::ZERO), None);
    let second = subject.must_append(9, 2);
    assert_eq!(next(TIMEOUT), item(second, 2));
    assert!(caught_up(next(TIMEOUT), second));
    assert_eq!(next(Duration::ZERO), None);
}

/// Each limit is exact: an entry beyond it is refused without a trace, and the largest one within
/// it is accepted.
#[doc(alias = "entry_limits_are_exact")]
pub fn what_is_too_large_is_refused_and_the_largest_is_taken(subject: &Subject) {
    assert_eq!(subject.log.limits().entry_bytes_max, ENTRY_BYTES_MAX);
    let mut taken = Vec::new();
    for limit in at_limits() {
        let refused = subject.append(&limit.beyond, Guard::None);
        assert_eq!(refused, Err(AppendError::Refused(limit.refusal)));
        assert_eq!(subject.entries(Position::ZERO), taken);
        let appended = subject.append(&limit.within, Guard::None);
        let position = expect_ok("the largest entry is accepted", appended).position;
        taken.push((position, limit.within));
        assert_eq!(subject.entries(Position::ZERO), taken);
    }
}

/// The blocks of a snapshot are read back unchanged, whatever they contain.
pub fn a_snapshot_is_read_as_it_was_written(subject: &Subject) {
    assert_eq!(newest(subject), None);
    let (_, epoch) = subject.lead(&broker(0));
    let horizon = subject.must_append(9, 1).next();
    let large: Vec<u8> = (0..=u8::MAX).cycle().take(BLOCK_BYTES_MAX).collect();
    let blocks: [&[u8]; 5] = [b"first", &[], &large, &large, &[0]];
    expect_ok(
        "a leader can publish a snapshot",
        put_snapshot(subject, horizon, epoch, &blocks),
    );
    let written = blocks.iter().map(|block| block.to_vec()).collect();
    assert_eq!(newest(subject), Some((horizon, written)));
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
    assert_eq!(newest(subject), None);
    let unfinished = begin(second);
    expect_ok(
        "a lower snapshot can commit first",
        put_snapshot(subject, first, epoch, &[b"1"]),
    );
    assert_eq!(newest(subject), Some((first, vec![b"1".to_vec()])));
    expect_ok("a higher snapshot can commit later", unfinished.commit());
    assert_eq!(
        newest(subject),
        Some((second, vec![b"half of it".to_vec()]))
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
    assert_eq!(put(*two, unused), Err(SnapshotError::Fenced));
    let beyond = put(BEYOND_END, epoch);
    assert!(
        matches!(beyond, Err(SnapshotError::BeyondEnd { wanted: BEYOND_END, end }) if end > *four)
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
    assert_eq!(late.commit(), stale(*two));
    assert_eq!(put(*three, epoch), stale(*three));
    assert_eq!(put(*one, epoch), stale(*one));
    assert_eq!(newest(subject).map(|(horizon, _)| horizon), Some(*three));

    // A superseded leader cannot publish.
    let superseded = expect_ok(
        "a leader can begin a snapshot",
        subject.log.put_snapshot(*four, epoch),
    );
    expect_ok("a leader can leave", subject.registry.leave(leader.session));
    subject.lead(&broker(1));
    assert_eq!(superseded.commit(), Err(SnapshotError::Fenced));
    assert_eq!(newest(subject).map(|(horizon, _)| horizon), Some(*three));
}

/// Nothing above the horizon is trimmed. A reader that asks for trimmed positions, initially or
/// later, gets an error with the first retained position. No reader silently skips entries.
#[doc(alias = "lagging_reader_gets_trimmed_error")]
pub fn a_reader_that_fell_behind_is_told_where_to_go_on(subject: &Subject) {
    let (_, epoch) = subject.lead(&broker(0));
    let positions: Vec<_> = (1..=40).map(|n| subject.must_append(9, n)).collect();
    let mut reader = expect_ok("a log can be read", subject.log.tail(Position::ZERO));
    let first_item = expect_ok("a tail can be read", reader.next(TIMEOUT));
    assert!(matches!(first_item, Some(TailItem::Payload { .. })));
    let Some(&horizon) = positions.get(30) else {
        return;
    };
    let beyond = TrimError::BeyondSnapshot {
        wanted: horizon,
        committed: Position::ZERO,
    };
    assert_eq!(subject.log.trim(horizon), Err(beyond));
    let whole = subject.read(Position::ZERO);
    expect_ok(
        "a snapshot can be published",
        put_snapshot(subject, horizon, epoch, &[b"below"]),
    );
    expect_ok(
        "positions below a snapshot can be trimmed",
        subject.log.trim(horizon),
    );

    let kept_entries: Vec<_> = positions.iter().filter(|at| **at >= horizon).collect();
    let read = subject.entries(horizon);
    assert!(read.iter().map(|(position, _)| position).eq(kept_entries));
    match subject.log.tail(Position::ZERO.next()) {
        Err(ReadError::Trimmed { horizon: first }) => assert!(first <= horizon),
        Err(error) => violated(&format!(
            "reading a trimmed position returns `Trimmed`: {error}"
        )),
        Ok(_) => assert_eq!(subject.read(Position::ZERO.next()), whole),
    }
    // The existing reader gets all remaining payloads, or a `Trimmed` error.
    let mut expected = whole.into_iter().skip(1);
    loop {
        match reader.next(TIMEOUT) {
            Ok(Some(TailItem::Payload { position, payload })) => {
                assert_eq!(expected.next(), Some((position, payload)));
            }
            Ok(Some(TailItem::CaughtUp { .. })) => break assert_eq!(expected.next(), None),
            Err(ReadError::Trimmed { horizon: first }) => break assert!(first <= horizon),
            Ok(None) => violated("a tail reports that it has caught up"),
            Err(error) => violated(&format!(
                "a reader that fell behind gets `Trimmed`: {error}"
            )),
        }
    }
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
