//! A gathered feed of a log whose server pauses or fails while it sends the existing entries.

use crate::support::files;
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
use parking_lot::Mutex;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

type Read = Result<Option<TailItem>, ReadError>;

#[derive(Debug)]
struct Connection {
    /// How many more items arrive.
    items_left: usize,
    /// The result of each read after those.
    then: Read,
    longest_timeout: Duration,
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
            return connection.then.clone();
        }
        connection.items_left -= 1;
        self.inner.poll()
    }

    fn live_at(&self) -> Tick {
        self.inner.live_at()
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
        longest_timeout: Duration::ZERO,
    }));
    Arc::new(Remote {
        inner: log,
        connection,
    })
}

/// A table is represented by its next position and its digest.
fn describe_items(mut feed: Feed) -> Vec<String> {
    let items = std::iter::from_fn(|| feed.poll().unwrap());
    Vec::from_iter(items.map(|item| match item {
        FeedItem::Jump(table) => format!("{:?} {:?}", table.next(), table.digest()),
        FeedItem::Tail(item) => format!("{item:?}"),
    }))
}

fn assert_continues_as_if_uninterrupted(feed: Feed, log: Arc<Remote<FileLog>>) {
    log.connection.lock().items_left = usize::MAX;
    let expected = describe_items(Feed::gathered(log));
    assert!(!expected.is_empty());
    assert_eq!(describe_items(feed), expected);
}

/// Brokers and followers check for shutdown between two reads.
#[test]
fn silent_server_blocks_only_for_the_timeout_of_the_caller() {
    let log = interrupted(Ok(None));
    let mut feed = Feed::gathered(log.clone());
    let polled = feed.poll().unwrap();
    assert_eq!(log.connection.lock().longest_timeout, Duration::ZERO);
    let timeout = Duration::from_millis(100);
    let awaited = feed.wait(timeout).unwrap();
    assert!(log.connection.lock().longest_timeout <= timeout);
    assert!(polled.is_none() && awaited.is_none());
    assert_continues_as_if_uninterrupted(feed, log);
}

#[test]
fn outage_does_not_turn_the_history_into_events() {
    let error = ReadError::Unavailable {
        path: "server".into(),
        kind: ErrorKind::ConnectionReset,
    };
    let log = interrupted(Err(error.clone()));
    let mut feed = Feed::gathered(log.clone());
    assert_eq!(feed.poll().err(), Some(Error::Log(error)));
    assert_continues_as_if_uninterrupted(feed, log);
}

#[test]
fn permanent_error_follows_what_was_read() {
    let log = interrupted(Err(ReadError::Closed));
    let mut feed = Feed::gathered(log.clone());
    let Some(FeedItem::Jump(table)) = feed.poll().unwrap() else {
        panic!("the table comes first");
    };
    assert_eq!(table.next().get(), log.inner.end().get() - 5);
    let error = std::iter::from_fn(|| feed.poll().transpose()).find_map(Result::err);
    assert_eq!(error, Some(Error::Log(ReadError::Closed)));
}

#[test]
fn replay_after_an_empty_poll_skips_nothing() {
    let log = interrupted(Ok(None));
    let mut feed = Feed::gathered(log.clone());
    assert!(feed.poll().unwrap().is_none());
    log.connection.lock().items_left = usize::MAX;
    let (mut table, end) = (Table::default(), log.inner.end());
    let mut entries = 0;
    while let Replay::Read(count) = feed.replay(&mut table, end, Duration::ZERO).unwrap() {
        entries += count;
    }
    assert_eq!(entries, 10);
}
