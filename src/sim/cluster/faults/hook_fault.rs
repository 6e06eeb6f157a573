//! A fault of the application's hooks: what goes wrong, where, and for how long.

use crate::ids::{BrokerId, BundleId};
use std::fmt;
use std::time::Duration;

/// One of the hooks of an [`OwnershipHandler`](crate::channel::OwnershipHandler).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HookKind {
    /// The `prepare` hook, which warms a bundle up before the broker owns it.
    Prepare,
    /// The `acquire` hook, which opens a bundle, or `activate` of an async handler.
    Acquire,
    /// The `split` hook, which runs when the owner divides a bundle.
    Split,
    /// The `release` hook, which closes a bundle.
    Release,
}

/// What a broken hook does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sim) enum Behavior {
    Fails,
    Panics,
    Crashes,
    Hangs,
    Retries,
    Takes(Duration),
}

/// A fault of the application's hooks, to pass to
/// [`break_hooks`](crate::sim::SimulatedCluster::break_hooks).
///
/// By default it affects all hooks of all brokers and bundles, until
/// [`end_faults`](crate::sim::SimulatedCluster::end_faults).
///
/// Your handler is not called for a hook that the fault makes fail, except for `release`. For a
/// hook that hangs, retries or is slow, the handler is called late, when the fault lets the hook
/// continue.
///
/// # Examples
///
/// ```
/// use deedbook::sim::{HookFault, HookKind};
/// use std::time::Duration;
///
/// // For ten minutes, one broker cannot open any bundle.
/// let fault = HookFault::fails()
///     .in_hook(HookKind::Acquire)
///     .on_broker("b:1".parse()?)
///     .lasting(Duration::from_secs(600));
/// # Ok::<(), deedbook::ids::Error>(())
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct HookFault {
    pub(in crate::sim) behavior: Behavior,
    kind: Option<HookKind>,
    broker: Option<BrokerId>,
    keys: Option<BundleId>,
    pub(in crate::sim) duration: Option<Duration>,
}

impl HookFault {
    pub(in crate::sim) const fn new(behavior: Behavior) -> Self {
        Self {
            behavior,
            kind: None,
            broker: None,
            keys: None,
            duration: None,
        }
    }

    /// Creates a fault that makes hooks return an error before they have done any work.
    pub const fn fails() -> Self {
        Self::new(Behavior::Fails)
    }

    /// Creates a fault that makes hooks fail as if they had panicked. The hooks of the built-in
    /// simulated application do part of their work first.
    pub const fn panics() -> Self {
        Self::new(Behavior::Panics)
    }

    /// Creates a fault that makes hooks kill their process, as if it ran out of memory. The broker
    /// restarts after a quarter of the session TTL.
    pub const fn crashes() -> Self {
        Self::new(Behavior::Crashes)
    }

    /// Creates a fault that makes hooks hang until the fault ends.
    pub const fn hangs() -> Self {
        Self::new(Behavior::Hangs)
    }

    /// Creates a fault that makes hooks sleep and retry until the fault ends. They wake up
    /// regularly, but report no progress.
    pub const fn retries() -> Self {
        Self::new(Behavior::Retries)
    }

    /// Creates a fault that delays each hook by `time`, during which the hook reports
    /// [progress](crate::channel::Completion::progress).
    pub const fn takes(time: Duration) -> Self {
        Self::new(Behavior::Takes(time))
    }

    /// Limits the fault to one kind of hook.
    pub const fn in_hook(mut self, kind: HookKind) -> Self {
        self.kind = Some(kind);
        self
    }

    /// Limits the fault to one broker. The fault persists when that broker restarts.
    pub fn on_broker(mut self, broker: BrokerId) -> Self {
        self.broker = Some(broker);
        self
    }

    /// Limits the fault to bundles that overlap `bundle`, so that it follows the keys through
    /// splits and merges.
    pub fn for_keys_of(mut self, bundle: BundleId) -> Self {
        self.keys = Some(bundle);
        self
    }

    /// Makes the fault end when `time` has passed since its injection.
    pub const fn lasting(mut self, time: Duration) -> Self {
        self.duration = Some(time);
        self
    }

    /// Returns whether the fault affects any hook of `broker` for `bundle`, or for any bundle if
    /// that is `None`.
    pub(in crate::sim) fn affects(&self, broker: &BrokerId, bundle: Option<&BundleId>) -> bool {
        self.broker.as_ref().is_none_or(|only| only == broker)
            && self
                .keys
                .as_ref()
                .zip(bundle)
                .is_none_or(|(keys, bundle)| keys.overlaps(bundle))
    }

    /// Returns whether the fault is not tied to `broker`: it is limited to another broker, or it
    /// names no broker and is limited to some keys.
    pub(in crate::sim) fn spares(&self, broker: &BrokerId) -> bool {
        self.broker
            .as_ref()
            .map_or(self.keys.is_some(), |only| only != broker)
    }

    /// Returns whether the fault affects hooks of this kind.
    pub(in crate::sim) fn affects_kind(&self, kind: HookKind) -> bool {
        self.kind.is_none_or(|only| only == kind)
    }
}

impl fmt::Display for HookFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            Some(kind) => write!(f, "{kind:?} {:?}", self.behavior)?,
            None => write!(f, "every hook {:?}", self.behavior)?,
        }
        if let Some(broker) = &self.broker {
            write!(f, " on {broker}")?;
        }
        if let Some(keys) = &self.keys {
            write!(f, " for {keys}")?;
        }
        match self.duration {
            Some(time) => write!(f, " during {time:?}"),
            None => write!(f, " permanently"),
        }
    }
}
