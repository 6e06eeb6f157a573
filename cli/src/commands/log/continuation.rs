//! Chooses the first position of a log that is restored, copied or repaired.
//!
//! Fencing tokens are positions, and nothing in a backup says how many the original issued later.
//! So the new log continues at the time in microseconds, as the PostgreSQL engine does after a
//! failover. No cluster sustains a million records a second, so that is above all of them.

use crate::directory::log_files;
use crate::{Error, interrupt};
use clap::Args;
use deedbook::ids::Position;
use deedbook::log::file::SEGMENT_BYTES_MAX;
use jiff::Timestamp;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// The largest clock skew that the command waits out, in microseconds. It fails if the log's end is
/// further ahead of this machine's clock.
const CLOCK_SKEW_MAX: u64 = 60_000_000;

/// The assumed maximum number of positions that the original log has issued beyond the copied end,
/// while its positions were ahead of this machine's clock.
const ISSUED_AHEAD_MAX: u64 = 1_000_000;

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
    /// Returns the first position of a new log whose source would continue at `end`. Without
    /// `--above`, this waits or fails if `end` is ahead of the clock.
    pub(super) fn first_position(&self, end: Position) -> Result<Position, Error> {
        if let Some(above) = self.above {
            return Ok(end.max(now()).max(Position::new(above).next()));
        }
        if end > now() {
            wait_for_clock(end)?;
        }
        Ok(end.max(now()))
    }
}

/// Waits until the time in microseconds is at least `ISSUED_AHEAD_MAX` above `end`, and so above
/// the positions that the original log could have issued. Adding a fixed offset instead would give
/// two restores of one backup the same positions.
#[expect(clippy::disallowed_methods, reason = "it waits for the real clock")]
fn wait_for_clock(end: Position) -> Result<(), Error> {
    while now().get() < end.get().saturating_add(ISSUED_AHEAD_MAX) {
        if end.get() > now().get() + CLOCK_SKEW_MAX {
            return Err(Error::AheadOfClock { end });
        }
        if interrupt::flag().is_set() {
            return Err(Error::Interrupted);
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// Returns a position above all that the log in `dir` could have issued, even if its last files are
/// truncated or gone. `reached` is the highest position found in the remaining files.
pub(super) fn above_lost_records(dir: &Path, reached: Position) -> Result<Position, Error> {
    if reached > now() {
        // The clock was set back, or `--above` was used, so the time is no bound. A segment has
        // fewer records than bytes.
        return Ok(Position::new(
            reached.get().saturating_add(SEGMENT_BYTES_MAX),
        ));
    }
    last_change(dir)
}

/// Returns the time of the last change in a log's directory, as a position in Unix microseconds.
/// Unlike the current time, it is the same for the preview of a repair and for the repair itself.
fn last_change(dir: &Path) -> Result<Position, Error> {
    let files = log_files(dir)?.into_iter().map(|name| dir.join(name));
    let mut latest = Position::ZERO;
    for path in files.chain([dir.to_owned()]) {
        let modified = fs::metadata(&path).and_then(|metadata| metadata.modified());
        let modified = modified.map_err(Error::reading(&path))?;
        let modified = Timestamp::try_from(modified).unwrap_or_default();
        latest = latest.max(position_at(modified));
    }
    // A file with a wrong date must not put the log ahead of the clock.
    Ok(latest.min(now()))
}

fn now() -> Position {
    position_at(Timestamp::now())
}

fn position_at(time: Timestamp) -> Position {
    Position::new(time.as_microsecond().try_into().unwrap_or(0))
}
