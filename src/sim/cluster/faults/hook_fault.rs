//! A fault of the application's hooks: what goes wrong, where, and for how long.

use crate::ids::{BrokerId, BundleId};
use std::fmt;
use std::time::Duration;

/// One of the hooks of an [`OwnershipHandler`](crate::channel::OwnershipHandler).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HookKind {
    /// `prepare`.
    Prepare,
    /// `acquire`, or `activate` of an async handler.
    Acquire,
    /// `split`.
    Split,
    /// `release`.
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
/// An embedder's handler is not called for a hook that fails, except for `release`. For a hook
/// that hangs, retries or is slow it is called late, when the fault lets the hook continue.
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

    /// Hooks return an error before they have done anything.
    pub const fn fails() -> Self {
        Self::new(Behavior::Fails)
    }

    /// Hooks panic. Those of the simulated application have done a part of their work by then.
    pub const fn panics() -> Self {
        Self::new(Behavior::Panics)
    }

    /// Hooks kill their process, as if it ran out of memory. A supervisor restarts the broker after
    /// a quarter of a session's time to live.
    pub const fn crashes() -> Self {
        Self::new(Behavior::Crashes)
    }

    /// Hooks hang until the fault ends.
    pub const fn hangs() -> Self {
        Self::new(Behavior::Hangs)
    }

    /// Hooks sleep and retry until the fault ends. They wake up regularly, without progress.
    pub const fn retries() -> Self {
        Self::new(Behavior::Retries)
    }

    /// Hooks take this much longer, and report [progress](crate::channel::Completion::progress).
    pub const fn takes(time: Duration) -> Self {
        Self::new(Behavior::Takes(time))
    }

    /// Limits the fault to one hook.
    pub const fn in_hook(mut self, kind: HookKind) -> Self {
        self.kind = Some(kind);
        self
    }

    /// Limits the fault to one broker. It survives restarts.
    pub fn on_broker(mut self, broker: BrokerId) -> Self {
        self.broker = Some(broker);
        self
    }

    /// Limits the fault to bundles that share a key with this one. It follows the keys through
    /// splits and merges.
    pub fn for_keys_of(mut self, bundle: BundleId) -> Self {
        self.keys = Some(bundle);
        self
    }

    /// Makes the fault transient.
    pub const fn lasting(mut self, time: Duration) -> Self {
        self.duration = Some(time);
        self
    }

    /// Returns whether the fault affects any hook of this broker for this bundle, or for any
    /// bundle.
    pub(in crate::sim) fn affects(&self, broker: &BrokerId, bundle: Option<&BundleId>) -> bool {
        self.broker.as_ref().is_none_or(|only| only == broker)
            && self
                .keys
                .as_ref()
                .zip(bundle)
                .is_none_or(|(keys, bundle)| keys.overlaps(bundle))
    }

    /// Returns whether the fault spares a broker, or at least some of its keys.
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
