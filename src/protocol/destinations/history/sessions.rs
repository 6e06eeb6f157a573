//! The recent sessions of one broker, and whether they amount to a crash loop.
//!
//! A broker in a crash loop opens bundles without a fault and loses them soon after, so a probe
//! would prove nothing. Only its uptime does.

use super::Exit;
use crate::clock::Tick;
use crate::protocol::destinations::windows::Window;
use std::time::Duration;

/// The number of consecutive early exits after which a broker is in a crash loop.
const EXITS_MAX: u32 = 2;

/// A session that lasts this long ends a series of early exits.
pub(crate) const STABLE_AFTER: Duration = Duration::from_secs(10 * 60);

/// How long a broker is remembered after it has left.
const ABSENCE_MAX: Duration = Duration::from_secs(60 * 60);

/// How the current session of a broker began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// The session began before the cluster had bundles, or while the observing broker was not a
    /// member.
    Unobserved,
    /// The session began under a name that was recently a member.
    Returned,
    /// The session belongs to a broker whose name was not recently in the member list.
    New,
}

#[derive(Debug)]
pub(super) struct Sessions {
    /// How the broker's current session began, or `None` while the broker is absent.
    pub(super) start: Option<Start>,
    /// The time at which the broker last joined or left.
    pub(super) since: Tick,
    early_exits: u32,
    /// The longest duration among the broker's sessions that ended early. The session before a
    /// first, isolated crash is not counted, because it says nothing about a crash loop.
    longest: Duration,
}

impl Sessions {
    pub(super) const fn absent(since: Tick) -> Self {
        Self {
            start: None,
            since,
            early_exits: 0,
            longest: Duration::ZERO,
        }
    }

    /// Records the start of a session. Returns `false`, and changes nothing, if the broker is
    /// already present.
    pub(super) fn begin(&mut self, now: Tick, start: Start) -> bool {
        if self.start.is_some() {
            return false;
        }
        self.start = Some(start);
        self.since = now;
        true
    }

    /// Records the end of a session. A graceful end counts as an early exit only if it
    /// `is_repeated`: the same broker was the last to leave, as when a supervisor keeps stopping
    /// it.
    pub(super) fn end(&mut self, now: Tick, exit: Exit, is_repeated: bool) {
        let uptime = now.since(self.since);
        if uptime >= STABLE_AFTER {
            *self = Self::absent(now);
        } else if self.early_exits > 0 || is_repeated {
            // How long the broker ran before the first exit says nothing about the loop.
            self.longest = self.longest.max(uptime);
        }
        if exit == Exit::Crash || is_repeated && uptime < STABLE_AFTER {
            self.early_exits = self.early_exits.saturating_add(1);
        }
        self.start = None;
        self.since = now;
    }

    /// Marks the broker as being in a crash loop that another broker has observed. `longest` is the
    /// duration of the longest recent session in that loop.
    pub(super) fn adopt_crash_loop(&mut self, longest: Duration) {
        self.early_exits = self.early_exits.max(EXITS_MAX);
        self.longest = self.longest.max(longest);
    }

    /// Forgets old exits. Returns whether the broker is still worth remembering.
    pub(super) fn expire(&mut self, now: Tick) -> bool {
        let time = now.since(self.since);
        if self.start.is_none() {
            return time < ABSENCE_MAX;
        }
        if time >= STABLE_AFTER {
            self.early_exits = 0;
        }
        true
    }

    /// The longest recent session in whole seconds, if the broker is in a crash loop.
    pub(super) fn crash_loop(&self) -> Option<Duration> {
        (self.early_exits >= EXITS_MAX).then(|| Duration::from_secs(self.longest.as_secs().max(1)))
    }

    pub(super) fn window(&self) -> Window {
        let Some(longest) = self.crash_loop() else {
            return Window::OPEN;
        };
        // Only uptime counts, so the window must not grow while the broker is away.
        let joined = if self.start.is_some() {
            self.since
        } else {
            self.since.after(ABSENCE_MAX)
        };
        Window::in_crash_loop(joined, longest)
    }
}
