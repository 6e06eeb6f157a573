//! A hook that a process has called, and that has not ended.

use crate::channel::HookCall;
use crate::clock::Tick;
use crate::ids::{BundleId, Fence};
use crate::protocol::{Hook, HookId, Preparation};
use crate::sim::cluster::faults::hook_fault::{Behavior, HookKind};
use std::time::Duration;

/// A hook that has not ended.
#[derive(Clone, Debug)]
pub(in crate::sim) struct RunningHook {
    pub(in crate::sim) call: HookCall,
    pub(in crate::sim) kind: HookKind,
    pub(in crate::sim) bundle: BundleId,
    /// The fencing token of the hook call. It is `Fence::default()` for `prepare`, which has no
    /// token.
    pub(in crate::sim) fence: Fence,
    /// The fault that delays the start of the hook's work, or `None` if the hook is not stalled.
    pub(in crate::sim) stall: Option<HookStall>,
    /// Whether the hook was cancelled after its timeout, and its failure is about to be reported.
    pub(in crate::sim) is_dropped: bool,
    /// How long the hook waits for a pooled connection and uses it; `None` without a pool.
    pub(in crate::sim) pool_time: Option<Duration>,
}

/// How a fault stalls a hook, and until when.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) struct HookStall {
    pub(in crate::sim) behavior: Behavior,
    pub(in crate::sim) until: Tick,
}

impl RunningHook {
    pub(in crate::sim) fn new(id: HookId, hook: &Hook) -> Self {
        let (kind, fence) = match *hook {
            Hook::Acquire { fence, .. } => (HookKind::Acquire, fence),
            Hook::Split { fence, .. } => (HookKind::Split, fence),
            Hook::Release { fence, .. } => (HookKind::Release, fence),
        };
        Self {
            call: HookCall::Hook(id, hook.clone()),
            kind,
            bundle: hook.bundle().clone(),
            fence,
            stall: None,
            is_dropped: false,
            pool_time: None,
        }
    }

    pub(in crate::sim) fn prepare(bundle: BundleId, preparation: Preparation) -> Self {
        Self {
            call: HookCall::Preparation(preparation),
            kind: HookKind::Prepare,
            bundle,
            fence: Fence::default(),
            stall: None,
            is_dropped: false,
            pool_time: None,
        }
    }
}
