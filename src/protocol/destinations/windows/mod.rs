//! Windows, which limit how many bundles a failing, crashing or new broker may be given.
//!
//! A window is open unless there is a reason to doubt its broker. It then starts at a small size,
//! stays there for a wait, and grows until it is open. The constructors of [`Window`] define the
//! size and the wait for each reason, and other modules detect the reasons. A drain has no wait, so
//! its destinations only [count its probes](crate::protocol::ownership::drain_probes).

mod failures;

pub(crate) use failures::{TimedStreak, Windows};

use super::history::STABLE_AFTER;
use crate::clock::Tick;
use std::time::Duration;

/// The first wait after failures, in retry intervals.
pub(in crate::protocol) const BACKOFF_MIN: u32 = 10;

/// The longest wait after failures, in retry intervals. A repaired broker is noticed within this
/// time, and one that stays broken interrupts one bundle this often.
pub(in crate::protocol) const BACKOFF_MAX: u32 = 160;

/// Failures expire after this many retry intervals without an attempt. Otherwise a broker that
/// nothing probes would be left out of the next takeover, however much later that is. The gap to
/// [`BACKOFF_MAX`] gives a balancer two rounds to send its probe.
const FAILURE_EXPIRY: u32 = 300;

/// Determines the limit on the bundles that all new brokers of a deploy get at first. The limit is
/// the number of available bundles divided by this constant, but not less than the constant itself
/// if that many are available.
const SURGE_PARTS: usize = 10;

/// How many bundles a broker may be given, as a function of time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// The number of bundles that the broker may be given before `grows_from`.
    initial: usize,
    grows_from: Tick,
    open_from: Tick,
}

/// The phase of a limit on a broker's new bundles, ordered from least to most restrictive.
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
        open_from: Tick::ZERO,
    };

    /// Creates the window of a broker whose attempts have failed. The wait doubles with `closings`,
    /// the number of times that failures have closed the window. After it, the broker gets one
    /// bundle at a time, the probe, until one succeeds or the failures expire.
    pub(crate) fn after_failures(now: Tick, retry_interval: Duration, closings: u32) -> Self {
        let factor = 2_u32.saturating_pow(closings.saturating_sub(1));
        let intervals = BACKOFF_MIN.saturating_mul(factor).min(BACKOFF_MAX);
        Self {
            initial: 0,
            grows_from: now.after(retry_interval.saturating_mul(intervals)),
            open_from: now.after(retry_interval.saturating_mul(FAILURE_EXPIRY)),
        }
    }

    /// Creates the window of a broker that keeps exiting early. It gets no bundles until it has
    /// clearly outlived its recent sessions.
    pub(crate) fn in_crash_loop(joined: Tick, longest_session: Duration) -> Self {
        let wait = longest_session.saturating_mul(2);
        // A session that lasts long enough ends the crash loop, and with it the doubt.
        Self {
            initial: 0,
            grows_from: joined.after(wait.min(STABLE_AFTER)),
            open_from: joined.after(wait.saturating_mul(3).min(STABLE_AFTER)),
        }
    }

    /// Creates the window for one of `new_brokers` that a deploy has just started. Until
    /// `pause_end`, they get only a small share of the `spare` bundles that could move to them.
    /// They are probably about to inherit the bundles of old brokers, so filling them now would
    /// waste moves.
    pub(crate) fn in_surge(pause_end: Tick, spare: usize, new_brokers: usize) -> Self {
        let together = (spare / SURGE_PARTS).max(SURGE_PARTS).min(spare);
        Self {
            initial: together / new_brokers.max(1),
            grows_from: pause_end,
            open_from: pause_end,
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
        now >= self.open_from
    }

    /// Returns the maximum number of bundles for the broker at `now`, or `None` if there is no
    /// limit. The limit grows towards `full`, the number that the broker would get without a
    /// window.
    pub(crate) fn size(&self, now: Tick, full: usize) -> Option<usize> {
        let growth = match self.state(now) {
            WindowState::Open => return None,
            WindowState::Waiting => 0,
            WindowState::Growing => {
                let elapsed = now.since(self.grows_from);
                let progress = elapsed.div_duration_f64(self.open_from.since(self.grows_from));
                (full.saturating_sub(self.initial) as f64 * progress) as usize
            }
        };
        Some(self.initial + growth)
    }
}
