//! The bundles that this process prepares to serve.
//!
//! One version of one row asks for a preparation: the *cause*. It is the offered bundle itself, the
//! parent of a split, or the left part of a merge. Each preparation that does not fail ends in
//! exactly one of two ways: the bundle is acquired, or the preparation is cancelled.

use crate::clock::Tick;
use crate::ids::{BundleId, IdMap};
use crate::protocol::io::event::Command;
use crate::protocol::io::hook::{HookEnd, HookId, Origin, Preparation};
use crate::protocol::io::output::Output;
use crate::protocol::io::touched::WaitList;
use crate::protocol::ownership::drain_probes::DrainProbes;
use crate::protocol::ownership::local::{Cause, FewBundles, LocalBundles, Target};
use crate::protocol::ownership::pace::Pace;
use crate::protocol::session::view::BrokerView;
use crate::state::{Record, Row};

/// The running `prepare` hooks, and the limits on starting the moves that follow them. The state of
/// each preparation is in the record of its bundle.
#[derive(Debug, Default)]
pub(crate) struct Preparations {
    running: IdMap<HookId, BundleId>,
    /// The offered, splitting or merging bundles whose next `prepare` waits for
    /// [`prepares_max`](crate::protocol::Config::prepares_max).
    waiting: WaitList,
    pub(crate) pace: Pace,
    pub(crate) drain_probes: DrainProbes,
}

/// The combined state of the `prepare` hooks that a transfer, split or merge needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readiness {
    Running,
    Ready,
    /// A hook has failed, or the preparation has timed out.
    Failed,
}

impl Cause {
    /// Starts to track the `prepare` hooks that `row` asks for. Their timeout begins at `now`.
    /// `targets` lists the bundles to prepare, and is empty if another broker runs the hooks.
    pub(super) fn new(now: Tick, row: &Row, targets: FewBundles) -> Self {
        Self {
            version: row.version,
            since: now,
            begun: 0,
            missing: targets.len(),
            has_failed: false,
            targets,
        }
    }

    pub(super) fn readiness(&self, view: &BrokerView) -> Readiness {
        if self.has_failed || view.now.since(self.since) >= view.config.prepare_limit {
            Readiness::Failed
        } else if self.missing == 0 {
            Readiness::Ready
        } else {
            Readiness::Running
        }
    }
}

impl Preparations {
    /// Returns the number of running `prepare` hooks.
    pub(crate) fn running_count(&self) -> usize {
        self.running.len()
    }

    fn has_slot(&self, view: &BrokerView) -> bool {
        self.running.len() < view.config.prepares_max
    }

    /// Returns whether a `prepare` hook may start now. If not, queues `cause`, the bundle whose row
    /// asks for the hook.
    pub(crate) fn try_take_slot(&mut self, view: &BrokerView, cause: &BundleId) -> bool {
        let has_slot = self.has_slot(view);
        if !has_slot {
            self.waiting.push(cause);
        }
        has_slot
    }

    /// Dequeues the next bundle that waits to start a `prepare` hook, if a slot is free.
    #[inline]
    pub(crate) fn next_waiting(&mut self, view: &BrokerView) -> Option<BundleId> {
        if self.waiting.is_empty() || !self.has_slot(view) {
            return None;
        }
        self.waiting.pop()
    }

    /// Starts as many of a row's remaining preparations as there are free slots.
    pub(crate) fn begin_queued(
        &mut self,
        view: &BrokerView,
        local: &mut LocalBundles,
        output: &mut Output,
        cause: &BundleId,
        origin: &Origin,
    ) {
        while let Some(work) = local.pending_mut(cause)
            && let Some(asked) = &mut work.cause
            && let Some(bundle) = asked.targets.get(asked.begun).cloned()
            && self.try_take_slot(view, cause)
        {
            asked.begun += 1;
            let id = output.next_hook();
            let target = Target {
                cause: cause.clone(),
                version: asked.version,
                since: view.now,
                run: Some(id),
            };
            if let Some(earlier) = local.pending_or_default(&bundle).target.replace(target) {
                self.cancel(output, &bundle, &earlier);
            }
            self.running.insert(id, bundle.clone());
            let origin = origin.clone();
            output.push(Command::Prepare(Preparation::Begin { id, bundle, origin }));
        }
    }

    /// Records the end of a `prepare` hook, and returns the bundle whose row asked for it. Returns
    /// `None` if `id` is not a running `prepare`.
    pub(crate) fn on_hook_done(
        &mut self,
        view: &BrokerView,
        local: &mut LocalBundles,
        output: &mut Output,
        id: HookId,
        end: &HookEnd,
    ) -> Option<BundleId> {
        if self.running.is_empty() {
            return None;
        }
        let bundle = self.running.remove(&id)?;
        let target = local.pending_mut(&bundle)?.target.as_mut()?;
        target.run = None;
        let took = view.now.since(target.since);
        let cause = target.cause.clone();

        let asked = local.pending_mut(&cause)?.cause.as_mut()?;
        output.counters.count_hook("prepare", took, end.is_ok());
        if end.is_ok() {
            asked.missing -= 1;
        } else {
            asked.has_failed = true;
            local.pending_mut(&bundle)?.target = None;
            local.prune(&bundle);
        }
        Some(cause)
    }

    /// Ends a bundle's preparation because its `acquire` starts. A `prepare` hook that still runs
    /// is cancelled, because the keys are already unserved.
    pub(crate) fn on_acquire(
        &mut self,
        local: &mut LocalBundles,
        output: &mut Output,
        bundle: &BundleId,
    ) {
        if let Some(work) = local.pending_mut(bundle)
            && let Some(target) = work.target.take()
            && target.run.is_some()
        {
            self.cancel(output, bundle, &target);
        }
    }

    /// Cancels the preparations that are no longer needed: those that this bundle's row had asked
    /// for, and that of the bundle itself.
    pub(crate) fn cancel_outdated(
        &mut self,
        view: &BrokerView,
        local: &mut LocalBundles,
        output: &mut Output,
        bundle: &BundleId,
        row: Option<&Row>,
    ) {
        let is_over = |cause: &mut Cause| cause.version != Row::version_of(row);
        if let Some(work) = local.pending_mut(bundle)
            && let Some(ended) = work.cause.take_if(is_over)
        {
            for target in ended.targets.iter().filter(|target| *target != bundle) {
                self.cancel_unless_wanted(view, local, output, target, view.table.get(target));
            }
        }
        self.cancel_unless_wanted(view, local, output, bundle, row);
    }

    fn cancel_unless_wanted(
        &mut self,
        view: &BrokerView,
        local: &mut LocalBundles,
        output: &mut Output,
        bundle: &BundleId,
        row: Option<&Row>,
    ) {
        let is_wanted = |target: &Target| {
            // The cause has a new version once the change goes ahead, but `acquire` is still to come.
            let awaits_acquire = target.run.is_none() && is_next_owner(view, row);
            awaits_acquire || Row::version_of(view.table.get(&target.cause)) == target.version
        };
        if let Some(work) = local.pending_mut(bundle)
            && let Some(target) = work.target.take_if(|target| !is_wanted(target))
        {
            self.cancel(output, bundle, &target);
            local.prune(bundle);
        }
    }

    /// Cancels all preparations, in the order of their bundles, and forgets all moves.
    pub(crate) fn cancel_all(&mut self, local: &mut LocalBundles, output: &mut Output) {
        *self = Self::default();
        let mut bundles = Vec::from_iter(local.all_pending().map(|(bundle, _)| bundle.clone()));
        bundles.sort_unstable();
        for bundle in bundles {
            let work = local.pending_or_default(&bundle);
            work.cause = None;
            work.command = None;
            work.urgent = None;
            work.moving = None;
            if let Some(target) = work.target.take() {
                self.cancel(output, &bundle, &target);
            }
            local.prune(&bundle);
        }
    }

    fn cancel(&mut self, output: &mut Output, bundle: &BundleId, target: &Target) {
        if let Some(id) = target.run {
            self.running.remove(&id);
        }
        let bundle = bundle.clone();
        output.push(Command::Prepare(Preparation::Cancel { bundle }));
    }
}

/// Whether a row names this broker as the next to serve its bundle.
fn is_next_owner(view: &BrokerView, row: Option<&Row>) -> bool {
    let destination = row.map(|row| &row.record).and_then(Record::destination);
    destination == Some(&view.me) || row.is_some_and(|row| row.is_served_by(view.holder()))
}
