//! Checks the guarantees of a [`Tail`], the reader that follows a log.

use super::assertions::{expect, expect_eq, expect_ok, violated};
use super::entries::{broker, entry};
use super::rules;
use super::subject::{Subject, TIMEOUT, read_to_end};
use crate::ids::Position;
use crate::log::{Append, Guard, Payload, Replayed, Tail, TailItem};
use crate::sync::mpsc;
use std::sync::Arc;
use std::task::{Poll, Wake, Waker};
use std::time::Duration;

/// The number of entries that a new reader has to catch up on. It exceeds the usual page sizes of
/// 1,000 and 1,024, to test an engine's pagination.
const BACKLOG: u64 = 1_100;

/// How many appends are in flight while the backlog is written.
const IN_FLIGHT: usize = 20;

/// How many times a test reads an idle log before it fails because [`Tail::live_at`] has not
/// advanced.
const IDLE_READS: u32 = 300;

/// Checks that a log reader that accepts a waker wakes it when the next entry arrives.
pub fn a_reader_that_waits_is_woken(subject: &Subject) {
    struct Signal(mpsc::Sender<()>);

    impl Wake for Signal {
        fn wake(self: Arc<Self>) {
            let _ = self.0.send(());
        }
    }

    let mut tail = subject.tail(Position::ZERO);
    let (sender, woken) = mpsc::channel();
    let waker = Waker::from(Arc::new(Signal(sender)));
    for (counter, waker) in (1..).zip([waker.clone(), waker]) {
        while let Poll::Ready(item) = tail.poll_ready(&waker) {
            if item.is_none() {
                return;
            }
        }
        // Once all wakers are dropped, the channel closes. So if the log has not kept the waker,
        // the last wait fails at once instead of timing out.
        drop(waker);
        let position = subject.must_append(9, counter);
        expect_ok(rules::WAKER, woken.recv_timeout(TIMEOUT));
        expect_entry(subject, &mut *tail, position, counter);
    }
}

/// Checks that all readers see the same records at the same positions, wherever they start and
/// whichever method of [`Tail`] they call.
#[doc(alias = "readers_see_the_same_log")]
pub fn every_reader_sees_the_same(subject: &Subject) {
    (1..=3).for_each(|n| _ = subject.register(&broker(n)));
    let written = Vec::from_iter((1..=30).map(|n| (subject.must_append(9, n), entry(9, n))));
    expect_eq(
        rules::SAME_RECORDS,
        subject.entries(Position::ZERO),
        written,
    );
    let all = subject.read(Position::ZERO);
    expect(rules::POSITIONS_GROW, all.is_sorted_by(|a, b| a.0 < b.0));
    let own = subject.read_tail(&mut *subject.tail_on(&*subject.log, Position::ZERO));
    expect_eq(rules::SAME_RECORDS, &own, &all);
    for (position, _) in all.iter().step_by(7) {
        for from in [*position, position.next()] {
            let later = all.iter().filter(|(position, _)| *position >= from);
            expect_eq(
                rules::SAME_RECORDS,
                subject.read(from),
                later.cloned().collect(),
            );
        }
    }

    // Each of the other methods may have nothing to return, and leave the next item to `next`.
    let mut tail = subject.tail(Position::ZERO);
    let polled = read_to_end(|| {
        let item = expect_ok("a tail can be read", subject.retry(|| tail.poll()));
        item.unwrap_or_else(|| subject.next_item(&mut *tail))
    });
    expect_eq(rules::SAME_BY_ANY_METHOD, &polled, &all);
    let mut tail = subject.tail(Position::ZERO);
    let ready = read_to_end(|| match tail.poll_ready(Waker::noop()) {
        Poll::Ready(Some(item)) => item,
        _ => subject.next_item(&mut *tail),
    });
    expect_eq(rules::SAME_BY_ANY_METHOD, &ready, &all);
    let positions = all.iter().map(|(position, _)| *position).collect();
    expect_eq(
        rules::SAME_BY_ANY_METHOD,
        replayed_positions(subject),
        positions,
    );
}

fn replayed_positions(subject: &Subject) -> Vec<Position> {
    let mut tail = subject.tail(Position::ZERO);
    let mut positions = Vec::new();
    loop {
        let mut take = |first: Position, replayed: Replayed<'_>| {
            positions.extend((first.get()..replayed.end(first).get()).map(Position::new));
        };
        if !expect_ok(
            "a tail can be read",
            subject.retry(|| tail.replay(&mut take)),
        ) {
            match subject.next_item(&mut *tail) {
                TailItem::Payload { position, .. } => positions.push(position),
                TailItem::CaughtUp { .. } => return positions,
            }
        }
    }
}

/// Checks that a [`Tail`] returns `CaughtUp` exactly once each time it reaches the end of the log,
/// and not before the end of a long backlog. Also checks that [`Tail::live_at`] advances while the
/// log is idle.
#[doc(alias = "tail_reports_caught_up")]
pub fn a_tail_says_when_it_has_caught_up(subject: &Subject) {
    let first = subject.must_append(9, 1);
    let mut tail = subject.tail(first);
    expect_entry(subject, &mut *tail, first, 1);
    let next = expect_caught_up(subject, &mut *tail, first);
    let second = subject.must_append(9, 2);
    expect(rules::CAUGHT_UP_POSITION, next <= second);
    expect_entry(subject, &mut *tail, second, 2);
    expect_caught_up(subject, &mut *tail, second);

    // The first confirmation may still be that of the last entry.
    for _ in 0..2 {
        expect_confirmation(subject, &mut *tail);
    }
    drop(tail);

    write_backlog(subject);
    let joiner = (subject.connect)();
    let read = subject.read_tail(&mut *subject.tail_on(&*joiner, second.next()));
    let entries = read
        .iter()
        .filter(|(_, payload)| matches!(payload, Payload::Entry(_)));
    expect_eq(rules::CAUGHT_UP_AT_END, entries.count() as u64, BACKLOG);
}

#[track_caller]
fn expect_entry(subject: &Subject, tail: &mut dyn Tail, position: Position, counter: u64) {
    let payload = Payload::Entry(entry(9, counter));
    let expected = TailItem::Payload { position, payload };
    expect_eq(
        rules::SAME_RECORDS,
        subject.wait(tail, TIMEOUT),
        Some(expected),
    );
}

/// Checks that `tail` returns `CaughtUp` exactly once, with a next position above `last`, and
/// returns that position.
#[track_caller]
fn expect_caught_up(subject: &Subject, tail: &mut dyn Tail, last: Position) -> Position {
    let TailItem::CaughtUp { next } = subject.next_item(tail) else {
        violated(rules::CAUGHT_UP_ONCE)
    };
    expect(rules::CAUGHT_UP_POSITION, next > last);
    expect_eq(
        rules::CAUGHT_UP_ONCE,
        subject.wait(tail, Duration::ZERO),
        None,
    );
    next
}

/// Reads an idle log until [`Tail::live_at`] advances, and panics if it does not. Both the engine's
/// clock and real time advance meanwhile, because an engine may need either.
fn expect_confirmation(subject: &Subject, tail: &mut dyn Tail) {
    let before = tail.live_at();
    let pause = TIMEOUT / IDLE_READS;
    for _ in 0..IDLE_READS {
        subject.advance(pause);
        subject.wait(tail, pause);
        if tail.live_at() > before {
            return;
        }
    }
    violated(rules::LIVE_AT)
}

fn write_backlog(subject: &Subject) {
    for counters in Vec::from_iter(1..=BACKLOG).chunks(IN_FLIGHT) {
        let appends = counters.iter().map(|counter| Append {
            entry: entry(8, *counter),
            guard: Guard::None,
        });
        let answer = subject
            .log
            .append_batch(appends.collect())
            .wait_for(TIMEOUT);
        // The engine may be too busy for a batch.
        if !matches!(answer, Some(Ok(results)) if results.is_ok()) {
            for counter in counters {
                subject.must_append(8, *counter);
            }
        }
    }
}
