//! Notices and signals: what the log stores besides changes of ownership.

use crate::support::book::{MIDDLE, changes, compacted, lower};
use crate::support::*;
use deedbook::ids::{Holder, SessionToken};
use deedbook::internal::EntryClass;
use deedbook::state::{Body, Record};
use deedbook::storage::MemoryStorage;
use deedbook::table::{Feed, Notice, Table};
use std::sync::Arc;
use std::time::Duration;

#[test]
fn reader_and_fast_replay_tell_notices_from_rejections() {
    let notice = |bundle| Notice::Served.to_change(&bundle, &broker("a"), at(1));
    let of_later_release = Record::Releasing {
        source: Holder::new(
            broker("deedbook-signals:notice-1:new"),
            SessionToken::new(0),
        ),
        destination: Some(broker("a")),
    };
    let mixed = vec![notice(lower()), change(&bundle(MIDDLE, u32::MAX), 0, None)];
    let cases = [
        ("a2", create("t/n", &[MIDDLE], 0), "accepted"),
        ("a2", create("t/n", &[], 0), "rejected"),
        ("a2", changes(0, Some(free())), "rejected"),
        ("a2", Body::Changes(mixed), "rejected"),
        ("a1", Body::Changes(vec![notice(lower())]), "rejected"),
        ("a2", Body::Changes(vec![notice(lower())]), "notice"),
        ("a2", Body::Changes(vec![notice(bundle(1, 2))]), "notice"),
        ("a2", changes(0, Some(of_later_release)), "notice"),
        ("a2", Body::Changes(Vec::new()), "notice"),
    ];
    let storage = MemoryStorage::new();
    let log = files::builder(&storage).open().unwrap();
    let mut table = Table::default();
    for (author, body, expected) in cases {
        let mut entry = entry(author, None, body);
        entry.counter = log.end().get();
        let applied = table.apply(log.end(), &entry).unwrap().unwrap();
        let class = match EntryClass::of(&entry, &applied) {
            EntryClass::Accepted => "accepted",
            EntryClass::Rejected(_) => "rejected",
            EntryClass::Notice => "notice",
        };
        assert_eq!(class, expected, "{entry:?}");
        drop(files::append(&log, &Arc::new(entry)));
        log.drive();
    }

    let mut table = Table::default();
    let read_only = files::builder(&storage).open_read_only().unwrap();
    let mut feed = Feed::new(Arc::new(read_only), table.next());
    while table.next() < log.end() {
        feed.replay(&mut table, log.end(), Duration::ZERO).unwrap();
    }
    let tally = feed.tally();
    assert_eq!(
        (tally.accepted, tally.conflicts(), tally.notices),
        (1, 4, 4)
    );
}

/// The end of a signal is a removal, so it decides the verdict of a delayed creation.
#[test]
fn snapshot_of_facts_and_rows_gives_the_same_verdicts_around_a_signal() {
    let signal = "deedbook-signals/balancing-off";
    let mut tables = vec![Table::default()];
    for (body, is_accepted) in [
        (create(signal, &[], 0), true),
        (create(signal, &[], 0), false),
        (delete(signal), true),
        (end(signal), true),
        (create("t/delayed", &[], 3), false),
    ] {
        let entry = entry("a1", Some(1), body);
        for table in &mut tables {
            let applied = table.apply(table.next(), &entry).unwrap().unwrap();
            assert_eq!(applied.outcome.is_ok(), is_accepted, "{entry:?}");
        }
        tables.push(compacted(&tables[0]));
        assert!(
            tables
                .iter()
                .all(|table| table.facts() == tables[0].facts())
        );
    }
}
