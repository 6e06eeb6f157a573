//! The bundles that this process has open, and the stage of their hooks.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Fence, IdMap, KeyRange, Position};
use crate::protocol::appends::lane::OperationId;
use crate::protocol::io::event::Command;
use crate::protocol::io::hook::{Hook, HookEnd, HookId};
use crate::protocol::io::output::Output;
use crate::protocol::io::timers::Timer;
use crate::protocol::io::touched::{Touched, WaitList};
use crate::protocol::ownership::hook_runs::HookRuns;
use crate::protocol::ownership::local::{LocalBundles, QueuedCommand, Stage};
use crate::protocol::ownership::losses::Losses;
use crate::protocol::session::view::BrokerView;
use crate::state::{Change, Offer, Record, Row, State};
use crate::table::{Destination, RowChange, Transition};
use std::collections::BTreeSet;
use std::time::Duration;

const RELEASE_CUT_SHORT: &str = "a forced command did not wait for `release`";

/// The records of the local bundles, their failures, and the bundles to reconcile.
#[derive(Debug, Default)]
pub(crate) struct Bundles {
    pub(crate) local: LocalBundles,
    pub(crate) runs: HookRuns,
    /// The bundles that have failed on this broker, and wait before their next attempt.
    pub(crate) backoffs: IdMap<BundleId, Backoff>,
    /// The bundles that have failed on this broker, until some broker serves them.
    pub(crate) failures: IdMap<BundleId, LocalFailure>,
    /// The bundles that this broker has reclaimed from an earlier process of its name, and whose
    /// `acquire` possibly crashed that process.
    pub(crate) suspects: IdMap<BundleId, ()>,
    /// The last attempt to hand each bundle over.
    pub(crate) tried: IdMap<BundleId, HandoverAttempt>,
    /// The bundles that this leaving broker cannot offer yet. They wait until its earlier offers
    /// are in the log, or until the log shows the order in which several brokers began to leave.
    pub(crate) awaiting_log: WaitList,
    pub(crate) losses: Losses,
    /// When a `release` last started or ended.
    pub(crate) release_activity_at: Tick,
    /// The bundles whose `release` had not ended, or not even started, when the broker left.
    abandoned: BTreeSet<BundleId>,
    touched: Touched,
    /// Bundles that are still open here although other bundles have their keys by now.
    replaced: BTreeSet<BundleId>,
    /// The bundles whose `acquire` waits for a `release` or for a free hook slot, each with its
    /// fencing token and the time at which the wait began.
    pub(crate) delayed: IdMap<BundleId, Opening>,
}

/// A pending `acquire`: its fencing token, and since when the keys have been waiting for this
/// broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Opening {
    pub(crate) fence: Fence,
    pub(crate) since: Tick,
}

/// An attempt to hand a bundle over.
#[derive(Debug, Default)]
pub(crate) struct HandoverAttempt {
    /// The current backoff between attempts to hand the bundle over.
    pub(crate) wait: Duration,
    /// The earliest time for the next handover attempt.
    pub(crate) next_at: Tick,
}

/// The details of a bundle's failure on this broker that the log does not show: the error, and the
/// retries on the same broker.
#[derive(Debug)]
pub(crate) struct LocalFailure {
    pub(crate) fence: Fence,
    /// The number of consecutive failed attempts on all brokers, including this failure.
    pub(crate) attempts: u32,
    /// When the first attempt on this broker began.
    pub(crate) since: Tick,
    pub(crate) error: String,
}

/// The wait after a failure on this broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff {
    fence: Fence,
    pub(crate) until: Tick,
    /// Whether storage has rejected the fencing token, so another attempt needs a new one.
    pub(crate) needs_new_fence: bool,
}

impl Bundles {
    /// Schedules a bundle to be reconciled before the current step ends.
    #[inline]
    pub(crate) fn touch(&mut self, bundle: &BundleId) {
        self.touched.push(bundle.clone());
    }

    /// Schedules all open bundles to be reconciled.
    pub(crate) fn touch_served(&mut self) {
        let open = self.local.stages();
        self.touched.extend(open.map(|(bundle, _)| bundle.clone()));
    }

    /// Schedules the bundles with a preparation or a queued command to be reconciled.
    pub(crate) fn touch_prepared(&mut self) {
        for (bundle, work) in self.local.all_pending() {
            if work.cause.is_some() || work.target.is_some() || work.command.is_some() {
                self.touched.push(bundle.clone());
            }
        }
    }

    /// Schedules `waiting` to be reconciled when the running hook of `bundle` ends. Does nothing if
    /// no hook runs.
    pub(crate) fn touch_after_hook(&mut self, bundle: &BundleId, waiting: &BundleId) {
        if self.stage(bundle).is_some_and(Stage::is_running) {
            self.wait_for(bundle, waiting);
        }
    }

    fn wait_for(&mut self, bundle: &BundleId, waiting: &BundleId) {
        let work = self.local.pending_or_default(bundle);
        work.waiting.push(waiting.clone());
    }

    /// Schedules a bundle whose hook has ended or timed out to be reconciled, with all bundles that
    /// waited for that hook.
    fn touch_with_waiting(&mut self, bundle: BundleId) {
        if let Some(work) = self.local.pending_mut(&bundle) {
            self.touched.extend(work.waiting.drain(..));
        }
        self.touched.push(bundle);
    }

    #[inline]
    pub(crate) fn next_touched(&mut self) -> Option<BundleId> {
        self.touched.pop_first()
    }

    /// Queues a command that interrupts the service of its bundle, until the limit on concurrent
    /// moves lets it start.
    pub(crate) fn queue_command(&mut self, id: OperationId, change: Change) {
        self.touch(&change.bundle);
        let work = self.local.pending_or_default(&change.bundle);
        work.command = Some(Box::new(QueuedCommand { id, change }));
    }

    pub(crate) fn has_queued_commands(&self) -> bool {
        let mut pending = self.local.all_pending();
        pending.any(|(_, work)| work.command.is_some())
    }

    pub(crate) fn take_queued_command(&mut self, bundle: &BundleId) -> Option<Box<QueuedCommand>> {
        self.local.pending_mut(bundle)?.command.take()
    }

    /// Records that the log entry of the command that started a bundle's move has failed, and
    /// schedules the bundle to be reconciled, so that the move can free its slot in the limit on
    /// concurrent moves.
    pub(crate) fn on_command_failed(&mut self, bundle: &BundleId) {
        let work = self.local.pending_mut(bundle);
        if let Some(moving) = work.and_then(|work| work.moving.as_mut()) {
            moving.has_command = false;
            self.touch(bundle);
        }
    }

    /// Lets the bundle move from this version of its row regardless of the limit on concurrent
    /// moves, because a deadline is near.
    pub(crate) fn expedite(&mut self, bundle: &BundleId, version: Position) {
        let work = self.local.pending_or_default(bundle);
        if work.urgent < Some(version) {
            work.urgent = Some(version);
            self.touch(bundle);
        }
    }

    /// Records that the log now reports the bundle's overdue `release`, and resumes the work that
    /// waited for that notice.
    pub(crate) fn on_unreleased(&mut self, bundle: &BundleId) {
        self.runs.on_reported(bundle);
        self.touch_with_waiting(bundle.clone());
    }

    /// Schedules a bundle to be reconciled after its attempts may have changed in the table, and
    /// forgets a local failure that is resolved.
    pub(crate) fn on_attempts_changed(&mut self, view: &BrokerView, bundle: &BundleId) {
        self.touch(bundle);
        self.forget_resolved_failure(view, bundle);
    }

    #[inline]
    fn forget_resolved_failure(&mut self, view: &BrokerView, bundle: &BundleId) {
        if !self.failures.is_empty()
            && let Some(failure) = self.failures.get(bundle)
            && !view.has_fence(bundle, failure.fence)
            && view.table.attempts().failures(bundle) == 0
        {
            self.failures.remove(bundle);
        }
    }

    /// Returns whether a bundle concerns this broker: its row or offer names the broker, or the
    /// broker still has local state for it.
    #[inline]
    pub(crate) fn is_involved(
        &self,
        view: &BrokerView,
        bundle: &BundleId,
        row: Option<&Row>,
        offer: Option<&Offer>,
    ) -> bool {
        names_broker(row, &view.me)
            || offer.and_then(Offer::destination) == Some(&view.me)
            || self.local.get(bundle).is_some()
            || !self.delayed.is_empty() && self.delayed.contains_key(bundle)
    }

    /// Forgets the failures that a change of the bundle's row has made obsolete.
    #[inline]
    pub(crate) fn forget_obsolete_failures(&mut self, view: &BrokerView, change: &RowChange) {
        let bundle = &change.bundle;
        self.forget_resolved_failure(view, bundle);
        if !self.backoffs.is_empty()
            && self
                .backoffs
                .get(bundle)
                .is_some_and(|last| !view.has_fence(bundle, last.fence))
        {
            self.backoffs.remove(bundle);
        }
        if !self.suspects.is_empty()
            && (change.after.as_ref()).is_none_or(|row| !row.is_served_by(view.holder()))
        {
            self.suspects.remove(bundle);
        }
    }

    /// Handles a change of a row that involves this broker. `is_own_step` says that this session
    /// wrote the change, and not as the leader.
    #[inline]
    pub(crate) fn on_change(&mut self, view: &BrokerView, is_own_step: bool, change: &RowChange) {
        let bundle = &change.bundle;
        let state = Row::state_of(change.after.as_ref());
        self.touch(bundle);

        // A forced command has made this broker give the bundle up while its hook runs.
        if is_own_step
            && matches!(state, State::Assigning | State::Free)
            && self.stage(bundle).is_some_and(Stage::is_running)
            && let Transition::Released { .. } | Transition::PassedOn { .. } =
                Transition::decode(change, None, Some(&view.me), &view.table)
        {
            // The `release` of an earlier session can still run. It has no timeout once it is overdue.
            if self.stage(bundle) == Some(&Stage::Releasing) && !self.is_overdue(bundle) {
                self.losses.record(view, bundle, RELEASE_CUT_SHORT);
            }
            self.runs.expire(bundle);
            self.touch_with_waiting(bundle.clone());
        }
        if matches!(state, State::Deleted | State::Init) && self.stage(bundle).is_some() {
            self.replaced.insert(bundle.clone());
        }
    }

    pub(crate) fn is_replaced(&self, bundle: &BundleId) -> bool {
        self.replaced.contains(bundle)
    }

    /// Returns whether a split, merged or removed bundle that shares keys with `bundle` has yet to
    /// be released. If so, `bundle` is reconciled again after that release. An overdue hook stops
    /// blocking other bundles once the log reports it.
    pub(crate) fn awaits_release(&mut self, bundle: &BundleId) -> bool {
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
            .filter(|other| *other != bundle && other.overlaps(bundle))
            .find(|other| !self.is_overdue(other) || self.runs.is_unreported(other));
        let Some(open) = open.cloned() else {
            return false;
        };
        self.wait_for(&open, bundle);
        true
    }

    /// Ends the delay of a bundle's `acquire`. Returns when it began, unless the ownership has
    /// changed since.
    pub(crate) fn take_delay(&mut self, bundle: &BundleId, row: Option<&Row>) -> Option<Tick> {
        let delayed = self.delayed.remove(bundle)?;
        (row?.fence == delayed.fence).then_some(delayed.since)
    }

    #[inline]
    pub(crate) fn stage(&self, bundle: &BundleId) -> Option<&Stage> {
        self.local.get(bundle)?.stage()
    }

    pub(crate) fn set_stage(&mut self, bundle: &BundleId, stage: Stage) {
        self.local.set_stage(bundle, stage);
    }

    /// Whether the bundle is served with this fence.
    #[inline]
    pub(crate) fn serves(&self, bundle: &BundleId, fence: Fence) -> bool {
        self.stage(bundle)
            .is_some_and(|stage| self.serves_in(stage, bundle, fence))
    }

    /// Returns whether a bundle in this stage is served with this fencing token.
    #[inline]
    pub(crate) fn serves_in(&self, stage: &Stage, bundle: &BundleId, fence: Fence) -> bool {
        stage.fence() == Some(fence) && self.backoff(bundle, fence).is_none()
    }

    /// Returns the backoff after a failure of the bundle on this broker, if there is one for the
    /// ownership with this fencing token.
    #[inline]
    pub(crate) fn backoff(&self, bundle: &BundleId, fence: Fence) -> Option<Backoff> {
        let backoff = self.backoffs.get(bundle).copied();
        backoff.filter(|backoff| backoff.fence == fence)
    }

    /// Whether the current ownership or assignment of the bundle has failed on this broker.
    pub(crate) fn has_failed_here(&self, view: &BrokerView, bundle: &BundleId) -> bool {
        self.failures
            .get(bundle)
            .is_some_and(|failure| view.has_fence(bundle, failure.fence))
    }

    /// How many attempts to open the bundle have failed in a row, on any broker.
    pub(crate) fn failed_attempts(&self, view: &BrokerView, bundle: &BundleId) -> u32 {
        let known_here = self
            .failures
            .get(bundle)
            .map_or(0, |failure| failure.attempts);
        known_here.max(view.table.attempts().failures(bundle))
    }

    /// Records a failed attempt of this broker to serve a bundle. The attempt began at `since`.
    pub(crate) fn count_failure(
        &mut self,
        view: &BrokerView,
        bundle: &BundleId,
        fence: Fence,
        since: Tick,
        error: String,
    ) {
        let failure = LocalFailure {
            fence,
            attempts: self.failed_attempts(view, bundle).saturating_add(1),
            since: self
                .failures
                .get(bundle)
                .map_or(since, |earlier| earlier.since),
            error,
        };
        self.failures.insert(bundle.clone(), failure);
    }

    /// Starts the backoff after a failed attempt.
    pub(crate) fn back_off(&mut self, view: &BrokerView, bundle: &BundleId, fence: Fence) {
        let attempts = self.failed_attempts(view, bundle);
        let backoff = Backoff {
            fence,
            until: view.now.after(view.config.backoff(attempts)),
            needs_new_fence: false,
        };
        self.backoffs.insert(bundle.clone(), backoff);
    }

    pub(crate) fn is_overdue(&self, bundle: &BundleId) -> bool {
        self.runs.is_overdue(bundle)
    }

    /// Stops waiting for a `release` that is running or queued, because of a forced command, and
    /// records a possible loss of writes. Returns whether there was such a `release`.
    pub(crate) fn cut_release_short(&mut self, view: &BrokerView, bundle: &BundleId) -> bool {
        if let Some(&Stage::Stopped {
            fence,
            is_forced: false,
        }) = self.stage(bundle)
        {
            let is_forced = true;
            self.set_stage(bundle, Stage::Stopped { fence, is_forced });
        } else if !self.runs.cut_release_short(bundle) {
            return false;
        }
        self.losses.record(view, bundle, RELEASE_CUT_SHORT);
        self.touch(bundle);
        true
    }

    /// Returns whether this broker's assignment of a bundle can be replaced by `next` now. Only a
    /// suspension has to wait, until the bundle is closed here or its hook is overdue.
    pub(crate) fn may_reassign(&self, bundle: &BundleId, next: &Record) -> bool {
        next.destination().map(Destination::from_name) != Some(Destination::Suspended)
            || self.stage(bundle).is_none()
            || self.is_overdue(bundle)
    }

    /// Returns whether this broker has no open bundles, apart from those whose hook is overdue.
    pub(crate) fn is_idle(&self) -> bool {
        self.local.open_count() == self.runs.overdue_count()
    }

    /// Returns whether a flush is still worth waiting for: some bundle has been acquired, has not
    /// finished its `release`, and has no overdue hook.
    pub(crate) fn may_flush(&self) -> bool {
        self.local.stages().any(|(bundle, stage)| {
            !matches!(stage, Stage::Acquiring { .. }) && !self.is_overdue(bundle)
        })
    }

    pub(crate) fn serves_any(&self) -> bool {
        self.local
            .stages()
            .any(|(_, stage)| stage.fence().is_some())
    }

    /// Records which bundles are not released yet, because the session ends without waiting for them.
    pub(crate) fn abandon_all(&mut self, view: &BrokerView) {
        for (bundle, stage) in self.local.stages() {
            if !matches!(stage, Stage::Acquiring { .. }) {
                self.abandoned.insert(bundle.clone());
                self.losses
                    .record(view, bundle, "the session ended before `release` did");
            }
        }
    }

    /// Records a possible loss of writes, because a `release` begins while requests still hold its
    /// bundle.
    pub(crate) fn on_grace_expired(&mut self, view: &BrokerView, id: HookId) {
        // Without a cache, a late request cannot miss a flush.
        if !view.startup.caches_writes {
            return;
        }
        // The task of a job is cancelled at this point, and the next worker repeats its item.
        let is_request = |bundle: &&BundleId| bundle.namespace().job().is_none();
        if let Some(bundle) = self.runs.get(id).map(|run| &run.bundle).filter(is_request) {
            let cause = "a request still held its `Served` when `release` began. If requests call \
                         other topics, give those calls a timeout well below the grace: they can \
                         wait for this handover, so a longer grace only stalls it longer. \
                         Otherwise end requests sooner, or raise `request_grace`";
            self.losses.record(view, bundle, cause);
        }
    }

    /// Starts a hook. The bundle is in `stage` until the hook ends.
    pub(crate) fn run_hook(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        hook: Hook,
        stage: Stage,
    ) {
        let id = output.next_hook();
        let due = view.now.after(view.config.hook_limit);
        let confirm_at = match stage {
            Stage::Acquiring { since, .. } => Some(view.config.confirm_at(since)),
            _ => None,
        };
        if let Some(at) = confirm_at {
            output.set(at, Timer::Confirm(id));
        }
        // If that timer comes first it sets this one, which most hooks never need.
        if confirm_at.is_none_or(|at| due < at) {
            output.set(due, Timer::Hook(id));
        }
        if stage == Stage::Releasing {
            self.release_activity_at = view.now;
        }
        self.runs.start(view.now, id, &hook);
        self.set_stage(hook.bundle(), stage);
        output.push(Command::RunHook { id, hook });
    }

    /// Handles a hook's timer. If the hook has become overdue, records a failed `acquire` or a
    /// possible loss in `release`.
    pub(crate) fn check_hook(&mut self, view: &BrokerView, output: &mut Output, id: HookId) {
        let Some(bundle) = self.runs.get(id).map(|run| run.bundle.clone()) else {
            return;
        };
        if !self.runs.check(view, output, id) {
            return self.touch(&bundle);
        }
        if let Some(&Stage::Acquiring { fence, since }) = self.stage(&bundle)
            && view.has_fence(&bundle, fence)
        {
            let error = format!(
                "timed out after {:?} without a heartbeat",
                view.config.hook_limit
            );
            self.count_failure(view, &bundle, fence, since, error);
        }
        if self.stage(&bundle) == Some(&Stage::Releasing) {
            let cause = format!("`release` timed out after {:?}", view.config.hook_limit);
            self.losses.record(view, &bundle, cause);
        }
        self.touch_with_waiting(bundle);
    }

    /// Counts a failure after storage has rejected the bundle's current fencing token, so that the
    /// bundle is released and assigned with a new one.
    pub(crate) fn on_fence_rejected(&mut self, view: &BrokerView, bundle: &BundleId, fence: Fence) {
        if self.serves(bundle, fence) && view.has_fence(bundle, fence) {
            let error = format!("storage rejected fencing token {fence}");
            self.count_failure(view, bundle, fence, view.now, error);
            let backoff = Backoff {
                fence,
                until: view.now.after(view.config.retry_interval),
                needs_new_fence: true,
            };
            self.backoffs.insert(bundle.clone(), backoff);
            self.touch(bundle);
        }
    }

    /// Records the result of a hook, and moves its bundle to the next stage.
    pub(crate) fn on_hook_done(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        id: HookId,
        end: HookEnd,
    ) {
        let Some((run, was_overdue)) = self.runs.end(view, id) else {
            return;
        };
        if run.is_release() {
            let was_abandoned = self.abandoned.remove(&run.bundle);
            self.release_activity_at = view.now;
            if let Err(error) = &end {
                self.losses
                    .record(view, &run.bundle, format!("`release` failed: {error}"));
                if was_overdue || was_abandoned {
                    self.losses.for_close.insert(run.bundle.clone());
                }
            }
        }
        let bundle = run.bundle;
        output
            .counters
            .count_hook(run.kind, view.now.since(run.since), end.is_ok());
        let next = match (self.local.take_stage(&bundle), end) {
            (Some(Stage::Acquiring { fence, .. }), Ok(())) => {
                if self.failures.contains_key(&bundle) && view.has_fence(&bundle, fence) {
                    self.failures.remove(&bundle);
                }
                Some(Stage::Acquired { fence })
            }
            (Some(Stage::Acquiring { fence, since }), Err(error)) => {
                if view.has_fence(&bundle, fence) {
                    // An overdue hook was counted at its timeout.
                    if !was_overdue {
                        self.count_failure(view, &bundle, fence, since, error);
                    }
                    self.back_off(view, &bundle, fence);
                }
                None
            }
            (Some(Stage::Splitting { fence, cuts, .. }), Ok(())) => {
                Some(Stage::Split { fence, cuts })
            }
            (
                Some(Stage::Splitting {
                    fence, failures, ..
                }),
                Err(_),
            ) => Some(Stage::SplitFailed {
                fence,
                failures: failures.saturating_add(1),
                at: view.now,
            }),
            // A release ends even if its hook fails: the fence stops late writes.
            _ => None,
        };
        match next {
            Some(next) => self.set_stage(&bundle, next),
            None => {
                self.replaced.remove(&bundle);
            }
        }
        self.touch_with_waiting(bundle);
    }
}

/// Whether a row names a broker as its holder, in any session, or as its destination.
#[inline]
pub(super) fn names_broker(row: Option<&Row>, broker: &BrokerId) -> bool {
    row.is_some_and(|row| {
        let holder = row.record.holder().map(|holder| &holder.broker);
        holder == Some(broker) || row.record.destination() == Some(broker)
    })
}
