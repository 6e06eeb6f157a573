//! A reader that does not need the effect of each entry gets the same table as all others. It reads
//! entries by reference, in series or in parts, or all existing ones at once.

use crate::support;
use crate::support::at;
use crate::support::cases::case_count;
use crate::support::files;
use crate::support::history::{Step, World, steps};
use deedbook::ids::{BundleId, Cuts, Holder, KeyRange, Position, SessionToken};
use deedbook::log::file::FileLog;
use deedbook::log::{EventLog, Member, MemberLog, Payload, TailItem};
use deedbook::state::{Body, Change, Entry, Record};
use deedbook::storage::{MemoryStorage, Storage};
use deedbook::table::{Feed, FeedItem, Reader, ReaderEvent, Replay, RowChange, Table, Tally};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Writes a history with this many records in a frame. Membership records fill the gaps.
fn write(log: &FileLog, steps: &[Step], group: usize) {
    let mut end = log.end();
    let mut waiting = 0;
    let mut world = World::starting_after(end.previous().get());
    for step in steps {
        let written = world.write(step);
        for _ in end.get()..written.position {
            let broker = support::broker("passer-by");
            drop(log.append_member(Member::Joined { broker }));
            waiting += 1;
        }
        drop(files::append(log, &Arc::new(written.entry)));
        waiting += 1;
        end = at(written.position + 1);
        if waiting >= group {
            log.drive();
            waiting = 0;
        }
    }
    log.drive();
    assert_eq!(log.end(), end);
}

/// The table of everything before a position, built entry by entry.
fn table_at(log: &dyn EventLog, end: Position) -> Table {
    let mut table = Table::default();
    for (position, payload) in files::read_all(log, Position::ZERO.next()).unwrap() {
        match payload {
            _ if position >= end => break,
            Payload::Entry(entry) => _ = table.apply(position, &entry).unwrap(),
            Payload::Member(_) => table.skip(position),
        }
    }
    table
}

/// The bundles that are in flight, and those that are held.
fn indexed_bundles(table: &Table) -> [BTreeSet<&BundleId>; 2] {
    let held = table.holders().flat_map(|holder| table.held_by(holder));
    [
        table.in_flight().map(|(bundle, _)| bundle).collect(),
        held.map(|(bundle, _)| bundle).collect(),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(case_count(256)))]

    #[test]
    fn partial_replays_give_the_same_tables(
        steps in steps(1..120),
        ends in vec(any::<Index>(), 0..4),
        group in 1..40_usize,
        is_live in any::<bool>(),
    ) {
        let storage = MemoryStorage::new();
        let log = Arc::new(files::builder(&storage).segment_bytes(4 << 10).open().unwrap());
        write(&log, &steps, group);
        let log: Arc<dyn EventLog> = if is_live {
            log
        } else {
            Arc::new(files::builder(&storage).open_read_only().unwrap())
        };
        let whole = table_at(&*log, at(u64::MAX));
        let positions = usize::try_from(whole.next().get()).unwrap();
        let mut ends: Vec<_> = ends.iter().map(|end| at(end.index(positions) as u64)).collect();
        ends.sort_unstable();
        ends.push(whole.next());

        let mut table = Table::default();
        let mut count = 0;
        let mut feed = Feed::new(Arc::clone(&log), table.next());
        for end in ends {
            while table.next() < end {
                match feed.replay(&mut table, end, Duration::ZERO).unwrap() {
                    Replay::Read(entries) => count += entries,
                    other => prop_assert!(false, "{other:?} at {}", table.next()),
                }
            }
            let expected = table_at(&*log, end);
            prop_assert_eq!(table.next(), expected.next());
            prop_assert_eq!(table.digest(), expected.digest());
            // From here on the table keeps its sets of rows.
            prop_assert_eq!(indexed_bundles(&table), indexed_bundles(&expected));
        }
        prop_assert_eq!(count, steps.len() as u64);
        let end = feed.replay(&mut table, at(u64::MAX), Duration::ZERO);
        prop_assert_eq!(end, Ok(Replay::CaughtUp));
    }

    #[test]
    fn replay_reports_the_same_changes_and_counts_as_a_reader(
        steps in steps(1..120),
        group in 1..40_usize,
        snapshot_at in any::<Option<Index>>(),
    ) {
        let storage = MemoryStorage::new();
        let log = files::builder(&storage).segment_bytes(4 << 10).open().unwrap();
        write(&log, &steps, group);
        if let Some(index) = snapshot_at {
            let horizon = at(2 + index.index(log.end().get() as usize - 1) as u64);
            let sink = log.put_snapshot(horizon, files::lead(&log).unwrap()).unwrap();
            table_at(&log, horizon).save(sink, horizon).unwrap();
        }
        let log = Arc::new(files::builder(&storage).open_read_only().unwrap());

        let mut expected = Vec::new();
        let mut counts = [0; 3];
        let mut reader = Reader::new(log.clone());
        while let Some(event) = reader.poll().unwrap() {
            let (kind, position, rows) = match event {
                ReaderEvent::Applied { applied, .. } => match applied.outcome {
                    Ok(rows) => (Some(0), applied.position, rows),
                    Err(_) => (Some(1), applied.position, Vec::new()),
                },
                ReaderEvent::Member { position, .. } => (Some(2), position, Vec::new()),
                ReaderEvent::Jumped { to, changes, .. } => (None, to.previous(), changes),
                ReaderEvent::CaughtUp { .. } => break,
            };
            kind.into_iter().for_each(|kind| counts[kind] += 1);
            expected.extend(rows.into_iter().map(|row| (position, row)));
        }

        let mut table = Table::default();
        let mut found = Vec::new();
        let mut feed = Feed::new(log, table.next());
        while table.next() < reader.table().next() {
            feed.replay_changes(&mut table, at(u64::MAX), Duration::ZERO, |at, bundle, old, new| {
                let bundle = bundle.clone();
                let before = old.cloned();
                let after = new.cloned();
                found.push((at, RowChange { bundle, before, after }));
            })
            .unwrap();
        }
        prop_assert_eq!(found, expected);
        let Tally { records, accepted, rejected, .. } = feed.tally();
        prop_assert_eq!([accepted, rejected, records - accepted - rejected], counts);
    }
}

/// A log that is long enough to be read ahead, in several segments that number names differently.
/// Each change counts only if the one before it of the same bundle did.
fn long_log(storage: &MemoryStorage) -> Arc<dyn EventLog> {
    let log = files::builder(storage)
        .segment_bytes(128 << 10)
        .open()
        .unwrap();
    let cuts = Cuts::even(KeyRange::FULL, 3001).unwrap();
    let namespace = files::bundle(0).namespace().clone();
    let bundles: Vec<_> = BundleId::new(namespace.clone(), KeyRange::FULL)
        .children(&cuts)
        .collect();
    let create = Body::CreateNamespace {
        namespace,
        cuts: Some(cuts),
        applied: at(0),
    };
    let created = files::append_now(&log, &Arc::new(support::entry("a2", None, create)));
    assert_eq!(created.unwrap().position, at(2));
    let brokers: Vec<_> = (0..7).map(files::broker).collect();
    for (counter, bundle) in (0..50_000_u64).zip(bundles.iter().cycle()) {
        // The destination passes the bundle on.
        let [author, destination] =
            [counter, counter + 3001].map(|turn| brokers[turn as usize % 7].clone());
        let change = Change {
            bundle: bundle.clone(),
            expected: at(counter.saturating_sub(3000) + 2),
            next: Some(Record::Assigning { destination }),
        };
        let author = Holder::new(author, SessionToken::new(9));
        let body = Body::Changes(vec![change]);
        drop(files::append(
            &log,
            &Arc::new(Entry {
                author,
                counter,
                epoch: None,
                body,
            }),
        ));
        if counter % 500 == 499 {
            log.drive();
        }
    }
    drop(log);
    Arc::new(files::builder(storage).open_read_only().unwrap())
}

#[test]
fn pipelined_replay_stops_at_its_end_and_at_damage() {
    let storage = MemoryStorage::new();
    let log = long_log(&storage);
    let mut feed = Feed::new(Arc::clone(&log), at(1));
    let mut table = Table::default();
    for end in [at(40_123), at(50_003)] {
        while table.next() < end {
            feed.replay(&mut table, end, Duration::ZERO).unwrap();
        }
        assert_eq!(
            (table.next(), table.digest()),
            (end, table_at(&*log, end).digest())
        );
        assert!(
            table
                .rows()
                .all(|(_, row)| row.version.get() + 3001 >= end.get())
        );
    }

    let names = storage.list().unwrap();
    let firsts = names
        .iter()
        .filter_map(|name| name.strip_suffix(".log")?.parse().ok());
    let first: u64 = firsts.filter(|first| *first > 25_000).min().unwrap();
    let before = table_at(&*log, at(first));
    assert!(storage.flip(&format!("{first:020}.log"), 8 * 100));
    let mut feed = Feed::new(log, at(1));
    let mut table = Table::default();
    while let Ok(replay) = feed.replay(&mut table, at(u64::MAX), Duration::ZERO) {
        assert_ne!(replay, Replay::CaughtUp);
    }
    assert_eq!((table.next(), table.digest()), (at(first), before.digest()));
}

/// The next item, which must exist.
fn next(feed: &mut Feed) -> FeedItem {
    feed.poll().unwrap().unwrap()
}

#[test]
fn gathered_feed_yields_the_table_then_membership_records() {
    let storage = MemoryStorage::new();
    let log = files::open(&storage).unwrap();
    files::lead(&log).unwrap();
    files::append_now(&log, &files::entry(2, 1)).unwrap();
    drop(log);
    let log = Arc::new(files::open(&storage).unwrap());
    let opened = log.end().previous();
    files::append_now(&log, &files::entry(2, 2)).unwrap();
    let broker = files::broker(1);
    let joined = files::member_now(
        &log,
        Member::Joined {
            broker: broker.clone(),
        },
    )
    .unwrap();

    let mut feed = Feed::gathered(log.clone());
    let FeedItem::Jump(table) = next(&mut feed) else {
        panic!("the table comes first");
    };
    let whole = table_at(&*log, log.end());
    assert_eq!((table.next(), table.digest()), (log.end(), whole.digest()));
    for (position, member) in [
        (opened, Member::Opened),
        (joined, Member::Joined { broker }),
    ] {
        let payload = Payload::Member(member);
        let FeedItem::Tail(item) = next(&mut feed) else {
            panic!("then members");
        };
        assert_eq!(item, TailItem::Payload { position, payload });
    }
    let caught_up = TailItem::CaughtUp { next: log.end() };
    assert!(matches!(next(&mut feed), FeedItem::Tail(item) if item == caught_up));
    assert!(feed.poll().unwrap().is_none());

    let entry = files::entry(2, 3);
    let position = files::append_now(&log, &entry).unwrap().position;
    let payload = Payload::Entry(entry);
    let item = TailItem::Payload { position, payload };
    assert!(matches!(next(&mut feed), FeedItem::Tail(next) if next == item));
}

/// The reader must stop at an unknown protocol version, and report why.
#[test]
fn bulk_replay_stops_before_an_unsupported_entry() {
    let storage = MemoryStorage::new();
    let log = Arc::new(files::open(&storage).unwrap());
    let epoch = files::lead(&log).unwrap();
    let raise = support::entry("a2", Some(epoch.get()), Body::RaiseRules { version: 99 });
    let raised = files::append_now(&log, &Arc::new(raise)).unwrap().position;
    files::append_now(&log, &files::entry(2, 2)).unwrap();

    let mut feed = Feed::gathered(log);
    let FeedItem::Jump(table) = next(&mut feed) else {
        panic!("the table comes first");
    };
    assert_eq!(table.next(), raised);
    let error_found = loop {
        if let FeedItem::Tail(TailItem::Payload {
            position,
            payload: Payload::Entry(_),
        }) = next(&mut feed)
        {
            break position;
        }
    };
    assert_eq!(error_found, raised);
}
