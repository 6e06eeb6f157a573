//! When the entries of a log were written.

use crate::clock::UnixTime;
use crate::ids::Position;
use crate::state::Entry;

/// Maps log positions to the times at which they were written, by their authors' clocks. It is only
/// for display: these clocks differ, and membership records have no timestamp.
///
/// The map has one item for each second in which something was written.
///
/// # Examples
///
/// ```
/// use deedbook::clock::UnixTime;
/// use deedbook::ids::Position;
/// use deedbook::table::Times;
///
/// let mut times = Times::default();
/// times.note(Position::new(7), UnixTime::new(1_800_000_000));
/// assert_eq!(times.at(Position::new(8)), Some(UnixTime::new(1_800_000_000)));
/// assert_eq!(times.at(Position::new(6)), None);
/// ```
#[derive(Clone, Debug, Default)]
pub struct Times {
    /// Positions and times, both increasing.
    known: Vec<Timestamp>,
}

/// The first position that was written in a given second.
#[derive(Clone, Debug)]
struct Timestamp {
    position: Position,
    time: UnixTime,
}

impl Times {
    /// Records the timestamp of an entry, if it has one. Pass entries in log order.
    pub fn read(&mut self, position: Position, entry: &Entry) {
        if let Some(time) = entry.written_at() {
            self.note(position, time);
        }
    }

    /// Records when a record was written, or an upper bound such as when it was read. A time before
    /// the last known one comes from a slow clock and is ignored.
    pub fn note(&mut self, position: Position, time: UnixTime) {
        let last = self.known.last();
        if last.is_none_or(|last| last.position < position && last.time < time) {
            self.known.push(Timestamp { position, time });
        }
    }

    /// Returns when the record at a position was written: the latest timestamp up to that position,
    /// or `None` if there is none.
    #[must_use]
    pub fn at(&self, position: Position) -> Option<UnixTime> {
        let later = self
            .known
            .partition_point(|known| known.position <= position);
        let latest = self.known.get(later.checked_sub(1)?)?;
        Some(latest.time)
    }

    /// Returns the earliest recorded timestamp, or `None` if there is none.
    #[must_use]
    pub fn first(&self) -> Option<UnixTime> {
        self.known.first().map(|known| known.time)
    }

    /// Returns the first position that was written after a time, if any.
    #[must_use]
    pub fn after(&self, time: UnixTime) -> Option<Position> {
        let later = self.known.partition_point(|known| known.time <= time);
        self.known.get(later).map(|known| known.position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn position_has_the_latest_preceding_timestamp() {
        let mut times = Times::default();
        // The clock of the third author is slow.
        for (position, time) in [(5, 100), (6, 100), (9, 40), (10, 103)] {
            times.note(Position::new(position), UnixTime::new(time));
        }
        let at = |position| times.at(Position::new(position)).map(UnixTime::seconds);
        let expected = [None, Some(100), Some(100), Some(100), Some(103), Some(103)];
        assert_eq!([4, 5, 8, 9, 10, 99].map(at), expected);
        let after = |time| times.after(UnixTime::new(time)).map(Position::get);
        assert_eq!([99, 100, 103].map(after), [Some(5), Some(10), None]);
        assert_eq!(times.first(), Some(UnixTime::new(100)));
    }
}
