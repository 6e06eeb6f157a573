//! What decides where and whether the next attempt to open a bundle is made: the attempts that have
//! failed or are unfinished, the brokers in a crash loop, and the stop orders of operators.
//!
//! The table folds this next to its rows, and snapshots store it. It has no influence on
//! whether an entry is accepted. It holds positions instead of times, and a cluster in which
//! all handovers succeed has no records at all.

use super::{Row, State};
use crate::ids::{BrokerId, BundleId, IdMap, Namespace, Position, SessionToken};
use std::collections::BTreeMap;
use std::time::Duration;

/// A window closes after this many failures in a row. It is part of the fold; keep it stable.
pub(crate) const FAILURES_MAX: u32 = 3;

/// The records of all bundles and brokers. All readers of a log have equal ones.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attempts {
    pub(crate) bundles: IdMap<BundleId, BundleAttempts>,
    pub(crate) brokers: IdMap<BrokerId, BrokerAttempts>,
    /// Kept until the next crash, while some bundle has a record.
    pub(crate) recovery: Option<Recovery>,
    /// The bundles that no broker may attempt to open.
    pub(crate) stop_orders: IdMap<BundleId, StopOrder>,
}

/// An operator's command that found no broker to carry it out. The first broker that may change the
/// row does so. A suspension is the greater order, because an unload must not end one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum StopOrder {
    Unload,
    Suspend,
}

/// The attempts to open one bundle since the last one that succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct BundleAttempts {
    /// How many have failed and left its keys unserved.
    pub(crate) failures: u32,
    /// How many of those took their process down.
    pub(crate) crashes: u32,
    /// How many offers their destinations have refused. The keys were served meanwhile.
    pub(crate) refusals: u32,
    /// Where the first failed attempt began.
    pub(crate) began: Position,
    /// The brokers that did not take it, the most recent one last.
    pub(crate) tried: Vec<BrokerId>,
    /// What is known about the current attempt, beyond its row.
    pub(crate) current: Option<AttemptState>,
}

/// What a row cannot show about an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum AttemptState {
    /// `acquire` is slow, so the broker confirms the bundle before it serves it.
    Opening,
    /// The confirmation does not prove a success. The owner reports the outcome later.
    Unproven,
    /// The attempt has failed, and that is counted.
    Failed,
    /// The broker gives the bundle up through no fault of its own.
    Excused,
}

/// The recent attempts of one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct BrokerAttempts {
    /// Whether its last `acquire` was [slow](AttemptState::Opening).
    pub(crate) is_slow: bool,
    /// Its longest recent session, while it is in a crash loop.
    pub(crate) crash_loop: Option<Duration>,
    pub(crate) streaks: BTreeMap<Scope, Streak>,
}

/// The bundles that a window covers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Scope {
    All,
    /// One namespace, or all partitions of the job with this name.
    Namespace(Namespace),
}

/// Failures without a success between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Streak {
    /// How the last attempt failed. Failures in `prepare` do not replace the others.
    pub(crate) kind: FailureKind,
    pub(crate) failures: u32,
    /// How often the window has closed. Each time doubles its backoff.
    pub(crate) closings: u32,
    /// The position of the last failure.
    pub(crate) last: Position,
}

/// How an attempt has failed.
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

/// A bundle that had killed several brokers was opened after all. So the cause was probably a bad
/// release, which is gone now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Recovery {
    pub(crate) position: Position,
    /// How many brokers had died.
    pub(crate) crashes: u32,
    /// How many such bundles have been opened since the last crash.
    pub(crate) successes: u32,
}

impl Attempts {
    /// Whether there are no records.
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

    /// Whether the cause of a bundle's crashes may be gone, because another bundle that seemed about
    /// as deadly has been opened after `since`.
    pub(crate) fn may_have_recovered(&self, bundle: &BundleId, since: Position) -> bool {
        let crashes = self.crashes(bundle);
        self.recovery.is_some_and(|recovery| {
            since < recovery.position && (1..=recovery.crashes).contains(&(crashes / 2))
        })
    }

    /// Whether an attempt that began at this position came after a window of its broker had closed.
    pub(crate) fn is_probe(&self, broker: &BrokerId, bundle: &BundleId, began: Position) -> bool {
        let mut streaks = self.streaks(broker, bundle.namespace());
        streaks.any(|streak| streak.closes_window() && streak.last <= began)
    }

    /// The streaks of a broker that cover a namespace.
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
    /// Whether the owner has yet to report how the current attempt ends.
    pub(crate) const fn is_pending(&self) -> bool {
        matches!(
            self.current,
            Some(AttemptState::Opening | AttemptState::Unproven)
        )
    }

    /// Whether an attempt has failed, and no later one has got as far as a confirmation.
    pub(crate) fn is_unserved(&self, row: Option<&Row>) -> bool {
        // After a crash, this notice precedes `acquire` instead of the confirmation.
        let is_announced = self.crashes > 0
            && self.current == Some(AttemptState::Unproven)
            && Row::state_of(row) == State::Assigning;
        self.failures > 0 && (is_announced || !self.is_pending())
    }

    /// Whether it has failed, but has never taken a process down.
    pub(crate) const fn has_only_errors(&self) -> bool {
        self.failures > 0 && self.crashes == 0
    }

    /// Whether it has failed on several brokers, which blames the bundle instead of them.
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
    /// Whether it counts against this session of its broker. Only crashes outlast a session.
    pub(crate) fn applies_to(&self, session: SessionToken) -> bool {
        self.kind == FailureKind::Crashed || session <= SessionToken::at(self.last)
    }

    pub(crate) const fn closes_window(&self) -> bool {
        self.failures >= FAILURES_MAX
    }
}

impl FailureKind {
    /// Whether the former owner kept serving the bundle.
    pub(crate) const fn is_in_prepare(self) -> bool {
        matches!(self, Self::PrepareFailed | Self::PrepareHung)
    }
}
