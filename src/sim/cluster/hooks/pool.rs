//! The connection pool that the hooks of one process share.

use crate::clock::Tick;
use crate::sim::cluster::faults::hook_fault::HookKind;
use crate::sim::rng::Span;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

/// The settings of each process's connection pool. Hooks get a connection in the order of their
/// calls. A hook that takes no time needs none.
#[derive(Clone, Copy, Debug)]
pub struct HookPool {
    /// The number of connections in each process's pool.
    pub size: usize,
    /// How long a hook waits for a connection before it fails.
    pub patience: Duration,
    /// How long `prepare` uses its connection. Zero for a service without that hook.
    pub prepare: Span,
    /// How long `acquire` and `split` use their connection.
    pub acquire: Span,
    /// How long `release` uses its connection.
    pub release: Span,
}

impl HookPool {
    pub(in crate::sim) const fn work_of(&self, kind: HookKind) -> Span {
        match kind {
            HookKind::Prepare => self.prepare,
            HookKind::Acquire | HookKind::Split => self.acquire,
            HookKind::Release => self.release,
        }
    }
}

/// The state of one process's connection pool: when each reserved connection becomes free.
///
/// A hook's duration is drawn when it is called, so its wait is known at once and needs no events.
/// A cancelled hook keeps its turn, like a query that the server still runs.
#[derive(Debug, Default)]
pub(in crate::sim) struct Connections {
    free_at: BinaryHeap<Reverse<Tick>>,
}

impl Connections {
    /// Reserves the next free connection for the duration `work`. Returns the time until that work
    /// is done, or `None` if the wait would exceed [`HookPool::patience`].
    pub(in crate::sim) fn reserve(
        &mut self,
        pool: &HookPool,
        now: Tick,
        work: Duration,
    ) -> Option<Duration> {
        if work.is_zero() {
            return Some(work);
        }
        let mut wait = Duration::ZERO;
        // This loop repeats only after the pool was made smaller.
        while self.free_at.len() >= pool.size {
            let Reverse(free_at) = self.free_at.peek()?;
            wait = free_at.since(now);
            if wait > pool.patience {
                return None;
            }
            self.free_at.pop();
        }
        self.free_at.push(Reverse(now.after(wait + work)));
        Some(wait + work)
    }
}
