//! What a broker has counted since it started: the numbers behind its metrics.

use super::answer::Answer;
use crate::state::Rejection;
use std::collections::BTreeMap;
use std::time::Duration;

/// What a broker has counted since it started: plain numbers for any metrics system.
/// docs/observability.md says what each means.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Look-ups that have ended, by outcome.
    pub look_ups: BTreeMap<&'static str, u64>,
    /// Look-ups that had to wait for their answer.
    pub look_ups_deferred: u64,
    /// Commands that have ended, by outcome.
    pub commands: BTreeMap<&'static str, u64>,
    /// Entries of any broker that were read and do not count, by reason.
    pub conflicts: BTreeMap<&'static str, u64>,
    /// Forced changes of this broker, as leader, that count.
    pub overrides: u64,
    /// Rows that this broker, as leader, removed from the table.
    pub clean_ups: u64,
    /// Hooks that have ended, by kind: prepare, acquire, release, split.
    pub hooks: BTreeMap<&'static str, HookTimes>,
}

/// How long hooks of one kind took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HookTimes {
    /// How many have ended.
    pub count: u64,
    /// How many of them failed.
    pub failed: u64,
    /// How long all of them took together.
    pub total: Duration,
    /// How long the longest took.
    pub longest: Duration,
}

impl Counters {
    pub(super) fn count_look_up(&mut self, answer: &Answer) {
        *self.look_ups.entry(answer.outcome()).or_default() += 1;
    }

    pub(super) fn count_command(&mut self, answer: &Answer) {
        *self.commands.entry(answer.outcome()).or_default() += 1;
    }

    pub(super) fn count_rejection(&mut self, rejection: &Rejection) {
        *self.conflicts.entry(rejection.name()).or_default() += 1;
    }

    /// A forced change counts, which `removes` its row or not.
    pub(super) const fn count_override(&mut self, removes: bool) {
        if removes {
            self.clean_ups += 1;
        } else {
            self.overrides += 1;
        }
    }

    pub(super) fn count_hook(&mut self, kind: &'static str, took: Duration, done: bool) {
        let times = self.hooks.entry(kind).or_default();
        times.count += 1;
        times.failed += u64::from(!done);
        times.total += took;
        times.longest = times.longest.max(took);
    }
}
