//! Tells a `release` that waits for its turn from one that hangs.
//!
//! A hook that waits for a connection of the application's pool is not woken, so it sends no
//! progress report. But the queue is moving for as long as earlier releases keep ending, so each such end
//! counts as a progress report of all later ones. The ends of later releases do not count: on a busy broker
//! they would keep a hung hook alive forever.

use crate::clock::Tick;
use crate::protocol::io::hook::HookId;
use std::collections::VecDeque;
use std::time::Duration;

/// The hook timeout divided by this is the resolution at which the ends of releases are recorded,
/// which bounds their number.
const RESOLUTION_DIVISOR: u32 = 1_000;

/// The recent ends of releases, ordered both by time and by position in the driver's queue.
#[derive(Debug, Default)]
pub(super) struct ReleaseQueue {
    ends: VecDeque<End>,
}

#[derive(Debug)]
struct End {
    position: HookId,
    at: Tick,
}

impl ReleaseQueue {
    /// Returns the last time at which a `release` ended that was ahead of `position` in the
    /// driver's queue of hooks.
    pub(super) fn last_end_before(&self, position: HookId) -> Option<Tick> {
        let ahead = self.ends.partition_point(|end| end.position < position);
        Some(self.ends.get(ahead.checked_sub(1)?)?.at)
    }

    pub(super) fn on_end(&mut self, now: Tick, position: HookId, timeout: Duration) {
        // Whatever is behind a later position is also behind this one, whose end is more recent.
        while self.ends.back().is_some_and(|end| end.position > position) {
            self.ends.pop_back();
        }
        let is_recent = |end: &End| now.since(end.at) < timeout / RESOLUTION_DIVISOR;
        if self.ends.back().is_some_and(is_recent) {
            return;
        }
        while self
            .ends
            .front()
            .is_some_and(|end| now.since(end.at) > timeout)
        {
            self.ends.pop_front();
        }
        self.ends.push_back(End { position, at: now });
    }
}
