//! Rebuilds the table of an earlier time from the retained history.
//!
//! A server does not record when its snapshot was written, so its history starts with the first entry
//! after that. In files it starts when the oldest snapshot was written or copied, if that is earlier.

use super::connection::Connection;
use super::owned_since::OwnedSince;
use crate::Error;
use crate::engine::TIMEOUT;
use crate::moment::clock;
use deedbook::clock::UnixTime;
use deedbook::ids::Position;
use deedbook::log::{Payload, TailItem};
use deedbook::table::{Feed, FeedItem, Table, Times};
use std::sync::Arc;

/// The table as it was at a time, by the clocks of the authors.
#[derive(Debug, Default)]
pub(crate) struct Past {
    pub(crate) table: Table,
    pub(crate) times: Times,
    pub(crate) owned_since: OwnedSince,
    /// The horizon of the snapshot with which the history begins.
    horizon: Option<Position>,
    /// Whether a bundle has changed before the first entry that has a time.
    has_undated_changes: bool,
}

impl Past {
    /// Rebuilds the table as it was at the time `at`, by replaying the entries up to then. Fails if
    /// the retained history does not reach back that far.
    pub(crate) fn read(connection: &Connection, at: UnixTime) -> Result<Self, Error> {
        let mut feed = Feed::new(Arc::clone(&connection.history), Position::ZERO.next());
        let mut past = Self::default();
        loop {
            match feed.wait(TIMEOUT)?.ok_or(Error::Silent)? {
                // After a trim, forget the times read so far. They would make a snapshot that may
                // be too new look old enough.
                FeedItem::Jump(table) => {
                    past = Self {
                        horizon: Some(table.next()),
                        table: *table,
                        ..Self::default()
                    };
                }
                FeedItem::Tail(TailItem::CaughtUp { .. }) => break,
                FeedItem::Tail(TailItem::Payload { position, payload }) => {
                    let Payload::Entry(entry) = payload else {
                        past.table.skip(position);
                        continue;
                    };
                    past.times.read(position, &entry);
                    if past.times.at(position) > Some(at) {
                        break;
                    }
                    if let Some(applied) = past.table.apply(position, &entry)? {
                        for change in applied.outcome.iter().flatten() {
                            past.has_undated_changes |= past.times.first().is_none();
                            past.owned_since.read(change);
                        }
                    }
                }
            }
        }
        past.check_reaches(connection, at)?;
        Ok(past)
    }

    fn check_reaches(&self, connection: &Connection, at: UnixTime) -> Result<(), Error> {
        let first_entry = self.times.first();
        if first_entry.is_some_and(|first| first <= at) {
            return Ok(());
        }
        // A snapshot is the answer from when it was written until the next entry. If that time is
        // unknown, it may hold changes from after `at`.
        let horizon = self.horizon.filter(|_| !self.has_undated_changes);
        let written = horizon.and_then(|horizon| connection.snapshot_time(horizon));
        let from = match (written, first_entry) {
            (Some(written), _) if written <= at => return Ok(()),
            (Some(written), Some(first)) => Some(clock(written.min(first))),
            (Some(written), None) => Some(format!(
                "its last compaction, with a snapshot file dated {}",
                clock(written)
            )),
            (None, Some(first)) => Some(clock(first)),
            (None, None) => {
                horizon.map(|_| "its last compaction, and no bundle has changed since".to_owned())
            }
        };
        let at = clock(at);
        Err(Error::NoHistory { at, from })
    }
}
