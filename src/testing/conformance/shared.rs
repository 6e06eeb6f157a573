//! The guarantees of an engine that several processes share.

use super::assertions::{expect, expect_eq, expect_ok, violated};
use super::entries::{broker, entry};
use super::rules;
use super::subject::{Subject, TIMEOUT, append_to};
use crate::clock::{BootClock, Clock};
use crate::ids::Position;
use crate::log::{Guard, Member, Payload, ReadError, Tail, TailItem};
use crate::registry::Error;
use std::thread;
use std::time::Duration;

const WRITERS: u64 = 4;
const ENTRIES: u64 = 25;

/// The pause after a failed read.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Writers on separate connections get one order. A reader that follows meanwhile misses nothing,
/// and an entry that all of them append is in the log once.
pub fn writers_on_separate_connections_share_one_order(subject: &Subject) {
    let mut tail = expect_ok("a log can be read", subject.log.tail(Position::ZERO));
    let openings = || {
        let records = subject.read(Position::ZERO).into_iter();
        records
            .filter(|(_, payload)| *payload == Payload::Member(Member::Opened))
            .count()
    };
    let openings_before = openings();
    let mut followed = Vec::new();
    let mut acknowledged: Vec<_> = thread::scope(|scope| {
        let writers = (1..=WRITERS).map(|writer| {
            let log = (subject.connect)();
            expect_eq(rules::SAME_ID, log.id(), subject.log.id());
            scope.spawn(move || {
                let own_and_common = |counter| [entry(writer, counter), entry(99, counter)];
                let append = |entry| {
                    let appended = append_to(&*log, &entry, Guard::None);
                    (expect_ok("an entry is accepted", appended).position, entry)
                };
                let entries = (1..=ENTRIES).flat_map(own_and_common);
                entries.map(append).collect::<Vec<_>>()
            })
        });
        let writers: Vec<_> = writers.collect();
        while (followed.len() as u64) < (WRITERS + 1) * ENTRIES {
            match expect_ok("a tail can be read", tail.next(TIMEOUT)) {
                Some(TailItem::Payload {
                    position,
                    payload: Payload::Entry(entry),
                }) => followed.push((position, entry)),
                Some(_) => {}
                None => violated(rules::SAME_RECORDS),
            }
        }
        let results = writers.into_iter().map(|writer| writer.join());
        results
            .flat_map(|appended| appended.unwrap_or_else(|_| violated("every writer finishes")))
            .collect()
    });
    acknowledged.sort_by_key(|(position, _)| *position);
    acknowledged.dedup();
    expect_eq(rules::SAME_RECORDS, &followed, &acknowledged);
    expect_eq(
        rules::SAME_RECORDS,
        subject.entries(Position::ZERO),
        acknowledged,
    );
    expect_eq(rules::CONNECTING_ENDS_NOTHING, openings(), openings_before);
}

/// After an outage longer than a session, the same connection works again, nothing acknowledged is
/// lost, and positions, tokens and epochs continue to grow. The session may have survived or not.
pub fn an_outage_longer_than_a_session_loses_nothing(subject: &Subject) {
    let ttl = subject.registry.ttl();
    let session = subject.register(&broker(1));
    let epoch = subject.elect(session);
    let before = subject.must_append(9, 1);
    let mut tail = subject.tail(before.next());
    (subject.outage)(ttl.mul_f64(1.2));
    let renewed = (0..100).find_map(|_| match subject.registry.renew(session) {
        Err(Error::Unavailable(_)) => {
            subject.advance(ttl / 10);
            None
        }
        answer => Some(answer),
    });
    let Some(renewed) = renewed else {
        violated(rules::RECONNECTS)
    };
    expect_eq(
        rules::NEVER_REVIVED,
        subject.members().is_alive(session),
        renewed.is_ok(),
    );
    // A retry would write a lost entry again, so the log is read first.
    let mut all = vec![(before, entry(9, 1))];
    expect_eq(rules::DURABLE, &subject.entries(Position::ZERO), &all);
    expect_eq(rules::IDEMPOTENT, subject.must_append(9, 1), before);
    let after = subject.must_append(9, 2);
    expect(rules::POSITIONS_GROW, after > before);
    all.push((after, entry(9, 2)));
    expect_eq(rules::SAME_RECORDS, subject.entries(Position::ZERO), all);
    if subject.log.is_on_server() {
        expect_eq(rules::RECONNECTS, next_entry(subject, &mut *tail), after);
    }

    expect_ok("any epoch can be ended", subject.registry.resign(epoch));
    let (successor, next_epoch) = subject.lead(&broker(2));
    expect(rules::TOKENS_GROW, successor.session > session);
    expect(rules::EPOCHS_GROW, next_epoch > epoch);
}

/// The position of the next entry of a tail that may still have to reconnect.
fn next_entry(subject: &Subject, tail: &mut dyn Tail) -> Position {
    let deadline = BootClock.now().after(2 * TIMEOUT);
    while BootClock.now() < deadline {
        match tail.next(RETRY_PAUSE) {
            Ok(Some(TailItem::Payload {
                position,
                payload: Payload::Entry(_),
            })) => return position,
            Ok(_) | Err(ReadError::Unavailable { .. }) => subject.advance(RETRY_PAUSE),
            Err(error) => violated(&format!("{}: {error}", rules::RECONNECTS)),
        }
    }
    violated(rules::RECONNECTS)
}
