//! Where a log continues that is made from an older one.
//!
//! Fencing tokens are positions, and nothing in a backup says how many the original issued later.
//! So the new log continues at the time in microseconds, as the PostgreSQL engine does after a
//! failover. No cluster sustains a million records a second, so that is above all of them.

use crate::Error;
use crate::folder::log_files;
use clap::Args;
use deedbook::ids::Position;
use jiff::Timestamp;
use std::fs;
use std::path::Path;

/// By how many microseconds the clock that a log last used may be ahead of this machine's.
const CLOCK_SKEW_MAX: u64 = 60_000_000;

/// The largest value of `--above`. PostgreSQL and etcd count in signed 64-bit integers, and the log
/// needs room to continue.
const ABOVE_MAX: u64 = 1 << 62;

#[derive(Debug, Args)]
pub(super) struct Continuation {
    /// Continue above this position as well; needed only if positions are ahead of this machine's
    /// clock, in microseconds
    #[arg(long, value_name = "POSITION",
          value_parser = clap::value_parser!(u64).range(..=ABOVE_MAX))]
    above: Option<u64>,
}

impl Continuation {
    /// The first position of a log that is made from one that would continue at `end`.
    pub(super) fn first_position(&self, end: Position) -> Result<Position, Error> {
        let now = position_at(Timestamp::now());
        if self.above.is_none() && end.get() > now.get() + CLOCK_SKEW_MAX {
            return Err(Error::AheadOfClock { end });
        }
        let above = Position::new(self.above.unwrap_or(0));
        Ok(end.max(now).max(above.next()))
    }
}

/// A position above all that the log in a directory can have issued, even if its last files are
/// truncated or gone: the time of the last change. Unlike the current time, it is the same for the
/// preview of a repair and for the repair itself.
pub(super) fn after_last_change(dir: &Path) -> Result<Position, Error> {
    let files = log_files(dir)?.into_iter().map(|name| dir.join(name));
    let mut latest = Position::ZERO;
    for path in files.chain([dir.to_owned()]) {
        let modified = fs::metadata(&path).and_then(|metadata| metadata.modified());
        let modified = modified.map_err(Error::reading(&path))?;
        let modified = Timestamp::try_from(modified).unwrap_or_default();
        latest = latest.max(position_at(modified));
    }
    // A file with a wrong date must not put the log ahead of the clock.
    Ok(latest.min(position_at(Timestamp::now())))
}

fn position_at(time: Timestamp) -> Position {
    Position::new(time.as_microsecond().try_into().unwrap_or(0))
}
