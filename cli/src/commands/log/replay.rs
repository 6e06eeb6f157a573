//! Reads a log into a table, to its end or to a position.

use crate::Error;
use crate::engine::TIMEOUT;
use crate::progress::Tracker;
use deedbook::ids::Position;
use deedbook::log::EventLog;
use deedbook::table::{self, Feed, Reader, ReaderEvent, Table, Tally};
use std::sync::Arc;

/// The result of reading a log.
pub(super) struct Replay {
    pub(super) table: Table,
    /// Where reading began: the horizon of a snapshot, or the first position.
    pub(super) from: Position,
    /// How many rows the snapshot had.
    pub(super) snapshot_rows: u64,
    /// The counts of the records that were read after the snapshot.
    pub(super) tally: Tally,
}

/// Replays the log into a new table, up to but excluding `end`. Replays the whole log if `end` is
/// `None`.
pub(super) fn replay_all(log: Arc<dyn EventLog>, end: Option<Position>) -> Result<Replay, Error> {
    let tracker = Tracker::records(end.unwrap_or_default().get());
    let end = end.unwrap_or(Position::new(u64::MAX));
    let mut table = Table::default();
    let mut from = table.next();
    let mut snapshot_rows = 0;
    let mut feed = Feed::new(log, from);
    while table.next() < end {
        match feed.replay(&mut table, end, TIMEOUT)? {
            table::Replay::Jumped => {
                (from, snapshot_rows) = (table.next(), table.row_count() as u64);
            }
            table::Replay::Read(_) => {}
            table::Replay::Nothing => return Err(Error::Silent),
            table::Replay::CaughtUp => break,
        }
        tracker.at(table.next().get())?;
    }
    Ok(Replay {
        table,
        from,
        snapshot_rows,
        tally: feed.tally(),
    })
}

/// Like [`replay_all`], but calls `each` with every event and the table after it, which is slower.
pub(super) fn replay_each(
    log: Arc<dyn EventLog>,
    end: Option<Position>,
    mut each: impl FnMut(&ReaderEvent, &Table),
) -> Result<Reader, Error> {
    let tracker = Tracker::records(end.unwrap_or_default().get());
    let mut reader = Reader::new(log);
    while end.is_none_or(|end| reader.table().next() < end) {
        let event = reader.wait(TIMEOUT)?.ok_or(Error::Silent)?;
        each(&event, reader.table());
        tracker.at(reader.table().next().get())?;
        if matches!(event, ReaderEvent::CaughtUp { .. }) {
            break;
        }
    }
    Ok(reader)
}
