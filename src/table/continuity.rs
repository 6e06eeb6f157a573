//! Finds missing records in a log that declares [`contiguous`](crate::log::Limits::contiguous)
//! positions. A table that misses a record disagrees with all others from then on.
//!
//! A position above the expected one is a gap, except at the start of a log without a snapshot,
//! which may begin anywhere. But session tokens and epochs are the positions of membership records,
//! so one that lies below the start proves that the first records are gone. The version that a change
//! expects proves nothing, because a caller can mistype it.
//!
//! Two losses look like a healthy log from here, so the engine has to report them:
//!
//! - The first records are gone, there is no snapshot, and neither a record nor a live session refers
//!   to them. Only a broker knows the live sessions.
//! - The last records are gone. A tail may start beyond the end of a log, or read a replica that lags.
//!
//! A restore or a repair skips positions, but publishes a snapshot at the first new one. Each tail is
//! checked from where it was opened, which is that snapshot's horizon.

use crate::ids::Position;
use crate::log::{Limits, Member, Payload, Replayed, TailItem};

/// Detects missing records by checking that a log's tail returns consecutive positions.
#[derive(Debug, Default)]
pub(super) struct Continuity {
    state: State,
    /// The position at which the log begins, if that is above position 1 and no snapshot was loaded
    /// since. It is set only if the log has membership records. A record that refers to an earlier
    /// position proves that the log's first records were lost.
    start: Option<Position>,
}

/// The position that a tail's next record is expected to have, if any.
#[derive(Clone, Copy, Debug, Default)]
enum State {
    /// Positions are not checked, for example because the log may legitimately have gaps.
    #[default]
    Unchecked,
    /// The first record may have any position.
    AnyStart,
    /// The next record must have this position.
    Expects(Position),
    /// The tail has skipped records, so none of its further items may be used.
    Broken(Break),
}

/// A discontinuity in the positions that a tail returned, after which the tail must be reopened.
#[derive(Clone, Copy, Debug)]
pub(super) enum Break {
    /// The tail begins at this position instead of 1, which may be correct.
    LateStart(Position),
    /// Records are missing.
    Gap { expected: Position, found: Position },
}

impl Continuity {
    #[inline]
    pub(super) const fn is_broken(&self) -> bool {
        matches!(self.state, State::Broken(_))
    }

    /// Returns the discontinuity found in the current tail, if any, and then stops checking that
    /// tail.
    #[inline]
    pub(super) fn take_break(&mut self) -> Option<Break> {
        let State::Broken(found) = self.state else {
            return None;
        };
        self.state = State::Unchecked;
        Some(found)
    }

    /// Starts to check a tail that was opened at `next`.
    pub(super) fn open_at(&mut self, next: Position) {
        self.state = State::Expects(next.max(Position::ZERO.next()));
    }

    /// Allows the tail that was just opened to begin at `start` or later.
    pub(super) fn allow_start(&mut self, start: Position, limits: Limits) {
        self.state = State::AnyStart;
        // Without membership records, tokens need not be positions.
        self.start = limits.members_in_order.then_some(start);
    }

    /// Records that the tail has returned an item. Returns false if records before it are missing.
    #[inline]
    pub(super) fn admit_item(&mut self, item: &TailItem) -> bool {
        match item {
            TailItem::Payload { position, payload } => {
                self.admit(*position, Replayed::Payload(payload))
            }
            TailItem::CaughtUp { next } => {
                matches!(self.state, State::AnyStart) || self.advance(*next, *next)
            }
        }
    }

    /// Notes that the tail has returned the records that begin at `position`. Returns `false` if
    /// records before them are missing.
    #[inline]
    pub(super) fn admit(&mut self, position: Position, replayed: Replayed<'_>) -> bool {
        // Only the log in files replays runs of entries, and it reports lost first records itself.
        if let (Some(start), Replayed::Payload(payload)) = (self.start, replayed) {
            self.check_reference(start, payload);
        }
        self.advance(position, replayed.end(position))
    }

    #[inline]
    fn advance(&mut self, found: Position, end: Position) -> bool {
        self.state = match self.state {
            State::Expects(expected) if found <= expected => State::Expects(end.max(expected)),
            State::Expects(expected) if expected == Position::ZERO.next() => {
                State::Broken(Break::LateStart(found))
            }
            State::Expects(expected) => State::Broken(Break::Gap { expected, found }),
            State::AnyStart => State::Expects(end),
            State::Unchecked => return true,
            State::Broken(_) => return false,
        };
        !self.is_broken()
    }

    #[cold]
    fn check_reference(&mut self, start: Position, payload: &Payload) {
        let is_missing = |position: &Position| (Position::ZERO.next()..start).contains(position);
        if let Some(expected) = reference(payload).filter(is_missing) {
            let found = start;
            self.state = State::Broken(Break::Gap { expected, found });
        }
    }
}

/// Returns the position of the membership record that issued the session or the epoch that
/// `payload` names. Returns `None` if the payload names neither, or is an entry without a
/// timestamp, whose session may be invented.
fn reference(payload: &Payload) -> Option<Position> {
    let number = match payload {
        // Brokers put a timestamp on their entries. Tests and tools may invent a session.
        Payload::Entry(entry) => entry.written_at().map(|_| entry.author.session.get())?,
        Payload::Member(
            Member::Draining { session } | Member::Left { session } | Member::Elected { session },
        ) => session.get(),
        Payload::Member(Member::Resigned { epoch }) => epoch.get(),
        Payload::Member(Member::Opened | Member::Joined { .. }) => return None,
    };
    Some(Position::new(number))
}
