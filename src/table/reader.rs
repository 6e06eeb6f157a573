//! A table that follows a log.

use super::error::Error;
use super::feed::{Feed, FeedItem};
use super::fold::{Applied, RowChange, Table};
use crate::clock::Tick;
use crate::ids::Position;
use crate::log::{EventLog, Member, Payload, TailItem};
use crate::state::Entry;
use std::sync::Arc;
use std::time::Duration;

/// What a [`Reader`] has just done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReaderEvent {
    /// The reader applied an entry, which was accepted or rejected.
    Applied {
        /// The entry that was read.
        entry: Arc<Entry>,
        /// The effect of the entry.
        applied: Applied,
    },
    /// The reader read a membership record.
    Member {
        /// The position of the record.
        position: Position,
        /// The membership record that was read.
        member: Member,
    },
    /// The reader continued from a snapshot, because the entries below were trimmed. Membership
    /// records in between are not reported.
    Jumped {
        /// The next position to read before the jump.
        from: Position,
        /// The next position to read after the jump.
        to: Position,
        /// The net change of every row that changed in between.
        changes: Vec<RowChange>,
    },
    /// The reader has read everything that was in the log at the time of its request.
    CaughtUp {
        /// A lower bound for the next position to read.
        next: Position,
    },
}

/// Follows a log and keeps a table of it.
///
/// # Examples
///
/// ```
/// use deedbook::clock::BootClock;
/// use deedbook::ids::LogId;
/// use deedbook::log::MemoryLog;
/// use deedbook::table::{Reader, ReaderEvent};
/// use std::sync::Arc;
///
/// let log = Arc::new(MemoryLog::new(LogId::new(1), Arc::new(BootClock)));
/// let mut reader = Reader::new(log);
/// while let Some(event) = reader.poll()? {
///     assert!(matches!(event, ReaderEvent::CaughtUp { .. }));
/// }
/// assert_eq!(reader.table().row_count(), 0);
/// # Ok::<(), deedbook::table::Error>(())
/// ```
#[derive(Debug)]
pub struct Reader {
    feed: Feed,
    table: Table,
    /// The error of an entry that the reader could not apply. Once set, every read returns it.
    fatal_error: Option<Error>,
}

impl Reader {
    /// Creates a reader at the start of the log.
    #[must_use]
    pub fn new(log: Arc<dyn EventLog>) -> Self {
        let table = Table::default();
        Self {
            feed: Feed::new(log, table.next()),
            table,
            fatal_error: None,
        }
    }

    /// The table, up to the position that was read.
    #[must_use]
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// Returns when the reader's connection to the log was last confirmed, by the log's clock, or
    /// `None` while the reader has no open tail.
    #[must_use]
    pub fn live_at(&self) -> Option<Tick> {
        self.feed.live_at()
    }

    /// Reads the next item, if one is available.
    ///
    /// # Errors
    ///
    /// [`Error`] if the log or its snapshot cannot be read; a later call tries again. After
    /// [`Error::NewerRules`] the reader never continues.
    pub fn poll(&mut self) -> Result<Option<ReaderEvent>, Error> {
        self.read(Feed::poll)
    }

    /// Waits for the next item and applies it. Returns `None` if there is none yet, as when the
    /// timeout `limit` elapses.
    ///
    /// # Errors
    ///
    /// As [`Reader::poll`].
    pub fn wait(&mut self, limit: Duration) -> Result<Option<ReaderEvent>, Error> {
        self.read(|feed| feed.wait(limit))
    }

    fn read(
        &mut self,
        read_next: impl Fn(&mut Feed) -> Result<Option<FeedItem>, Error>,
    ) -> Result<Option<ReaderEvent>, Error> {
        if let Some(fatal_error) = &self.fatal_error {
            return Err(fatal_error.clone());
        }
        while let Some(item) = read_next(&mut self.feed)? {
            match self.table.apply_feed_item(item) {
                Ok(Some(event)) => return Ok(Some(event)),
                // The entry was applied before, so there is nothing to report.
                Ok(None) => {}
                Err(error) => {
                    // The feed has moved past this entry. Reading on would skip it, and the table
                    // would differ from those of other readers.
                    self.fatal_error = Some(error.clone());
                    return Err(error);
                }
            }
        }
        Ok(None)
    }
}

impl Table {
    /// Applies an item of a feed. Returns `None` for an entry that was applied before.
    pub(crate) fn apply_feed_item(&mut self, item: FeedItem) -> Result<Option<ReaderEvent>, Error> {
        let event = match item {
            FeedItem::Jump(table) => {
                let before = std::mem::replace(self, *table);
                ReaderEvent::Jumped {
                    from: before.next(),
                    to: self.next(),
                    changes: before.difference(self),
                }
            }
            FeedItem::Tail(TailItem::CaughtUp { next }) => ReaderEvent::CaughtUp { next },
            FeedItem::Tail(TailItem::Payload { position, payload }) => match payload {
                Payload::Member(member) => {
                    self.skip(position);
                    ReaderEvent::Member { position, member }
                }
                Payload::Entry(entry) => match self.apply(position, &entry)? {
                    Some(applied) => ReaderEvent::Applied { entry, applied },
                    None => return Ok(None),
                },
            },
        };
        Ok(Some(event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::ManualClock;
    use crate::ids::{BrokerId, Epoch, Holder, LogId, Namespace, SessionToken};
    use crate::log::{Append, Guard, MemberLog, MemoryLog};
    use crate::snapshot::{BLOCK_BYTES, Writer};
    use crate::state::Body;

    fn append(log: &MemoryLog, epoch: Option<Epoch>, body: Body) -> Position {
        let entry = Arc::new(Entry {
            author: Holder::new(BrokerId::new("a").unwrap(), SessionToken::new(1)),
            counter: log.end().get(),
            epoch,
            body,
        });
        let guard = Guard::None;
        let appended = log.append(Append { entry, guard }).wait().unwrap();
        appended.unwrap().position
    }

    fn create(log: &MemoryLog, name: &str) {
        let namespace = Namespace::new(name).unwrap();
        let applied = log.end();
        let cuts = None;
        let body = Body::CreateNamespace {
            namespace,
            cuts,
            applied,
        };
        append(log, None, body);
    }

    /// A log in which `a` joined at 1 and leads since 2.
    fn log() -> (MemoryLog, Epoch) {
        let log = MemoryLog::new(LogId::new(1), Arc::new(ManualClock::default()));
        let broker = BrokerId::new("a").unwrap();
        let session = SessionToken::new(1);
        for member in [Member::Joined { broker }, Member::Elected { session }] {
            log.append_member(member).wait().unwrap().unwrap();
        }
        (log, Epoch::new(2))
    }

    fn snapshot(log: &MemoryLog, epoch: Epoch) -> Position {
        let mut reader = Reader::new(Arc::new(log.clone()));
        events(&mut reader);
        let table = reader.table();
        let sink = log.put_snapshot(table.next(), epoch).unwrap();
        let mut writer = Writer::begin(sink, table.next(), table.facts(), BLOCK_BYTES).unwrap();
        for (bundle, row) in table.rows() {
            writer.write_row(bundle, row).unwrap();
        }
        writer.seal().unwrap().commit().unwrap();
        table.next()
    }

    fn events(reader: &mut Reader) -> Vec<ReaderEvent> {
        std::iter::from_fn(|| reader.poll().unwrap()).collect()
    }

    #[test]
    fn lagging_reader_jumps_to_the_snapshot() {
        let (log, epoch) = log();
        create(&log, "t/kept");
        create(&log, "t/dropped");
        let mut lagging = Reader::new(Arc::new(log.clone()));
        let read = events(&mut lagging);
        assert_eq!(read.len(), 5, "two members, two entries, and the end");
        assert_eq!(read[4], ReaderEvent::CaughtUp { next: log.end() });

        let namespace = Namespace::new("t/dropped").unwrap();
        let mark = Body::DeleteNamespace {
            namespace: namespace.clone(),
            applied: log.end(),
        };
        append(&log, Some(epoch), mark);
        append(&log, Some(epoch), Body::EndNamespace { namespace });
        let horizon = snapshot(&log, epoch);
        log.trim(horizon).unwrap();
        create(&log, "t/new");

        let mut fresh = Reader::new(Arc::new(log.clone()));
        for (reader, expected) in [(&mut lagging, 1), (&mut fresh, 1)] {
            let read = events(reader);
            let ReaderEvent::Jumped { to, changes, .. } = &read[0] else {
                panic!("{read:?}");
            };
            assert_eq!((*to, changes.len()), (horizon, expected));
            assert!(matches!(read[1], ReaderEvent::Applied { .. }));
            assert_eq!(read.len(), 3, "{read:?}");
        }
        assert_eq!(lagging.table().digest(), fresh.table().digest());
        assert_eq!(lagging.table().row_count(), 2);
    }

    #[test]
    fn reader_stops_permanently_at_unknown_protocol_version() {
        let (log, epoch) = log();
        let raised = append(&log, Some(epoch), Body::RaiseRules { version: 3 });
        create(&log, "t/n");
        let mut reader = Reader::new(Arc::new(log));
        for _ in 0..2 {
            assert!(matches!(
                reader.poll(),
                Ok(Some(ReaderEvent::Member { .. }))
            ));
        }
        for _ in 0..3 {
            let stopped = reader.poll();
            let newer = Error::NewerRules {
                version: 3,
                known: 2,
            };
            assert_eq!(stopped, Err(newer));
            assert_eq!(reader.table().next(), raised);
        }
    }
}
