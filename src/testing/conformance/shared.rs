//! The guarantees of an engine that several processes share.

use super::assertions::{expect_eq, expect_ok, violated};
use super::entries::entry;
use super::retries::retry;
use super::rules;
use super::subject::{Subject, TIMEOUT, append_once};
use crate::ids::Position;
use crate::log::{Guard, Member, Payload, TailItem};
use std::thread;

const WRITERS: u64 = 4;
const ENTRIES: u64 = 25;

/// Checks that concurrent appends on separate connections form one total order. A reader that
/// follows the log meanwhile must miss nothing, and an entry that all writers append must be stored
/// once.
pub fn writers_on_separate_connections_share_one_order(subject: &Subject) {
    let mut tail = subject.tail_on(&*subject.log, Position::ZERO);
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
                    let appended = retry(thread::park_timeout, || {
                        append_once(&*log, &entry, Guard::None)
                    });
                    (expect_ok("an entry is accepted", appended).position, entry)
                };
                let entries = (1..=ENTRIES).flat_map(own_and_common);
                entries.map(append).collect::<Vec<_>>()
            })
        });
        let writers: Vec<_> = writers.collect();
        while (followed.len() as u64) < (WRITERS + 1) * ENTRIES {
            match subject.wait(&mut *tail, TIMEOUT) {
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
