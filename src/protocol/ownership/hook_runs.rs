//! The running `acquire`, `release` and `split` hooks: their timeouts, and how many may run.

use crate::clock::Tick;
use crate::ids::{BundleId, IdMap};
use crate::protocol::io::config::Config;
use crate::protocol::io::hook::{Hook, HookId, OverdueHook};
use crate::protocol::io::output::Output;
use crate::protocol::io::timers::Timer;
use crate::protocol::io::touched::WaitList;
use crate::protocol::ownership::release_queue::ReleaseQueue;
use crate::protocol::session::view::BrokerView;
use std::collections::BTreeMap;

/// The hooks that have been started and have not ended.
#[derive(Debug, Default)]
pub(crate) struct HookRuns {
    running: IdMap<HookId, Run>,
    /// The bundles whose hook has timed out.
    overdue: BTreeMap<BundleId, HookId>,
    /// The last hook that the driver reported as called. The driver calls hooks in order, so later
    /// ones were still in its queue at that time.
    called: ReportedCall,
    /// Maps the new queue position of each hook that the driver has requeued to that hook's ID.
    requeued: IdMap<HookId, HookId>,
    releases: ReleaseQueue,
    /// The bundles whose next hook waits for [`Config::hooks_max`].
    pub(crate) waiting: WaitList,
}

#[derive(Clone, Copy, Debug, Default)]
struct ReportedCall {
    /// The hook's position in the driver's queue.
    position: u64,
    at: Tick,
}

/// One call of a hook that has not ended yet.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) bundle: BundleId,
    pub(crate) kind: &'static str,
    /// The hook's position in the driver's queue: its own id, or an unused later one if it was
    /// requeued.
    position: HookId,
    /// The time at which the hook was called.
    pub(crate) since: Tick,
    /// The time of the hook's last sign of progress, from which its timeout is measured.
    alive_at: Tick,
    /// Whether the broker has already ended a session because this hook hangs.
    has_ended_session: bool,
    /// Since when the next hook of its bundle has been waiting for this overdue `release`.
    awaited_since: Option<Tick>,
    /// Whether the log has the notice that the bundle is given up without waiting for this
    /// `release`.
    is_reported: bool,
}

impl Run {
    pub(crate) fn is_release(&self) -> bool {
        self.kind == "release"
    }
}

impl HookRuns {
    /// Whether another hook may start. Overdue hooks do not count, or they could block all others.
    fn has_slot(&self, view: &BrokerView) -> bool {
        self.running.len() - self.overdue.len() < view.config.hooks_max
            || view.leaving.is_in_close_reserve()
    }

    /// Returns whether `Config::hooks_max` lets a hook of the bundle start now. If not, queues the
    /// bundle.
    pub(crate) fn try_take_slot(&mut self, view: &BrokerView, bundle: &BundleId) -> bool {
        let has_slot = self.has_slot(view);
        if !has_slot {
            self.waiting.push(bundle);
        }
        has_slot
    }

    /// Dequeues the next bundle that waits to start a hook, if `Config::hooks_max` allows one.
    #[inline]
    pub(crate) fn next_waiting(&mut self, view: &BrokerView) -> Option<BundleId> {
        if self.waiting.is_empty() || !self.has_slot(view) {
            return None;
        }
        self.waiting.pop()
    }

    pub(crate) fn start(&mut self, now: Tick, id: HookId, hook: &Hook) {
        let run = Run {
            bundle: hook.bundle().clone(),
            kind: hook.kind(),
            position: id,
            since: now,
            alive_at: now,
            has_ended_session: false,
            awaited_since: None,
            is_reported: false,
        };
        self.running.insert(id, run);
    }

    /// Removes a hook that has ended. Returns its run, and whether it was overdue.
    pub(crate) fn end(&mut self, view: &BrokerView, id: HookId) -> Option<(Run, bool)> {
        let run = self.running.remove(&id)?;
        let was_overdue = self.overdue.remove(&run.bundle).is_some();
        if run.position != id {
            self.requeued.remove(&run.position);
        }
        // An overdue hook may have been cancelled, which says nothing about the queue.
        if run.is_release() && !was_overdue {
            self.releases
                .on_end(view.now, run.position, view.config.hook_limit);
        }
        Some((run, was_overdue))
    }

    /// Makes the running hook of a bundle overdue at once.
    pub(crate) fn expire(&mut self, bundle: &BundleId) {
        if !self.is_overdue(bundle)
            && let Some((id, _)) = self.for_bundle(bundle)
        {
            self.overdue.insert(bundle.clone(), *id);
        }
    }

    /// Ends the wait for a running `release`, and returns whether there was such a wait. The bundle
    /// is then given up as after a timeout, which tells the other commands that writes may be lost.
    pub(crate) fn cut_release_short(&mut self, bundle: &BundleId) -> bool {
        let run = self.for_bundle(bundle);
        let is_awaited = run.is_some_and(|(_, run)| run.is_release() && !run.is_reported);
        if is_awaited {
            self.expire(bundle);
        }
        is_awaited
    }

    /// Searches for the running hook of a bundle.
    pub(crate) fn for_bundle(&self, bundle: &BundleId) -> Option<(&HookId, &Run)> {
        self.running.iter().find(|(_, run)| run.bundle == *bundle)
    }

    pub(crate) fn get(&self, id: HookId) -> Option<&Run> {
        self.running.get(&id)
    }

    /// The running hooks, in no particular order.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Run> {
        self.running.values()
    }

    /// Records that the driver has just called this hook, so that time in its queue does not count
    /// towards timeouts. The driver reports only some calls. The unreported hooks before this one
    /// are treated as called at the time of the previous report, which they followed closely.
    pub(crate) fn on_called(&mut self, now: Tick, id: HookId) {
        let HookId(position) = self.get(id).map_or(id, |run| run.position);
        let previous = self.called;
        if position <= previous.position {
            return;
        }
        for between in (previous.position..position).map(HookId) {
            let id = self.requeued.get(&between).unwrap_or(&between);
            if let Some(run) = self.running.get_mut(id) {
                run.since = run.since.max(previous.at);
                run.alive_at = run.alive_at.max(previous.at);
            }
        }
        self.called = ReportedCall { position, at: now };
    }

    /// Records that the driver has moved an uncalled hook to the end of its queue, and restarts the
    /// hook's timeout.
    pub(crate) fn on_requeued(&mut self, now: Tick, id: HookId, position: HookId) {
        if let Some(run) = self.running.get_mut(&id) {
            run.position = position;
            run.alive_at = now;
            self.requeued.insert(position, id);
        }
    }

    /// Restarts a hook's timeout after an explicit progress report.
    pub(crate) fn on_progress(&mut self, now: Tick, id: HookId) {
        if let Some(run) = self.running.get_mut(&id) {
            run.alive_at = now;
        }
    }

    /// Restarts the timeout of an async hook that was woken, but not beyond `prepare_limit`,
    /// because an endless retry loop is woken too.
    pub(crate) fn on_woken(&mut self, config: &Config, now: Tick, id: HookId) {
        let is_young = |run: &Run| {
            now.since(run.since).saturating_add(config.hook_limit) <= config.prepare_limit
        };
        if self.get(id).is_some_and(is_young) {
            self.on_progress(now, id);
        }
    }

    /// Checks a hook's timeout. Returns whether it has just become overdue.
    pub(crate) fn check(&mut self, view: &BrokerView, output: &mut Output, id: HookId) -> bool {
        let Some(run) = self.running.get_mut(&id) else {
            return false;
        };
        if run.is_release()
            && let Some(end) = self.releases.last_end_before(run.position)
        {
            run.alive_at = run.alive_at.max(end);
        }
        // A queued hook times out only if the driver's queue has stalled.
        let alive_at = if run.position.0 >= self.called.position {
            run.alive_at.max(self.called.at)
        } else {
            run.alive_at
        };
        let due = alive_at.after(view.config.hook_limit);
        if view.now < due {
            output.set(due, Timer::Hook(id));
            return false;
        }
        self.overdue.insert(run.bundle.clone(), id).is_none()
    }

    #[inline]
    pub(crate) fn is_overdue(&self, bundle: &BundleId) -> bool {
        self.overdue.contains_key(bundle)
    }

    /// Whether the bundle's `release` is overdue, and the log does not say so yet.
    pub(crate) fn is_unreported(&self, bundle: &BundleId) -> bool {
        let run = self.overdue.get(bundle).and_then(|id| self.get(*id));
        run.is_some_and(|run| run.is_release() && !run.is_reported)
    }

    /// Records that this broker has read back its notice about the bundle's overdue `release`.
    pub(crate) fn on_reported(&mut self, bundle: &BundleId) {
        let id = self.overdue.get(bundle);
        if let Some(run) = id.and_then(|id| self.running.get_mut(id)) {
            run.is_reported = true;
        }
    }

    pub(crate) fn overdue_count(&self) -> usize {
        self.overdue.len()
    }

    /// The overdue hooks, ordered by bundle.
    pub(crate) fn overdue(&self, now: Tick) -> impl Iterator<Item = OverdueHook> {
        let runs = self.overdue.values().filter_map(|id| self.running.get(id));
        runs.map(move |run| OverdueHook {
            kind: run.kind,
            bundle: run.bundle.clone(),
            running_for: now.since(run.since),
        })
    }

    /// The bundles whose overdue hook should be cancelled. A `release` may still store its writes,
    /// so it runs on until another hook waits for it.
    pub(crate) fn to_cancel(&self) -> impl Iterator<Item = &BundleId> {
        let overdue = self.overdue.values().filter_map(|id| self.running.get(id));
        overdue
            .filter(|run| !run.is_release() || run.awaited_since.is_some())
            .map(|run| &run.bundle)
    }

    /// Marks the bundle's overdue `release`, if it has one, for cancellation by the driver, because
    /// this broker needs the bundle again. Returns whether the caller should still wait for the
    /// hook to end.
    pub(crate) fn cancel_release(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        bundle: &BundleId,
    ) -> bool {
        let run = self
            .overdue
            .get(bundle)
            .and_then(|id| self.running.get_mut(id));
        let Some(run) = run.filter(|run| run.is_release()) else {
            return false;
        };
        // The rows still name a broker that steps aside, but it acquires nothing in this session.
        if view.leaving.stops_serving() {
            return true;
        }
        let until = run
            .awaited_since
            .get_or_insert(view.now)
            .after(view.config.retry_interval);
        if view.now < until {
            output.set(until, Timer::Reconcile(bundle.clone()));
        }
        view.now < until
    }

    /// Returns the time by which a driver that can cancel hooks has certainly cancelled the
    /// bundle's overdue hook, or `None` if no hook is overdue.
    pub(crate) fn cancelled_by(&self, view: &BrokerView, bundle: &BundleId) -> Option<Tick> {
        let run = self.get(*self.overdue.get(bundle)?)?;
        let overdue_at = run.alive_at.after(view.config.hook_limit);
        Some(overdue_at.after(view.config.retry_interval))
    }

    /// Whether the broker may end its session to get rid of the bundle's overdue hook. Returns
    /// `true` only once.
    pub(crate) fn may_end_session(&mut self, bundle: &BundleId) -> bool {
        let run = self
            .overdue
            .get(bundle)
            .and_then(|id| self.running.get_mut(id));
        run.is_some_and(|run| !std::mem::replace(&mut run.has_ended_session, true))
    }
}
