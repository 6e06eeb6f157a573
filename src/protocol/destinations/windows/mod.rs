//! The window: the one answer to how many bundles a broker may be given.
//!
//! A window is open unless there is a reason to doubt its broker. It then starts at a small size,
//! stays there for a wait, and grows until it is open. The constructors of [`Window`] define the
//! size and the wait for each reason, and other modules detect the reasons. A drain has no wait, so
//! its destinations only [count its probes](crate::protocol::ownership::arrivals).

pub(in crate::protocol) mod crash_loops;
mod failures;
pub(in crate::protocol) mod restarts;

pub(crate) use failures::{TimedStreak, Windows};

use crate::clock::Tick;
use std::time::Duration;

/// The first wait after failures, in retry intervals.
const BACKOFF_MIN: u32 = 10;

/// The longest wait after failures, in retry intervals.
const BACKOFF_MAX: u32 = 3600;

/// The wait for the next broker of a restarting cluster, in retry intervals.
const RESTART_WAIT: u32 = 5;

/// The surge of a deploy starts with one in this many bundles, and with at least this many.
const SURGE_PARTS: usize = 10;

/// How many bundles a broker may be given, as a function of time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// Its size during the wait.
    initial: usize,
    grows_from: Tick,
    /// `None` if time proves nothing. It then grows by one bundle, the probe, whose success ends
    /// the doubt.
    open_from: Option<Tick>,
}

/// How far a window has opened, the widest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WindowState {
    Open,
    Growing,
    Waiting,
}

impl Window {
    pub(crate) const OPEN: Self = Self {
        initial: 0,
        grows_from: Tick::ZERO,
        open_from: Some(Tick::ZERO),
    };

    /// Attempts have failed. The wait doubles each time that they close the window.
    pub(crate) fn after_failures(now: Tick, retry_interval: Duration, closings: u32) -> Self {
        let factor = 2_u32.saturating_pow(closings.saturating_sub(1));
        let intervals = BACKOFF_MIN.saturating_mul(factor).min(BACKOFF_MAX);
        Self {
            initial: 0,
            grows_from: now.after(retry_interval.saturating_mul(intervals)),
            open_from: None,
        }
    }

    /// The broker keeps exiting early, so it must first clearly outlive its recent sessions.
    pub(crate) fn in_crash_loop(joined: Tick, longest_session: Duration) -> Self {
        Self::gradual(0, joined, longest_session.saturating_mul(2))
    }

    /// The cluster is starting again, and the broker may not have the memory for the bundles of
    /// those that are still missing.
    pub(crate) fn in_restart(last_arrival: Tick, retry_interval: Duration, share: usize) -> Self {
        let wait = retry_interval.saturating_mul(RESTART_WAIT);
        Self::gradual(share, last_arrival, wait)
    }

    /// The broker is one of `new_brokers` that may be about to inherit the bundles of old ones, so
    /// filling them from the `spare` bundles may waste moves. Once the pause has passed without
    /// that, no doubt is left.
    pub(crate) fn in_surge(pause_end: Tick, spare: usize, new_brokers: usize) -> Self {
        let together = (spare / SURGE_PARTS).max(SURGE_PARTS).min(spare);
        Self {
            initial: together / new_brokers.max(1),
            grows_from: pause_end,
            open_from: Some(pause_end),
        }
    }

    /// A window that grows steadily for twice as long as it has waited.
    fn gradual(initial: usize, since: Tick, wait: Duration) -> Self {
        let grows_from = since.after(wait);
        Self {
            initial,
            grows_from,
            open_from: Some(grows_from.after(wait.saturating_mul(2))),
        }
    }

    pub(crate) const fn grows_from(&self) -> Tick {
        self.grows_from
    }

    pub(crate) fn state(&self, now: Tick) -> WindowState {
        if self.is_open(now) {
            WindowState::Open
        } else if now >= self.grows_from {
            WindowState::Growing
        } else {
            WindowState::Waiting
        }
    }

    pub(crate) fn is_open(&self, now: Tick) -> bool {
        self.open_from.is_some_and(|open_from| now >= open_from)
    }

    /// Its size, for a broker that would get `full` bundles without it. `None` if it is open.
    pub(crate) fn size(&self, now: Tick, full: usize) -> Option<usize> {
        let growth = match (self.state(now), self.open_from) {
            (WindowState::Open, _) => return None,
            (WindowState::Waiting, _) => 0,
            (WindowState::Growing, None) => 1,
            (WindowState::Growing, Some(open_from)) => {
                let elapsed = now.since(self.grows_from);
                let progress = elapsed.div_duration_f64(open_from.since(self.grows_from));
                (full.saturating_sub(self.initial) as f64 * progress) as usize
            }
        };
        Some(self.initial + growth)
    }
}
