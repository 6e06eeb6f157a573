//! The windows of brokers whose attempts have failed.
//!
//! The table counts the failures, so all brokers agree on them. It has no clock, so each reader
//! times the backoff and the expiry from when it first saw the failure. A late reader waits longer.

use super::{Window, WindowState};
use crate::clock::Tick;
use crate::ids::{BrokerId, IdMap, Namespace, Position};
use crate::state::{Scope, Streak};
use crate::table::Table;
use std::collections::BTreeMap;
use std::time::Duration;

/// A copy of each broker's consecutive failures from the table, with the backoff that this reader
/// times for them.
#[derive(Debug)]
pub(crate) struct Windows {
    pub(crate) retry_interval: Duration,
    /// The table's `broker_attempts_version` when the failures were last copied.
    version: Position,
    brokers: IdMap<BrokerId, BTreeMap<Scope, TimedStreak>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct TimedStreak {
    pub(crate) streak: Streak,
    /// The times at which the broker's backoff ends and its failures expire. They limit the broker
    /// only once it has failed `FAILURES_MAX` times in a row.
    pub(crate) window: Window,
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

    pub(crate) fn get(&self, now: Tick, broker: &BrokerId, scope: &Scope) -> WindowState {
        self.streak(broker, scope)
            .filter(|timed| timed.streak.closes_window())
            .map_or(WindowState::Open, |timed| timed.window.state(now))
    }

    /// Copies the brokers' failures from the table if they have changed, and starts a backoff for
    /// each new failure. Returns whether the record of any broker has changed.
    #[inline]
    pub(crate) fn follow(&mut self, now: Tick, table: &Table) -> bool {
        let has_changed = self.version != table.broker_attempts_version();
        if has_changed {
            self.copy_streaks(now, table);
        }
        has_changed
    }

    /// Records that a broker was chosen for a bundle of this namespace. If the broker has recent
    /// failures, its backoff restarts, because the log does not show this trial yet.
    pub(crate) fn on_chosen(&mut self, now: Tick, broker: &BrokerId, namespace: &Namespace) {
        let Some(streaks) = self.brokers.get_mut(broker) else {
            return;
        };
        for scope in Scope::covering(namespace) {
            if let Some(timed) = streaks.get_mut(&scope)
                && !timed.window.is_open(now)
            {
                timed.window =
                    Window::after_failures(now, self.retry_interval, timed.streak.closings);
            }
        }
    }

    /// Keeps the failures of a broker from expiring before `until`, unless they already have.
    pub(crate) fn delay_expiry(&mut self, now: Tick, broker: &BrokerId, until: Tick) {
        let Some(streaks) = self.brokers.get_mut(broker) else {
            return;
        };
        for timed in streaks.values_mut() {
            if !timed.window.is_open(now) {
                timed.window.open_from = timed.window.open_from.max(until);
            }
        }
    }

    fn copy_streaks(&mut self, now: Tick, table: &Table) {
        let records = &table.attempts().brokers;
        self.brokers
            .retain(|broker, _| records.get(broker).is_some_and(|it| !it.streaks.is_empty()));
        for (broker, record) in records.iter().filter(|(_, it)| !it.streaks.is_empty()) {
            let copies = self.brokers.entry(broker.clone()).or_default();
            let start_window =
                |streak: &Streak| Window::after_failures(now, self.retry_interval, streak.closings);
            // Both maps are sorted and nearly equal, so they are merged in one pass.
            let mut streaks = record.streaks.iter().peekable();
            let mut added = Vec::new();
            copies.retain(|scope, copy| {
                while let Some(new) = streaks.next_if(|(other, _)| *other < scope) {
                    added.push(new);
                }
                let Some((_, streak)) = streaks.next_if(|(other, _)| *other == scope) else {
                    return false;
                };
                if copy.streak.last != streak.last {
                    copy.window = start_window(streak);
                }
                copy.streak = *streak;
                true
            });
            for (scope, &streak) in added.into_iter().chain(streaks) {
                let window = start_window(&streak);
                copies.insert(scope.clone(), TimedStreak { streak, window });
            }
        }
        self.version = table.broker_attempts_version();
    }
}
