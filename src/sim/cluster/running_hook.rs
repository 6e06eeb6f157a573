//! A hook that a process has called, and that has not ended.

use super::hook_fault::{Behavior, HookKind};
use crate::channel::HookCall;
use crate::clock::Tick;
use crate::ids::{BundleId, Fence};
use crate::protocol::{Hook, HookId, Preparation};

/// A hook that has not ended.
#[derive(Clone, Debug)]
pub(super) struct RunningHook {
    pub(super) call: HookCall,
    pub(super) kind: HookKind,
    pub(super) bundle: BundleId,
    /// The default for `prepare`, which has none.
    pub(super) fence: Fence,
    /// The fault that holds it up, until its work begins.
    pub(super) held: Option<Held>,
    /// Whether it was dropped, and its failure is about to be reported.
    pub(super) is_dropped: bool,
}

/// How a fault holds a hook up.
#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    pub(super) behavior: Behavior,
    pub(super) until: Tick,
}

impl RunningHook {
    pub(super) fn new(id: HookId, hook: &Hook) -> Self {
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
            held: None,
            is_dropped: false,
        }
    }

    pub(super) fn prepare(bundle: BundleId, preparation: Preparation) -> Self {
        Self {
            call: HookCall::Preparation(preparation),
            kind: HookKind::Prepare,
            bundle,
            fence: Fence::default(),
            held: None,
            is_dropped: false,
        }
    }
}
