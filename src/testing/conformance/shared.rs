//! The guarantees of an engine that several processes share.

use super::assertions::{expect_ok, violated};
use super::entries::{broker, entry};
use super::subject::{Subject, TIMEOUT, append_to};
use crate::ids::Position;
use crate::log::{Guard, Payload, TailItem};
use crate::registry::Error;
use std::thread;

const WRITERS: u64 = 4;
const ENTRIES: u64 = 25;

/// Writers on separate connections get one order. A reader that follows meanwhile misses nothing,
/// and an entry that all of them append is in the log once.
pub fn writers_on_separate_connections_share_one_order(subject: &Subject) {
    let mut tail = expect_ok("a log can be read", subject.log.tail(Position::ZERO));
    let mut followed = Vec::new();
    let mut acknowledged: Vec<_> = thread::scope(|scope| {
        let writers = (1..=WRITERS).map(|writer| {
            let log = (subject.connect)();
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
                None => violated("a reader that follows the log misses no entry"),
            }
        }
        let results = writers.into_iter().map(|writer| writer.join());
        results
            .flat_map(|appended| appended.unwrap_or_else(|_| violated("every writer finishes")))
            .collect()
    });
    acknowledged.sort_by_key(|(position, _)| *position);
    acknowledged.dedup();
    assert_eq!(followed, acknowledged);
    assert_eq!(subject.entries(Position::ZERO), acknowledged);
}

/// After an outage longer than a session, the same connection works again, nothing acknowledged is
/// lost, and positions and tokens continue to grow. The session may have survived or not.
pub fn an_outage_longer_than_a_session_loses_nothing(subject: &Subject) {
    let ttl = subject.registry.ttl();
    let session = subject.register(&broker(1));
    let before = subject.must_append(9, 1);
    (subject.outage)(ttl.mul_f64(1.2));
    let renewed = (0..100).find_map(|_| match subject.registry.renew(session) {
        Err(Error::Unavailable(_)) => {
            (subject.advance_time)(ttl / 10);
            None
        }
        answer => Some(answer),
    });
    let Some(renewed) = renewed else {
        violated("the engine reconnects after an outage")
    };
    let listed = expect_ok("members can be listed", subject.registry.members());
    assert_eq!(listed.is_alive(session), renewed.is_ok());
    assert_eq!(subject.must_append(9, 1), before, "a retry is recognised");
    let after = subject.must_append(9, 2);
    let all = [(before, entry(9, 1)), (after, entry(9, 2))];
    assert_eq!(subject.entries(Position::ZERO), all);
    assert!(subject.register(&broker(2)) > session);
}
