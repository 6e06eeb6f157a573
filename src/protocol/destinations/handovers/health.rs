//! How well one broker has taken bundles lately, and when to probe it if it has not.

use crate::clock::Tick;
use crate::ids::SessionToken;
use crate::planner::{AvoidReason, Avoided, Stall};
use crate::protocol::io::config::Config;
use std::time::Duration;

/// A broker is avoided after this many failed handovers in a row.
const FAILURES_MAX: u32 = 3;

/// The first wait for a probe, in retry intervals. It doubles with each failed probe.
const PROBE_INTERVALS_MIN: u32 = 10;

/// The longest wait for a probe, in retry intervals.
pub(super) const PROBE_INTERVALS_MAX: u32 = 3600;

/// A destination has stalled when it takes this many times as long as the slowest recent prepare.
const STALL_FACTOR: u32 = 4;

/// A destination is not considered hung before this many hook timeouts have passed.
const HUNG_FACTOR: u32 = 8;

/// The recent record of one session of a broker.
#[derive(Debug, Default)]
pub(super) struct DestinationHealth {
    pub(super) session: SessionToken,
    streak: Option<Streak>,
    /// The number of offers that it may be preparing.
    pub(super) offers: usize,
    /// The number of offers to it that wait for [`Config::cluster_prepares_max`].
    pub(super) queued: usize,
    /// When it last answered an offer, or got the first of those that are open.
    pub(super) answered_at: Tick,
    /// Whether it was avoided when it got the first of its open offers.
    is_on_probation: bool,
    /// Its slowest recent prepare that succeeded.
    pub(super) slowest_prepare: Option<Duration>,
    /// The number of bundles that are being released or assigned to it, except broken ones.
    pub(super) arriving: usize,
    /// The assignments that it has confirmed late, while `acquire` still ran: their number, and
    /// until when it may give one of them up.
    unproven: Option<(u32, Tick)>,
    /// Whether its last `acquire` ended before it had to confirm.
    pub(super) acquires_quickly: bool,
}

/// Failures without a success between them.
#[derive(Clone, Copy, Debug)]
struct Streak {
    fault: AvoidReason,
    failures: u32,
    /// The wait for the next probe; zero until the broker is avoided.
    wait: Duration,
    probe_at: Tick,
}

impl DestinationHealth {
    pub(super) fn new(session: SessionToken) -> Self {
        Self {
            session,
            ..Self::default()
        }
    }

    /// Returns how it has stalled, if it has open offers and has answered none for too long.
    /// `slowest` is the slowest recent prepare in the cluster.
    pub(super) fn stall(
        &self,
        now: Tick,
        config: &Config,
        slowest: Option<Duration>,
    ) -> Option<Stall> {
        let (waited, longest) = (now.since(self.answered_at), config.prepare_limit / 4 * 3);
        if self.offers == 0 || waited < config.hook_limit.min(longest) {
            return None;
        }
        let has_waited = |time: Duration| waited >= time.min(longest);
        let is_hung = has_waited(config.hook_limit.saturating_mul(HUNG_FACTOR));
        let Some(slowest) = slowest.max(self.slowest_prepare) else {
            return is_hung.then_some(Stall::Unmeasured);
        };
        let stall = if is_hung || self.is_on_probation {
            Stall::Long
        } else {
            Stall::Recent
        };
        has_waited(slowest.saturating_mul(STALL_FACTOR).max(config.hook_limit)).then_some(stall)
    }

    /// Returns why it is avoided, if it is. `others_are_quick` returns whether a slow `acquire` is
    /// unusual in this cluster.
    pub(super) fn avoided(
        &self,
        now: Tick,
        stall: Option<Stall>,
        others_are_quick: impl FnOnce() -> bool,
    ) -> Option<Avoided> {
        let streak = self.streak.filter(|_| !self.is_proven(now));
        let failures = streak.map_or(0, |streak| streak.failures);
        let unproven = self.unproven.filter(|_| !self.is_proven(now));
        let (fault, probe_in) = if stall.is_some() {
            (AvoidReason::PrepareHangs, None)
        } else if let Some(streak) = streak.filter(|_| failures >= FAILURES_MAX) {
            let is_idle = self.offers == 0 && self.arriving == 0 && unproven.is_none();
            (streak.fault, is_idle.then(|| streak.probe_at.since(now)))
        } else if unproven.is_some_and(|(count, _)| count >= FAILURES_MAX) && others_are_quick() {
            (AvoidReason::AcquireHangs, None)
        } else {
            return None;
        };
        Some(Avoided {
            fault,
            failures,
            probe_in,
            stall,
        })
    }

    /// Whether it has kept the bundles that it confirmed late, which counts as a success.
    fn is_proven(&self, now: Tick) -> bool {
        self.unproven.is_some_and(|(_, until)| now >= until)
    }

    pub(super) fn on_offer(&mut self, now: Tick) {
        if self.offers == 0 {
            self.is_on_probation = self
                .streak
                .is_some_and(|streak| streak.failures >= FAILURES_MAX);
            self.answered_at = now;
        }
        self.offers += 1;
    }

    /// Delays the next probe: placement has chosen one, which the log does not show yet.
    pub(super) fn on_probe(&mut self, now: Tick) {
        if let Some(streak) = &mut self.streak {
            streak.probe_at = now.after(streak.wait);
        }
    }

    pub(super) fn on_late_confirmation(&mut self, now: Tick, until: Tick) {
        if self.is_proven(now) {
            (self.streak, self.unproven) = (None, None);
        }
        let count = self.unproven.map_or(0, |(count, _)| count);
        self.unproven = Some((count.saturating_add(1), until));
        self.acquires_quickly = false;
    }

    /// A handover has succeeded. One without an offer does not test `prepare`: the broker is used
    /// again, but avoided at its next failure.
    pub(super) fn on_success(&mut self, was_prepared: bool) {
        (self.unproven, self.acquires_quickly) = (None, true);
        self.streak = self.streak.and_then(|streak| {
            let is_prepare_fault = matches!(
                streak.fault,
                AvoidReason::PrepareFails | AvoidReason::PrepareHangs
            );
            let failures = streak.failures.min(FAILURES_MAX - 1);
            (is_prepare_fault && !was_prepared).then_some(Streak { failures, ..streak })
        });
    }

    /// A handover has failed. The wait for a probe grows once for each episode, however many
    /// handovers were in flight.
    pub(super) fn on_failure(
        &mut self,
        now: Tick,
        config: &Config,
        fault: AvoidReason,
        is_probe: bool,
    ) {
        if self.is_proven(now) {
            self.streak = None;
        }
        let (before, mut wait) = self
            .streak
            .map_or((0, Duration::ZERO), |streak| (streak.failures, streak.wait));
        let mut failures = before.saturating_add(1);
        let was_late = self
            .unproven
            .take()
            .is_some_and(|(count, until)| count >= FAILURES_MAX && now < until);
        if fault == AvoidReason::PrepareHangs || fault == AvoidReason::AcquireHangs && was_late {
            // It has been avoided while these handovers hung.
            failures = failures.max(FAILURES_MAX);
        }
        if failures >= FAILURES_MAX && (before < FAILURES_MAX || is_probe) {
            let intervals = |count| config.retry_interval.saturating_mul(count);
            wait = wait.saturating_mul(2);
            wait = wait.clamp(
                intervals(PROBE_INTERVALS_MIN),
                intervals(PROBE_INTERVALS_MAX),
            );
        }
        self.acquires_quickly &= fault != AvoidReason::AcquireHangs;
        self.streak = Some(Streak {
            fault,
            failures,
            wait,
            probe_at: now.after(wait),
        });
    }
}
