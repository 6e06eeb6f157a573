//! A gathered feed of a log whose server pauses or fails while it sends the existing entries.

use crate::support::faulty_log::{FaultyLog, ReadResult};
use crate::support::files;
use crate::support::remote::{Remote, outage};
use deedbook::Follower;
use deedbook::ids::Position;
use deedbook::log::ReadError;
use deedbook::storage::MemoryStorage;
use deedbook::table::{Error, Feed, FeedItem, Replay, Table};
use deedbook_test_support::until;
use std::sync::Arc;
use std::time::Duration;

/// The timeout that is passed to each read. The simulated server never really waits.
const TIMEOUT: Duration = Duration::from_millis(100);

/// A log with ten entries, of which the last five do not arrive. Also returns its end.
fn interrupted(then: ReadResult) -> (Arc<FaultyLog<Remote>>, Position) {
    let log = files::open(&MemoryStorage::new()).unwrap();
    files::lead(&log).unwrap();
    for counter in 1..=10 {
        files::append_now(&log, &files::entry(2, counter)).unwrap();
    }
    let records = files::read_all(&log, Position::ZERO.next()).unwrap();
    let remote = Remote::default();
    remote.interrupt_after(records.len() - 5, then);
    let end = log.end();
    (FaultyLog::new(Arc::new(log), remote), end)
}

/// Reads all available items of a feed as text. A table is represented by its next position and its
/// digest.
fn describe_items(mut feed: Feed) -> Vec<String> {
    let items = std::iter::from_fn(|| feed.wait(TIMEOUT).unwrap());
    Vec::from_iter(items.map(|item| match item {
        FeedItem::Jump(table) => format!("{:?} {:?}", table.next(), table.digest()),
        FeedItem::Tail(item) => format!("{item:?}"),
    }))
}

fn assert_continues_as_if_uninterrupted(feed: Feed, log: Arc<FaultyLog<Remote>>) {
    log.faults.recover();
    let items = describe_items(feed);
    // Opening a tail blocks while the server is down.
    assert_eq!(log.faults.connection().tails_opened, 1);
    assert!(!items.is_empty());
    assert_eq!(items, describe_items(Feed::gathered(log)));
}

fn assert_is_partial_table(item: Option<FeedItem>, end: Position) {
    let Some(FeedItem::Jump(table)) = item else {
        panic!("the table comes first, not {item:?}");
    };
    assert_eq!(table.next().get(), end.get() - 5);
}

/// Brokers and followers check for shutdown between two reads.
#[test]
fn silent_server_blocks_only_for_the_timeout_of_the_caller() {
    let (log, _) = interrupted(Ok(None));
    let mut feed = Feed::gathered(log.clone());
    assert!(feed.wait(TIMEOUT).unwrap().is_none());
    assert!(log.faults.connection().longest_timeout <= TIMEOUT);
    assert_continues_as_if_uninterrupted(feed, log);
}

#[test]
fn poll_returns_what_has_arrived() {
    let (log, end) = interrupted(Ok(None));
    assert_is_partial_table(Feed::gathered(log.clone()).poll().unwrap(), end);
    assert_eq!(log.faults.connection().longest_timeout, Duration::ZERO);
}

#[test]
fn outage_does_not_turn_the_history_into_events() {
    let (log, _) = interrupted(Err(outage()));
    let mut feed = Feed::gathered(log.clone());
    assert_eq!(feed.wait(TIMEOUT).err(), Some(Error::Log(outage())));
    assert_continues_as_if_uninterrupted(feed, log);
}

#[test]
fn permanent_error_follows_what_was_read() {
    let (log, end) = interrupted(Err(ReadError::Closed));
    let mut feed = Feed::gathered(log.clone());
    assert_is_partial_table(feed.wait(TIMEOUT).unwrap(), end);
    let error = std::iter::from_fn(|| feed.wait(TIMEOUT).transpose()).find_map(Result::err);
    assert_eq!(error, Some(Error::Log(ReadError::Closed)));
    // A new tail could not tell that the server was restored from a backup.
    assert_eq!(log.faults.connection().tails_opened, 1);
}

#[test]
fn follower_is_connected_while_the_existing_entries_arrive() {
    let (log, _) = interrupted(Err(outage()));
    let follower = Follower::follow(log.clone()).unwrap();
    until("a read fails", || log.faults.connection().was_interrupted);
    assert!(!follower.is_connected());
    log.faults.interrupt_after(2, Ok(None));
    until("it is connected", || follower.is_connected());
}

#[test]
fn replay_after_a_timeout_skips_nothing() {
    let (log, end) = interrupted(Ok(None));
    let mut feed = Feed::gathered(log.clone());
    assert!(feed.wait(TIMEOUT).unwrap().is_none());
    log.faults.recover();
    let mut table = Table::default();
    let mut entries = 0;
    while let Replay::Read(count) = feed.replay(&mut table, end, Duration::ZERO).unwrap() {
        entries += count;
    }
    assert_eq!(entries, 10);
}
