//! The bundles that this process serves, and the hooks that run for them.

use super::event::Command;
use super::hook::{Hook, HookEnd, HookId, OverdueHook};
use super::output::Output;
use super::timers::Timer;
use super::touched::Touched;
use super::view::BrokerView;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Cuts, Fence, FingerMap, IdMap, KeyRange, Shards};
use crate::table::RowHint;
use std::collections::{BTreeMap, BTreeSet};

/// How far the hooks of each bundle are, and which bundles are to be reconciled.
#[derive(Debug, Default)]
pub(super) struct Bundles {
    stages: Shards<FingerMap<BundleId, Stage>>,
    running: IdMap<HookId, Run>,
    /// The bundles whose hook has shown no sign of life for too long.
    overdue: BTreeMap<BundleId, HookId>,
    /// The last try to give each bundle away.
    pub(super) tried: IdMap<BundleId, Try>,
    touched: Touched,
    /// The hint of the bundle that is being reconciled.
    hint: RowHint,
    /// For a bundle whose hook runs, the bundles that wait for its end.
    awaited: IdMap<BundleId, Vec<BundleId>>,
    /// Bundles that are still open here although other bundles have their keys by now.
    replaced: BTreeSet<BundleId>,
    /// Bundles that this broker frees to promise them to itself again.
    renewed: BTreeSet<BundleId>,
}

/// A try to give a bundle away.
#[derive(Debug, Default)]
pub(super) struct Try {
    pub(super) destination: Option<BrokerId>,
    /// How many tries there were, with this one.
    pub(super) count: u32,
    /// When the next one may begin.
    pub(super) next_at: Tick,
}

/// A hook that runs.
#[derive(Debug)]
struct Run {
    bundle: BundleId,
    hint: RowHint,
    kind: &'static str,
    since: Tick,
    /// Its last sign of life.
    alive_at: Tick,
    /// Whether the broker has ended a session for it.
    has_cost_session: bool,
}

/// How far the hooks of a bundle are. One runs at a time; a bundle without a stage is not served
/// here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The acquire hook runs. A bundle that is only promised until `confirm_at` is owned from then
    /// on, as the leader gives promises that take too long to another broker.
    Acquiring { fence: Fence, confirm_at: Tick },
    /// The acquire hook failed: the process serves nothing, and the broker gives the bundle up.
    Failed { fence: Fence },
    /// The bundle is served.
    Acquired { fence: Fence },
    /// It is served, and the split hook runs.
    Splitting { fence: Fence, cuts: Cuts },
    /// It is served, and ready to be divided.
    Split { fence: Fence, cuts: Cuts },
    /// The release hook runs.
    Releasing,
}

impl Stage {
    pub(super) const fn is_running(&self) -> bool {
        matches!(
            self,
            Self::Acquiring { .. } | Self::Splitting { .. } | Self::Releasing
        )
    }

    /// The fence with which the bundle is served.
    pub(super) const fn fence(&self) -> Option<Fence> {
        match self {
            Self::Acquired { fence }
            | Self::Splitting { fence, .. }
            | Self::Split { fence, .. } => Some(*fence),
            _ => None,
        }
    }
}

impl Bundles {
    /// Marks the bundle: it is reconciled before the step ends.
    pub(super) fn touch(&mut self, bundle: &BundleId) {
        self.touch_hinted(bundle, RowHint::default());
    }

    pub(super) fn touch_hinted(&mut self, bundle: &BundleId, hint: RowHint) {
        self.touched.insert(bundle.clone(), hint);
    }

    /// Marks the bundle of a hook, if that still runs.
    pub(super) fn touch_running(&mut self, id: HookId) {
        self.touched
            .extend(self.running.get(&id).map(|run| run.bundle.clone()));
    }

    /// Marks `waiting` when the hook of `bundle` ends, if one runs.
    pub(super) fn touch_after_hook(&mut self, bundle: &BundleId, waiting: &BundleId) {
        if self.stage(bundle).is_some_and(Stage::is_running) {
            self.wait_for(bundle.clone(), waiting);
        }
    }

    fn wait_for(&mut self, bundle: BundleId, waiting: &BundleId) {
        self.awaited
            .entry(bundle)
            .or_default()
            .push(waiting.clone());
    }

    fn touch_waiting(&mut self, bundle: &BundleId) {
        if !self.awaited.is_empty() {
            self.touched
                .extend(self.awaited.remove(bundle).unwrap_or_default());
        }
    }

    /// The bundle was split, merged or removed with its namespace.
    pub(super) fn on_replaced(&mut self, bundle: &BundleId) {
        if self.stage(bundle).is_some() {
            self.replaced.insert(bundle.clone());
        }
    }

    /// Whether a replaced bundle that shares keys with this one has yet to be released. If so, this
    /// one is reconciled again after that. An overdue hook holds up no other bundle.
    pub(super) fn awaits_release(&mut self, bundle: &BundleId) -> bool {
        if self.replaced.is_empty() {
            return false;
        }
        // The greatest bundle that can share a key with it.
        let last = KeyRange::new(bundle.range().upper() - 1, u32::MAX).unwrap_or(KeyRange::FULL);
        let below = self
            .replaced
            .range(..=BundleId::new(bundle.namespace().clone(), last));
        let open = below
            .rev()
            .take_while(|other| other.namespace() == bundle.namespace())
            .find(|other| *other != bundle && other.overlaps(bundle) && !self.is_overdue(other));
        let open = open.cloned();
        open.map(|open| self.wait_for(open, bundle)).is_some()
    }

    /// A split was called off: the next one runs its hook again.
    pub(super) fn forget_split(&mut self, bundle: &BundleId) {
        if let Some(stage) = self.stages.of_mut(bundle).find(bundle)
            && let Stage::Split { fence, .. } = *stage
        {
            *stage = Stage::Acquired { fence };
        }
    }

    /// Marks all bundles that have a stage.
    pub(super) fn touch_served(&mut self) {
        self.touched
            .extend(self.stages.iter().flat_map(FingerMap::keys).cloned());
    }

    pub(super) fn next_touched(&mut self) -> Option<(BundleId, RowHint)> {
        self.touched
            .pop_first()
            .inspect(|(_, hint)| self.hint = *hint)
    }

    pub(super) fn stage(&mut self, bundle: &BundleId) -> Option<&Stage> {
        Some(self.stages.of_mut(bundle).find(bundle)?)
    }

    /// Whether the bundle is served with this fence.
    pub(super) fn serves(&mut self, bundle: &BundleId, fence: Fence) -> bool {
        self.stage(bundle).and_then(Stage::fence) == Some(fence)
    }

    /// Whether nothing is served and no hook runs, but for overdue ones.
    pub(super) fn is_idle(&self) -> bool {
        self.stages.iter().map(FingerMap::len).sum::<usize>() == self.overdue.len()
    }

    /// Forgets a bundle that is not open here: it was released, or its acquire hook failed.
    pub(super) fn forget(&mut self, bundle: &BundleId) {
        self.stages.of_mut(bundle).remove(bundle);
        self.replaced.remove(bundle);
        self.touch_waiting(bundle);
    }

    /// Notes that the broker frees a bundle to promise it to itself again.
    pub(super) fn renew(&mut self, bundle: &BundleId) {
        self.renewed.insert(bundle.clone());
    }

    /// Whether the broker has freed the bundle to promise it to itself again. Says so once.
    pub(super) fn take_renewed(&mut self, bundle: &BundleId) -> bool {
        !self.renewed.is_empty() && self.renewed.remove(bundle)
    }

    /// Runs a hook; the bundle is in `stage` until it ends.
    pub(super) fn run_hook(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        hook: Hook,
        stage: Stage,
    ) {
        let id = output.next_hook();
        let run = Run {
            bundle: hook.bundle().clone(),
            hint: self.hint,
            kind: hook.kind(),
            since: view.now,
            alive_at: view.now,
            has_cost_session: false,
        };
        let due = view.now.after(view.config.hook_limit);
        let confirm_at = match stage {
            Stage::Acquiring { confirm_at, .. } => Some(confirm_at),
            _ => None,
        };
        if let Some(at) = confirm_at {
            output.set(at, Timer::Confirm(id));
        }
        // If that timer comes first it sets this one, which most hooks never need.
        if confirm_at.is_none_or(|at| due < at) {
            output.set(due, Timer::Hook(id));
        }
        self.running.insert(id, run);
        self.stages
            .of_mut(hook.bundle())
            .insert(hook.bundle().clone(), stage);
        output.push(Command::RunHook { id, hook });
    }

    pub(super) fn is_running(&self, id: HookId) -> bool {
        self.running.contains_key(&id)
    }

    /// A hook shows a sign of life.
    pub(super) fn on_progress(&mut self, now: Tick, id: HookId) {
        if let Some(run) = self.running.get_mut(&id) {
            run.alive_at = now;
        }
    }

    /// The time of a hook is over, unless it has ended or shown a sign of life.
    pub(super) fn check_hook(&mut self, view: &BrokerView, output: &mut Output, id: HookId) {
        let Some(run) = self.running.get(&id) else {
            return;
        };
        let due = run.alive_at.after(view.config.hook_limit);
        if view.now < due {
            return output.set(due, Timer::Hook(id));
        }
        let bundle = run.bundle.clone();
        self.touched.insert(bundle.clone(), run.hint);
        self.touch_waiting(&bundle);
        self.overdue.insert(bundle, id);
    }

    pub(super) fn is_overdue(&self, bundle: &BundleId) -> bool {
        self.overdue.contains_key(bundle)
    }

    /// The hooks that are overdue, by bundle.
    pub(super) fn overdue(&self, now: Tick) -> impl Iterator<Item = OverdueHook> {
        let runs = self.overdue.values().filter_map(|id| self.running.get(id));
        runs.map(move |run| OverdueHook {
            kind: run.kind,
            bundle: run.bundle.clone(),
            running_for: now.since(run.since),
        })
    }

    /// Whether the bundle's overdue hook may cost a session. Says so once.
    pub(super) fn may_cost_session(&mut self, bundle: &BundleId) -> bool {
        let run = self
            .overdue
            .get(bundle)
            .and_then(|id| self.running.get_mut(id));
        run.is_some_and(|run| !std::mem::replace(&mut run.has_cost_session, true))
    }

    /// A hook has ended: the bundle goes on to its next stage.
    pub(super) fn on_hook_done(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        id: HookId,
        end: &HookEnd,
    ) {
        let Some(run) = self.running.remove(&id) else {
            return;
        };
        let bundle = run.bundle;
        self.overdue.remove(&bundle);
        self.touch_waiting(&bundle);
        let done = end.is_ok();
        let took = view.now.since(run.since);
        output.counters.count_hook(run.kind, took, done);
        let stage = self.stages.of_mut(&bundle).find(&bundle);
        let next = match stage.as_deref().cloned() {
            Some(Stage::Acquiring { fence, .. }) if done => Some(Stage::Acquired { fence }),
            Some(Stage::Acquiring { fence, .. }) => Some(Stage::Failed { fence }),
            Some(Stage::Splitting { fence, cuts }) if done => Some(Stage::Split { fence, cuts }),
            Some(Stage::Splitting { fence, .. }) => Some(Stage::Acquired { fence }),
            // A release ends even if its hook fails: the fence stops late writes.
            _ => None,
        };
        let retry_split = !done && matches!(next, Some(Stage::Acquired { .. }));
        match stage.zip(next) {
            Some((stage, next)) => *stage = next,
            None => self.forget(&bundle),
        }
        if retry_split {
            let again = view.now.after(view.config.retry_interval);
            output.set(again, Timer::Reconcile(bundle));
        } else {
            self.touched.insert(bundle, run.hint);
        }
    }
}
