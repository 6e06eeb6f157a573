//! Retry state: failed and unfinished attempts to open bundles, brokers in a crash loop, and
//! pending unload or suspend commands. This state decides whether and where a bundle is retried.
//!
//! The table derives this state from the log, along with its rows, and snapshots store it. It never
//! affects whether an entry is accepted. It holds log positions instead of times, and is empty in a
//! cluster where all handovers succeed.

use super::{Row, State};
use crate::ids::{BrokerId, BundleId, IdMap, Namespace, Position, SessionToken};
use std::collections::BTreeMap;
use std::time::Duration;

/// The number of consecutive failures that closes a broker's window. The window works like a
/// circuit breaker: while it is closed, placement avoids the broker. All readers of a log must
/// agree on this number; keep it stable.
pub(crate) const FAILURES_MAX: u32 = 3;

/// The retry state of a cluster: failed and unfinished attempts to open bundles, by bundle and by
/// broker. All readers of a log derive the same state.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attempts {
    pub(crate) bundles: IdMap<BundleId, BundleAttempts>,
    pub(crate) brokers: IdMap<BrokerId, BrokerAttempts>,
    /// The latest success of a bundle that had crashed several brokers. Cleared by the next crash,
    /// and when `bundles` becomes empty.
    pub(crate) recovery: Option<Recovery>,
    /// The pending unload and suspend commands. No broker may attempt to open these bundles.
    pub(crate) stop_orders: IdMap<BundleId, StopOrder>,
}

/// A pending unload or suspend command, which an operator gave while no broker could carry it out.
/// The first broker that may change the bundle's row carries it out. `Suspend` compares as greater,
/// because an unload must not replace a suspension.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum StopOrder {
    Unload,
    Suspend,
}

/// The attempts to open one bundle since the last one that succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct BundleAttempts {
    /// The number of attempts that failed and left the bundle unserved.
    pub(crate) failures: u32,
    /// The number of failed attempts in which the broker's process died.
    pub(crate) crashes: u32,
    /// The number of offers of the bundle that their destinations refused. The owner kept serving
    /// the bundle meanwhile.
    pub(crate) refusals: u32,
    /// The log position at which the first failed attempt began.
    pub(crate) began: Position,
    /// The brokers that failed to open the bundle or did not accept it, the most recent one last.
    pub(crate) tried: Vec<BrokerId>,
    /// The state of the current attempt, or `None` if nothing is known beyond the bundle's row.
    pub(crate) current: Option<AttemptState>,
}

/// The progress of an attempt to open a bundle, in the cases that the bundle's row cannot show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum AttemptState {
    /// `acquire` is slow, so the broker confirms the bundle before it serves it.
    Opening,
    /// The bundle may still fail on the broker after it has confirmed the assignment. The broker
    /// reports the outcome later.
    Unproven,
    /// The attempt has failed, and the failure has already been counted.
    Failed,
    /// The broker gives up the assignment through no fault of its own, so the attempt does not
    /// count as a failure.
    Excused,
}

/// The recent failures and delays of one broker in opening bundles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct BrokerAttempts {
    /// Whether the broker's last `acquire` was [slow](AttemptState::Opening).
    pub(crate) is_slow: bool,
    /// The length of the broker's longest recent session, or `None` if it is not in a crash loop.
    pub(crate) crash_loop: Option<Duration>,
    pub(crate) streaks: BTreeMap<Scope, Streak>,
}

/// The set of bundles over which a broker's consecutive failures are counted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Scope {
    All,
    /// One namespace, or all partitions of the job with this name.
    Namespace(Namespace),
}

/// A broker's consecutive failures to open the bundles of one [`Scope`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Streak {
    /// How the last attempt failed. A failure in `prepare` does not overwrite one in `acquire`.
    pub(crate) kind: FailureKind,
    pub(crate) failures: u32,
    /// How often the streak has closed the broker's window (see [`FAILURES_MAX`]). Each closing
    /// doubles the backoff.
    pub(crate) closings: u32,
    /// The position of the last failure.
    pub(crate) last: Position,
}

/// How an attempt to prepare or open a bundle has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum FailureKind {
    PrepareFailed,
    PrepareHung,
    /// `acquire` or the task of a job has returned an error.
    AcquireFailed,
    AcquireHung,
    /// The process died in `acquire`.
    Crashed,
}

/// Evidence that the cause of recent crashes is gone: a bundle that had crashed several brokers was
/// opened successfully. The cause was probably a bad release of the application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Recovery {
    pub(crate) position: Position,
    /// The number of brokers that had died while opening the recovered bundle.
    pub(crate) crashes: u32,
    /// The number of bundles with several crashes that have been opened since the last crash.
    pub(crate) successes: u32,
}

impl Attempts {
    /// Returns whether there is no retry state for any bundle or broker.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.bundles.is_empty() && self.brokers.is_empty() && self.stop_orders.is_empty()
    }

    #[inline]
    pub(crate) fn of(&self, bundle: &BundleId) -> Option<&BundleAttempts> {
        self.bundles.get(bundle)
    }

    #[inline]
    pub(crate) fn current(&self, bundle: &BundleId) -> Option<AttemptState> {
        self.of(bundle)?.current
    }

    pub(crate) fn failures(&self, bundle: &BundleId) -> u32 {
        self.of(bundle).map_or(0, |record| record.failures)
    }

    pub(crate) fn crashes(&self, bundle: &BundleId) -> u32 {
        self.of(bundle).map_or(0, |record| record.crashes)
    }

    /// Returns whether the cause of `bundle`'s crashes may be gone. That is assumed if `bundle` has
    /// crashed at least twice, and a bundle with at least half as many crashes (rounded down) was
    /// opened after `since`.
    pub(crate) fn may_have_recovered(&self, bundle: &BundleId, since: Position) -> bool {
        let crashes = self.crashes(bundle);
        self.recovery.is_some_and(|recovery| {
            since < recovery.position && (1..=recovery.crashes).contains(&(crashes / 2))
        })
    }

    /// Returns whether the attempt that began at `began` was a trial of a failing broker: `broker`
    /// had already failed [`FAILURES_MAX`] times in a row in a scope that includes `bundle`.
    pub(crate) fn is_probe(&self, broker: &BrokerId, bundle: &BundleId, began: Position) -> bool {
        let mut streaks = self.streaks(broker, bundle.namespace());
        streaks.any(|streak| streak.closes_window() && streak.last <= began)
    }

    /// Returns the failure streaks of `broker` whose scope includes `namespace`.
    pub(crate) fn streaks(
        &self,
        broker: &BrokerId,
        namespace: &Namespace,
    ) -> impl Iterator<Item = &Streak> {
        self.brokers
            .get(broker)
            .into_iter()
            .flat_map(move |record| {
                let scopes = Scope::covering(namespace).into_iter();
                scopes.filter_map(|scope| record.streaks.get(&scope))
            })
    }
}

impl BundleAttempts {
    /// Returns whether the broker has yet to report the outcome of its current attempt to open the
    /// bundle.
    pub(crate) const fn is_pending(&self) -> bool {
        matches!(
            self.current,
            Some(AttemptState::Opening | AttemptState::Unproven)
        )
    }

    /// Returns whether an attempt to open the bundle has failed, and no broker has got as far as
    /// confirming an assignment since.
    pub(crate) fn is_unserved(&self, row: Option<&Row>) -> bool {
        // After a crash, the `Unproven` notice is written before `acquire`, and not just before the
        // confirmation.
        let is_announced = self.crashes > 0
            && self.current == Some(AttemptState::Unproven)
            && Row::state_of(row) == State::Assigning;
        self.failures > 0 && (is_announced || !self.is_pending())
    }

    /// Returns whether the bundle has failed to open, but has never crashed a broker.
    pub(crate) const fn has_only_errors(&self) -> bool {
        self.failures > 0 && self.crashes == 0
    }

    /// Returns whether the bundle has failed and several brokers were tried. Further failures are
    /// then attributed to the bundle instead of the brokers.
    pub(crate) const fn is_broken(&self) -> bool {
        self.failures > 0 && self.tried.len() > 1
    }
}

impl Scope {
    /// The narrowest scope that covers a namespace.
    pub(crate) fn of(namespace: &Namespace) -> Self {
        Self::Namespace(namespace.job_name().unwrap_or_else(|| namespace.clone()))
    }

    /// The scopes that cover a namespace, the widest first.
    pub(crate) fn covering(namespace: &Namespace) -> [Self; 2] {
        [Self::All, Self::of(namespace)]
    }
}

impl Streak {
    /// Returns whether the streak counts against the broker's session `session`. Only crashes
    /// outlast a session.
    pub(crate) fn applies_to(&self, session: SessionToken) -> bool {
        self.kind == FailureKind::Crashed || session <= SessionToken::at(self.last)
    }

    pub(crate) const fn closes_window(&self) -> bool {
        self.failures >= FAILURES_MAX
    }
}

impl FailureKind {
    /// Returns whether the failure happened in `prepare`, while the owner still served the bundle.
    pub(crate) const fn is_in_prepare(self) -> bool {
        matches!(self, Self::PrepareFailed | Self::PrepareHung)
    }
}
