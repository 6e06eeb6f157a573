//! A gathered feed of a log whose server pauses or fails while it sends the existing entries.

use crate::support::files;
use deedbook::Follower;
use deedbook::clock::Tick;
use deedbook::ids::{Epoch, LogId, Position};
use deedbook::log::file::FileLog;
use deedbook::log::{
    Append, AppendResult, EventLog, Limits, ReadError, SnapshotError, SnapshotSink, SnapshotSource,
    Tail, TailItem, TrimError,
};
use deedbook::pending::Pending;
use deedbook::storage::MemoryStorage;
use deedbook::table::{Error, Feed, FeedItem, Replay, Table};
use deedbook_test_support::until;
use parking_lot::Mutex;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

/// No read of these tests really waits.
const TIMEOUT: Duration = Duration::from_millis(100);

type Read = Result<Option<TailItem>, ReadError>;

#[derive(Debug)]
struct Connection {
    /// How many more items arrive.
    items_left: usize,
    /// The result of each read after those.
    then: Read,
    was_interrupted: bool,
    longest_timeout: Duration,
    tails_opened: usize,
}

/// A log or its tail.
#[derive(Debug)]
struct Remote<T> {
    inner: T,
    connection: Arc<Mutex<Connection>>,
}

impl EventLog for Remote<FileLog> {
    fn id(&self) -> LogId {
        self.inner.id()
    }

    fn limits(&self) -> Limits {
        self.inner.limits()
    }

    fn is_on_server(&self) -> bool {
        true
    }

    fn append(&self, append: Append) -> Pending<AppendResult> {
        self.inner.append(append)
    }

    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError> {
        self.connection.lock().tails_opened += 1;
        Ok(Box::new(Remote {
            inner: self.inner.tail(from)?,
            connection: Arc::clone(&self.connection),
        }))
    }

    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        self.inner.snapshot()
    }

    fn put_snapshot(
        &self,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
        self.inner.put_snapshot(horizon, epoch)
    }

    fn trim(&self, horizon: Position) -> Result<(), TrimError> {
        self.inner.trim(horizon)
    }
}

impl Tail for Remote<Box<dyn Tail>> {
    fn poll(&mut self) -> Read {
        self.next(Duration::ZERO)
    }

    fn next(&mut self, limit: Duration) -> Read {
        let mut connection = self.connection.lock();
        connection.longest_timeout = connection.longest_timeout.max(limit);
        if connection.items_left == 0 {
            connection.was_interrupted = true;
            return connection.then.clone();
        }
        connection.items_left -= 1;
        self.inner.poll()
    }

    fn live_at(&self) -> Tick {
        Tick::from_nanos(0)
    }
}

/// A log with ten entries, of which the last five do not arrive.
fn interrupted(then: Read) -> Arc<Remote<FileLog>> {
    let log = files::open(&MemoryStorage::new()).unwrap();
    files::lead(&log).unwrap();
    for counter in 1..=10 {
        files::append_now(&log, &files::entry(2, counter)).unwrap();
    }
    let records = files::read_all(&log, Position::ZERO.next()).unwrap();
    let connection = Arc::new(Mutex::new(Connection {
        items_left: records.len() - 5,
        then,
        was_interrupted: false,
        longest_timeout: Duration::ZERO,
        tails_opened: 0,
    }));
    Arc::new(Remote {
        inner: log,
        connection,
    })
}

fn outage() -> ReadError {
    ReadError::Unavailable {
        path: "server".into(),
        kind: ErrorKind::ConnectionReset,
    }
}

/// A table is represented by its next position and its digest.
fn describe_items(mut feed: Feed) -> Vec<String> {
    let items = std::iter::from_fn(|| feed.wait(TIMEOUT).unwrap());
    Vec::from_iter(items.map(|item| match item {
        FeedItem::Jump(table) => format!("{:?} {:?}", table.next(), table.digest()),
        FeedItem::Tail(item) => format!("{item:?}"),
    }))
}

fn assert_continues_as_if_uninterrupted(feed: Feed, log: Arc<Remote<FileLog>>) {
    log.connection.lock().items_left = usize::MAX;
    let items = describe_items(feed);
    // Opening a tail blocks while the server is down.
    assert_eq!(log.connection.lock().tails_opened, 1);
    assert!(!items.is_empty());
    assert_eq!(items, describe_items(Feed::gathered(log)));
}

fn assert_is_partial_table(item: Option<FeedItem>, log: &Remote<FileLog>) {
    let Some(FeedItem::Jump(table)) = item else {
        panic!("the table comes first, not {item:?}");
    };
    assert_eq!(table.next().get(), log.inner.end().get() - 5);
}

/// Brokers and followers check for shutdown between two reads.
#[test]
fn silent_server_blocks_only_for_the_timeout_of_the_caller() {
    let log = interrupted(Ok(None));
    let mut feed = Feed::gathered(log.clone());
    assert!(feed.wait(TIMEOUT).unwrap().is_none());
    assert!(log.connection.lock().longest_timeout <= TIMEOUT);
    assert_continues_as_if_uninterrupted(feed, log);
}

#[test]
fn poll_returns_what_has_arrived() {
    let log = interrupted(Ok(None));
    assert_is_partial_table(Feed::gathered(log.clone()).poll().unwrap(), &log);
    assert_eq!(log.connection.lock().longest_timeout, Duration::ZERO);
}

#[test]
fn outage_does_not_turn_the_history_into_events() {
    let log = interrupted(Err(outage()));
    let mut feed = Feed::gathered(log.clone());
    assert_eq!(feed.wait(TIMEOUT).err(), Some(Error::Log(outage())));
    assert_continues_as_if_uninterrupted(feed, log);
}

#[test]
fn permanent_error_follows_what_was_read() {
    let log = interrupted(Err(ReadError::Closed));
    let mut feed = Feed::gathered(log.clone());
    assert_is_partial_table(feed.wait(TIMEOUT).unwrap(), &log);
    let error = std::iter::from_fn(|| feed.wait(TIMEOUT).transpose()).find_map(Result::err);
    assert_eq!(error, Some(Error::Log(ReadError::Closed)));
    // A new tail could not tell that the server was restored from a backup.
    assert_eq!(log.connection.lock().tails_opened, 1);
}

#[test]
fn follower_is_connected_while_the_existing_entries_arrive() {
    let log = interrupted(Err(outage()));
    let follower = Follower::follow(log.clone()).unwrap();
    until("a read fails", || log.connection.lock().was_interrupted);
    assert!(!follower.is_connected());
    {
        let mut connection = log.connection.lock();
        connection.items_left = 2;
        connection.then = Ok(None);
    }
    until("it is connected", || follower.is_connected());
}

#[test]
fn replay_after_a_timeout_skips_nothing() {
    let log = interrupted(Ok(None));
    let mut feed = Feed::gathered(log.clone());
    assert!(feed.wait(TIMEOUT).unwrap().is_none());
    log.connection.lock().items_left = usize::MAX;
    let (mut table, end) = (Table::default(), log.inner.end());
    let mut entries = 0;
    while let Replay::Read(count) = feed.replay(&mut table, end, Duration::ZERO).unwrap() {
        entries += count;
    }
    assert_eq!(entries, 10);
}
