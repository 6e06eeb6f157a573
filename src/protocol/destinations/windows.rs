//! Windows: the one answer to how much a broker may be given.
//!
//! A broker has a window for each namespace, and one for all of them together. Three failures in a
//! row close a window. After a backoff it admits one bundle as a probe. A success opens it, and
//! another failure doubles the backoff.
//!
//! The table counts the failures, so all brokers agree on them. It has no clock, so each reader
//! times a backoff from when it first saw the failure. A late reader probes later, never earlier.

use crate::clock::Tick;
use crate::ids::{BrokerId, IdMap, Namespace, Position};
use crate::state::{Scope, Streak};
use crate::table::Table;
use std::collections::BTreeMap;
use std::time::Duration;

/// The first backoff, in retry intervals.
const BACKOFF_MIN: u32 = 10;

/// The longest backoff, in retry intervals.
const BACKOFF_MAX: u32 = 3600;

/// How many bundles a broker may be given, the most first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Window {
    /// Any number.
    Open,
    /// One, whose outcome opens or closes the window.
    Probe,
    /// None, unless a bundle would otherwise stay unserved.
    Closed,
}

/// The streaks of a table, with the ends of their backoffs.
#[derive(Debug)]
pub(crate) struct Windows {
    pub(crate) retry_interval: Duration,
    /// The version of the streaks that were last copied.
    version: Position,
    brokers: IdMap<BrokerId, BTreeMap<Scope, TimedStreak>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct TimedStreak {
    pub(crate) streak: Streak,
    pub(crate) probe_at: Tick,
}

impl Windows {
    pub(crate) fn new(retry_interval: Duration) -> Self {
        Self {
            retry_interval,
            version: Position::ZERO,
            brokers: IdMap::default(),
        }
    }

    /// Whether a broker has failed since its last success, in any namespace.
    pub(crate) fn has_failures(&self, broker: &BrokerId) -> bool {
        self.brokers.contains_key(broker)
    }

    /// The brokers that have failures, in no particular order.
    pub(crate) fn brokers(&self) -> impl Iterator<Item = &BrokerId> {
        self.brokers.keys()
    }

    pub(crate) fn streak(&self, broker: &BrokerId, scope: &Scope) -> Option<&TimedStreak> {
        self.brokers.get(broker)?.get(scope)
    }

    pub(crate) fn get(&self, now: Tick, broker: &BrokerId, scope: &Scope) -> Window {
        self.streak(broker, scope)
            .map_or(Window::Open, |timed| timed.window(now))
    }

    /// Starts the backoffs of new failures. Returns whether the record of any broker has changed.
    #[inline]
    pub(crate) fn follow(&mut self, now: Tick, table: &Table) -> bool {
        let has_changed = self.version != table.broker_attempts_version();
        if has_changed {
            self.copy_streaks(now, table);
        }
        has_changed
    }

    /// A bundle of this namespace goes to the broker. If it is a probe, the backoff starts again,
    /// because the log does not show it yet.
    pub(crate) fn on_chosen(&mut self, now: Tick, broker: &BrokerId, namespace: &Namespace) {
        let Some(streaks) = self.brokers.get_mut(broker) else {
            return;
        };
        for scope in Scope::covering(namespace) {
            if let Some(timed) = streaks.get_mut(&scope) {
                timed.probe_at =
                    now.after(window_backoff(self.retry_interval, timed.streak.closings));
            }
        }
    }

    fn copy_streaks(&mut self, now: Tick, table: &Table) {
        let mut brokers: IdMap<_, BTreeMap<_, _>> = IdMap::default();
        for (broker, record) in &table.attempts().brokers {
            for (scope, &streak) in &record.streaks {
                let probe_at = match self.streak(broker, scope) {
                    Some(known) if known.streak.last == streak.last => known.probe_at,
                    _ => now.after(window_backoff(self.retry_interval, streak.closings)),
                };
                let streaks = brokers.entry(broker.clone()).or_default();
                streaks.insert(scope.clone(), TimedStreak { streak, probe_at });
            }
        }
        self.brokers = brokers;
        self.version = table.broker_attempts_version();
    }
}

impl TimedStreak {
    pub(crate) fn window(&self, now: Tick) -> Window {
        if !self.streak.closes_window() {
            Window::Open
        } else if now >= self.probe_at {
            Window::Probe
        } else {
            Window::Closed
        }
    }
}

/// How long a window stays closed that has closed this many times.
pub(crate) fn window_backoff(retry_interval: Duration, closings: u32) -> Duration {
    let factor = 2_u32.saturating_pow(closings.saturating_sub(1));
    retry_interval.saturating_mul(BACKOFF_MIN.saturating_mul(factor).min(BACKOFF_MAX))
}
