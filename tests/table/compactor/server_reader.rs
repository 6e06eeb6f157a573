//! Reads a log as brokers and followers do on PostgreSQL and etcd, and checks each item.

use super::cluster::{Cluster, assert_same};
use crate::support::faulty_log::FaultyLog;
use crate::support::remote::Remote;
use deedbook::ids::Position;
use deedbook::log::{Payload, TailItem};
use deedbook::table::{Feed, FeedItem, Table};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The timeout that is passed to each read. The simulated server never really waits.
const TIMEOUT: Duration = Duration::from_millis(100);

pub(crate) struct ServerReader {
    log: Arc<FaultyLog<Remote>>,
    feed: Feed,
    /// The reader's table, or `None` until the existing entries have arrived.
    table: Option<Table>,
    /// The membership records that the first table covers, and that must still follow it.
    members_due: BTreeSet<Position>,
    last_record: Position,
    is_caught_up: bool,
}

impl ServerReader {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        let log = FaultyLog::new(cluster.dyn_log(), Remote::default());
        Self {
            feed: Feed::gathered(log.clone()),
            log,
            table: None,
            members_due: BTreeSet::new(),
            last_record: Position::ZERO,
            is_caught_up: false,
        }
    }

    pub(crate) fn server(&self) -> &Remote {
        &self.log.faults
    }

    /// Reads this many items, or up to the first timeout or error.
    pub(crate) fn read(&mut self, cluster: &Cluster, count: usize) {
        for _ in 0..count {
            let result = self.feed.wait(TIMEOUT);
            self.check_connection();
            match result {
                Ok(Some(FeedItem::Jump(table))) => self.jump(cluster, *table),
                Ok(Some(FeedItem::Tail(item))) => self.apply(item),
                Ok(None) => return,
                Err(error) => {
                    assert!(self.server().connection().is_down(), "{error}");
                    return;
                }
            }
        }
    }

    /// Ends any fault, and reads to the end. Then the table must match the whole log.
    pub(crate) fn check(&mut self, cluster: &Cluster) {
        self.server().recover();
        self.read(cluster, usize::MAX);
        assert_same(self.table.as_ref().expect("no table"), &cluster.table);
        assert!(self.members_due.is_empty(), "{:?}", self.members_due);
        assert!(self.is_caught_up);
    }

    fn check_connection(&self) {
        let connection = self.server().connection();
        // Brokers and followers check for shutdown between two reads.
        assert!(
            connection.longest_timeout <= TIMEOUT,
            "a read may outlast the caller's timeout"
        );
        // Only the old tail can tell that the server was restored from a backup. A new one would
        // continue in the other history.
        assert!(
            connection.tails_opened <= connection.tails_trimmed + 1,
            "a tail was replaced although its entries were not trimmed"
        );
    }

    fn jump(&mut self, cluster: &Cluster, table: Table) {
        if let Some(before) = &self.table {
            assert!(
                before.next() < cluster.first_retained(),
                "retained entries were skipped"
            );
            assert_same(&table, &cluster.table_below(cluster.horizon()));
        } else {
            assert_eq!(
                table.next(),
                cluster.table.next(),
                "the first table lacks old entries, which would arrive as events"
            );
            assert_same(&table, &cluster.table);
            self.members_due = cluster.members_since(cluster.horizon()).collect();
        }
        self.table = Some(table);
        self.is_caught_up = false;
    }

    fn apply(&mut self, item: TailItem) {
        let table = self.table.as_mut().expect("an event precedes the table");
        self.is_caught_up = matches!(item, TailItem::CaughtUp { .. });
        let TailItem::Payload { position, payload } = item else {
            assert_eq!(item.next(), table.next());
            return;
        };
        assert!(position > self.last_record, "a record is out of order");
        assert!(position <= table.next(), "a record was skipped");
        self.last_record = position;
        match payload {
            Payload::Member(_) if position < table.next() => _ = self.members_due.remove(&position),
            Payload::Member(_) => table.skip(position),
            Payload::Entry(entry) => {
                assert_eq!(position, table.next(), "an old entry arrives as an event");
                table.apply(position, &entry).unwrap();
            }
        }
    }
}
