//! The [hook faults](HookFault) that are in effect.

use super::hook_fault::{Behavior, HookFault, HookKind};
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId};
use crate::sim::cluster::hooks::running_hook::HookStall;

/// A time that is never reached, used as the end time of a permanent fault.
pub(in crate::sim) const NEVER: Tick = Tick::from_nanos(u64::MAX);

/// The hook faults of a cluster.
#[derive(Debug, Default)]
pub(in crate::sim) struct BrokenHooks {
    faults: Vec<Injected>,
    /// When a fault last began or stopped having an effect.
    changed_at: Tick,
    /// The time until which the application's storage is unreachable.
    pub(in crate::sim) storage_cut: Tick,
}

#[derive(Debug)]
struct Injected {
    fault: HookFault,
    until: Tick,
}

impl Injected {
    /// Returns the latest time at which this fault can still stall a hook.
    fn effect_ends(&self) -> Tick {
        match self.fault.behavior {
            Behavior::Takes(time) => self.until.after(time),
            _ => self.until,
        }
    }
}

impl BrokenHooks {
    pub(in crate::sim) fn add(&mut self, now: Tick, fault: HookFault) {
        let until = fault.duration.map_or(NEVER, |time| now.after(time));
        self.faults.push(Injected { fault, until });
        self.changed_at = now;
    }

    /// Makes the faults that `keep` selects permanent, and ends the others.
    pub(in crate::sim) fn make_permanent(&mut self, now: Tick, keep: impl Fn(&HookFault) -> bool) {
        self.faults.retain_mut(|injected| {
            injected.until = NEVER;
            keep(&injected.fault)
        });
        self.changed_at = now;
        self.storage_cut = now;
    }

    /// Drops the faults that have no effect any more.
    pub(in crate::sim) fn expire(&mut self, now: Tick) {
        let before = self.faults.len();
        self.faults.retain(|fault| now < fault.effect_ends());
        if self.faults.len() < before {
            self.changed_at = now;
        }
    }

    pub(in crate::sim) const fn changed_at(&self) -> Tick {
        self.changed_at
    }

    pub(in crate::sim) const fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    /// Returns the faults that may affect a broker's hooks for `bundle`, or for any bundle if that
    /// is `None`.
    pub(in crate::sim) fn affecting<'a>(
        &'a self,
        broker: &'a BrokerId,
        bundle: Option<&'a BundleId>,
    ) -> impl Iterator<Item = &'a HookFault> {
        let faults = self.faults.iter().map(|injected| &injected.fault);
        faults.filter(move |fault| fault.affects(broker, bundle))
    }

    /// Returns the effect of the newest fault that applies to a hook called at `now`, and when that
    /// effect ends. Returns `None` if no fault applies.
    pub(in crate::sim) fn find(
        &self,
        now: Tick,
        broker: &BrokerId,
        bundle: &BundleId,
        kind: HookKind,
    ) -> Option<HookStall> {
        let found = self.faults.iter().rfind(|Injected { fault, until }| {
            now < *until && fault.affects_kind(kind) && fault.affects(broker, Some(bundle))
        })?;
        let behavior = found.fault.behavior;
        let until = match behavior {
            Behavior::Takes(time) => now.after(time),
            _ => found.until,
        };
        Some(HookStall { behavior, until })
    }
}
