//! What a broker has counted since it started: the numbers behind its metrics.

use crate::ids::SessionToken;
use crate::protocol::io::answer::Answer;
use crate::state::{Rejection, Row};
use crate::table::RowChange;
use std::collections::BTreeMap;
use std::time::Duration;

/// A broker's counters since it started, as plain numbers for any metrics system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Completed lookups, by outcome.
    #[doc(alias = "lookups")]
    pub look_ups: BTreeMap<&'static str, u64>,
    /// Lookups that could not be answered immediately.
    #[doc(alias = "lookups_deferred")]
    pub look_ups_deferred: u64,
    /// Completed commands, by outcome.
    pub commands: BTreeMap<&'static str, u64>,
    /// Rejected entries from any broker, by reason.
    pub conflicts: BTreeMap<&'static str, u64>,
    /// Accepted forced changes that this broker wrote as leader.
    pub overrides: u64,
    /// Rows that this broker, as leader, removed from the table.
    #[doc(alias = "cleanups")]
    pub clean_ups: u64,
    /// Bundles that any broker lost before its `release` ended: they were taken over, or the hook
    /// timed out. This is read from the log, so it includes brokers whose process has exited.
    pub unreleased_bundles: u64,
    /// Completed hooks, by kind: prepare, acquire, release, split.
    pub hooks: BTreeMap<&'static str, HookTimes>,
}

/// The counts and durations of the hooks of one kind, such as `acquire`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HookTimes {
    /// The number of hooks that have ended, including those that failed.
    pub count: u64,
    /// The number of hooks that have failed.
    pub failed: u64,
    /// The total duration of the hooks that have ended.
    pub total: Duration,
    /// The longest duration of a hook that has ended.
    pub longest: Duration,
}

impl Counters {
    pub(crate) fn count_lookup(&mut self, answer: &Answer) {
        *self.look_ups.entry(answer.outcome()).or_default() += 1;
    }

    pub(crate) fn count_command(&mut self, answer: &Answer) {
        *self.commands.entry(answer.outcome()).or_default() += 1;
    }

    pub(crate) fn count_rejection(&mut self, rejection: &Rejection) {
        *self.conflicts.entry(rejection.name()).or_default() += 1;
    }

    /// Adds to `unreleased_bundles` the bundles that an entry takes from a session other than its
    /// `author`. This excludes handovers, in which the holder writes the entry itself.
    pub(crate) fn count_takeovers(&mut self, author: SessionToken, changes: &[RowChange]) {
        let holder = |row: &Option<Row>| Some(row.as_ref()?.record.holder()?.session);
        for change in changes {
            let other = holder(&change.before).filter(|session| *session != author);
            self.unreleased_bundles += u64::from(other.is_some() && other != holder(&change.after));
        }
    }

    /// Counts an accepted forced change, as a cleanup if it `removes` its row.
    pub(crate) const fn count_override(&mut self, removes: bool) {
        if removes {
            self.clean_ups += 1;
        } else {
            self.overrides += 1;
        }
    }

    pub(crate) fn count_hook(&mut self, kind: &'static str, took: Duration, done: bool) {
        let times = self.hooks.entry(kind).or_default();
        times.count += 1;
        times.failed += u64::from(!done);
        times.total += took;
        times.longest = times.longest.max(took);
    }
}
