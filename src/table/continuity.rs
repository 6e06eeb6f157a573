//! Finds missing records in a log that declares [`contiguous`](crate::log::Limits::contiguous)
//! positions. A table that misses a record disagrees with all others from then on.
//!
//! Only a position above the expected one is a gap. Two losses look like a healthy log from here, so
//! the engine has to report them:
//!
//! - The first records are gone, and there is no snapshot. A log may begin at any position.
//! - The last records are gone. A tail may start beyond the end of a log, or read a replica that lags.
//!
//! A restore or a repair skips positions, but publishes a snapshot at the first new one. Each tail is
//! checked from where it was opened, which is that snapshot's horizon.

use crate::ids::Position;
use crate::log::TailItem;

/// What the next item of one tail must be.
#[derive(Clone, Copy, Debug)]
pub(super) enum Continuity {
    /// The log may have gaps.
    Unchecked,
    /// The first record may have any position.
    AnyStart,
    /// The next record must have this position.
    Expects(Position),
    /// The tail has skipped records, so nothing more of it may be used.
    Broken { expected: Position, found: Position },
}

impl Continuity {
    #[inline]
    pub(super) const fn is_broken(&self) -> bool {
        matches!(self, Self::Broken { .. })
    }

    /// Records that the tail has returned an item. Returns false if records before it are missing.
    #[inline]
    pub(super) fn admit_item(&mut self, item: &TailItem) -> bool {
        match *item {
            TailItem::Payload { position, .. } => self.admit(position, position.next()),
            TailItem::CaughtUp { next } => matches!(self, Self::AnyStart) || self.admit(next, next),
        }
    }

    /// The same for the records from `start` up to, but not including, `end`.
    #[inline]
    pub(super) fn admit(&mut self, start: Position, end: Position) -> bool {
        match *self {
            Self::Expects(expected) if start <= expected => {
                *self = Self::Expects(end.max(expected))
            }
            Self::Expects(expected) => {
                *self = Self::Broken {
                    expected,
                    found: start,
                }
            }
            Self::AnyStart => *self = Self::Expects(end),
            Self::Unchecked | Self::Broken { .. } => {}
        }
        !self.is_broken()
    }
}
