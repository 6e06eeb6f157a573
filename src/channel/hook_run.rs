//! Turns what a running hook reports into events.

use super::core::Core;
use super::failed_hooks::Failure;
use super::handler::{Completion, HookCall, HookReport, OwnershipHandler};
use super::queue::Message;
use crate::ids::BundleId;
use crate::protocol::{Event, HookEnd, HookId};
use crate::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

/// Signs of life of one hook are passed on once in so many nanoseconds.
const PROGRESS_NANOS: u64 = 10_000_000;

struct HookRun {
    core: Arc<Core>,
    id: HookId,
    kind: &'static str,
    bundle: BundleId,
    /// The period of its last sign of life.
    alive_in: AtomicU64,
}

/// Calls a hook.
pub(super) fn call(core: &Arc<Core>, handler: &dyn OwnershipHandler, call: &HookCall) {
    call.make(handler, |id, kind, bundle| {
        Completion::new(HookRun {
            core: Arc::clone(core),
            id,
            kind,
            bundle: bundle.clone(),
            alive_in: AtomicU64::new(0),
        })
    });
}

impl HookReport for HookRun {
    fn progress(&self) {
        let period = self.core.clock.now().nanos() / PROGRESS_NANOS;
        if self.alive_in.swap(period, Ordering::Relaxed) != period {
            self.core
                .queue
                .push(Message::Step(Event::HookProgress(self.id)));
        }
    }

    fn end(&self, end: HookEnd) {
        let id = self.id;
        if let Err(reason) = end.clone() {
            self.core.failed_hooks.note(Failure {
                id,
                kind: self.kind,
                bundle: self.bundle.clone(),
                reason,
                at: self.core.clock.now(),
            });
        }
        self.core
            .queue
            .push(Message::Step(Event::HookDone { id, end }));
    }
}
