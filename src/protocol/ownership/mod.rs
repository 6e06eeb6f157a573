//! What this broker does about each bundle: it runs hooks and appends its next step.
//!
//! [`Ownership::reconcile`] decides from two things alone: the bundle's row in the table, and the
//! [stage](Stage) of its hooks.

pub(super) mod bundles;
mod confirming;
mod declining;
mod drain_probes;
mod giving_up;
pub(super) mod holdings;
pub(super) mod hook_runs;
mod local;
mod losses;
mod moves;
mod offers;
pub(super) mod pace;
pub(super) mod preparations;
pub(super) mod publishing;
mod release_queue;
mod retrying;
mod splitting;
pub(super) mod unserved;

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Cuts, Holder, SessionToken};
use crate::protocol::appends::Appends;
use crate::protocol::destinations::{Destinations, Rank};
use crate::protocol::io::event::Command;
use crate::protocol::io::hook::Hook;
use crate::protocol::io::output::Output;
use crate::protocol::io::timers::Timer;
use crate::protocol::ownership::bundles::{Bundles, Opening};
use crate::protocol::ownership::holdings::Publisher;
use crate::protocol::ownership::local::{LocalBundle, Stage};
use crate::protocol::ownership::preparations::Preparations;
use crate::protocol::session::Addressee;
use crate::protocol::session::view::BrokerView;
use crate::state::{Record, Row, View};
use crate::table::{Destination, Notice};

/// Reconciles bundles: changes their stages, runs hooks, appends, and publishes what is served.
pub(crate) struct Ownership<'a> {
    pub(crate) view: &'a BrokerView,
    pub(crate) bundles: &'a mut Bundles,
    pub(crate) preparations: &'a mut Preparations,
    pub(crate) destinations: &'a mut Destinations,
    pub(crate) appends: &'a mut Appends,
    pub(crate) publisher: &'a mut Publisher,
    pub(crate) output: &'a mut Output,
}

/// The action that a bundle's row requires of this broker.
#[derive(Clone, Copy)]
enum Want<'a> {
    /// Nothing: the bundle is not this session's.
    Nothing,
    /// Acquire and confirm a bundle that is assigned to this broker.
    Take,
    /// Serve a bundle that this session owns.
    Serve,
    /// Split the bundle at these cuts.
    Split(&'a Cuts),
    /// Release the bundle to this destination, or free it if there is none.
    Release(Option<&'a BrokerId>),
    /// Reclaim a bundle from an older session of this broker. The value is the live session.
    TakeOver(&'a Holder),
}

impl<'a> Want<'a> {
    fn of(view: &'a BrokerView, row: Option<&'a Row>) -> Self {
        let (Some(row), Some(session)) = (row, view.holder()) else {
            return Self::Nothing;
        };
        let me = &view.me;
        if let Some(holder) = row.record.holder()
            && holder.broker == *me
            && holder.session < session.session
        {
            return Self::TakeOver(session);
        }
        match &row.record {
            Record::Assigning { destination } if destination == me => Self::Take,
            record if record.holder() != Some(session) => Self::Nothing,
            Record::Owned { .. } => Self::Serve,
            Record::Splitting { cuts, .. } => Self::Split(cuts),
            Record::Releasing { destination, .. } => Self::Release(destination.as_ref()),
            Record::Free | Record::Assigning { .. } | Record::Deleted => Self::Nothing,
        }
    }
}

impl Ownership<'_> {
    /// Brings a bundle one step closer to what its row wants: runs a hook, or appends.
    pub(crate) fn reconcile(&mut self, bundle: &BundleId) {
        let view = self.view;
        let record = self.bundles.local.select(bundle);
        let stage = record.and_then(LocalBundle::stage).cloned();
        let has_pending_work = record.is_some_and(LocalBundle::has_pending_work);
        let mut row_slot = record.map_or(0, |record| record.row_slot);
        let row = view.table.get_with_hint(bundle, &mut row_slot);

        // During the initial replay, a row may be long out of date.
        if view.caught_up {
            if has_pending_work {
                let local = &mut self.bundles.local;
                self.preparations
                    .cancel_outdated(view, local, self.output, bundle, row);
            }
            self.follow_row(bundle, row, stage.as_ref());
            self.follow_offer(bundle, row);
            if has_pending_work {
                self.follow_move(bundle, row);
            }
        }

        let holding = self.holding(bundle, row);
        let Some(record) = self.bundles.local.get_mut(bundle) else {
            return self.publisher.set(bundle, holding);
        };
        record.row_slot = row_slot;
        record.publish(self.publisher, holding);
        self.bundles.local.prune(bundle);
    }

    /// Compares what the row wants with the stage of the hooks, and takes the next step.
    fn follow_row(&mut self, bundle: &BundleId, row: Option<&Row>, stage: Option<&Stage>) {
        let mut want = Want::of(self.view, row);
        let Some(stage) = stage else {
            let delayed_since = self.bundles.take_delay(bundle, row);
            let since = delayed_since.unwrap_or(self.view.now);
            if let Some(row) = row {
                self.while_idle(bundle, row, want, since);
            }
            return;
        };
        // Confirming the assignment would end a stop order, so the bundle is released instead.
        if let (Want::Take, Some(row)) = (want, row)
            && let Some(order) = self.view.stop_order(bundle)
        {
            self.follow_stop_order(bundle, row, want, order);
            want = Want::Nothing;
        }
        if let Stage::Splitting { .. } = stage {
            self.while_split_runs(bundle, row, want);
        }
        match (stage, row) {
            // A split or a merge must learn this before it completes.
            _ if self.bundles.runs.is_unreported(bundle) && self.bundles.is_replaced(bundle) => {
                let notice =
                    Notice::Unreleased.to_change(bundle, &self.view.me, Row::version_of(row));
                self.appends.append_notice(notice);
            }
            (_, Some(row)) if self.bundles.is_overdue(bundle) => {
                self.while_overdue(bundle, row, want)
            }
            (&Stage::Acquiring { fence, since }, Some(row))
                if matches!(want, Want::Take | Want::Serve) && row.fence == fence =>
            {
                self.confirm_if_due(bundle, row, since);
            }
            // The end of the hook reconciles the bundle again.
            _ if stage.is_running() => {}
            _ => self.while_open(bundle, row, want, stage),
        }
    }

    /// Takes the next step for a bundle that is not open on this broker. `since` is when its keys
    /// began to wait for an `acquire` here.
    fn while_idle(&mut self, bundle: &BundleId, row: &Row, want: Want<'_>, since: Tick) {
        let leaving = &self.view.leaving;
        // A broker that cannot use the log would claim bundles that it cannot serve.
        if self.view.log.is_stalled() {
            return;
        }
        if let Some(order) = self.view.stop_order(bundle) {
            return self.follow_stop_order(bundle, row, want, order);
        }
        if matches!(want, Want::Take | Want::Serve | Want::Split(_))
            && let Some(backoff) = self.bundles.backoff(bundle, row.fence)
        {
            return self.after_failure(bundle, row, backoff);
        }
        match want {
            Want::Nothing => {}
            Want::Take => self.accept_assignment(bundle, row, since),
            Want::Serve if self.view.table.is_being_deleted(bundle.namespace()) => {
                self.pass_on(bundle, row, None)
            }
            Want::Serve if leaving.hands_over() && !self.keeps_failed_bundle(bundle) => {
                self.hand_over(bundle, row)
            }
            // The bundle is about to be handed over, so the process does not begin to serve it.
            Want::Serve if leaving.is_closing() => {}
            // A split whose holders keep dying is cancelled, so that the bundle can back off.
            Want::Split(_)
                if self.view.has_offers()
                    && (!self.may_take(bundle) || self.has_failed(bundle)) =>
            {
                self.cancel_change(bundle, row)
            }
            // If `acquire` kills this process too, the log has to show that it was running.
            Want::Serve if self.bundles.suspects.contains_key(bundle) => {
                if !self.mark_opening(bundle, row) {
                    self.acquire(bundle, row, since);
                }
            }
            Want::Serve | Want::Split(_) => self.acquire(bundle, row, since),
            Want::Release(destination) => self.finish_release(bundle, row, destination),
            Want::TakeOver(session) => self.take_over(bundle, row, session.clone()),
        }
    }

    /// Takes the next step for a bundle that is open on this broker, and has no running hook.
    fn while_open(&mut self, bundle: &BundleId, row: Option<&Row>, want: Want<'_>, stage: &Stage) {
        let may_serve = |row: &&Row| {
            self.bundles.serves_in(stage, bundle, row.fence) && !self.view.leaving.stops_serving()
        };
        match (want, row.filter(may_serve)) {
            // Even a leaving broker confirms: only an owner's release is waited for.
            (Want::Take, Some(row)) => self.confirm(bundle, row),
            (Want::Serve, Some(row)) => {
                // If a split was cancelled, the next one starts afresh.
                if !matches!(stage, Stage::Acquired { .. }) {
                    self.bundles
                        .set_stage(bundle, Stage::Acquired { fence: row.fence });
                }
                // Giving up a bundle that seems to be still opening would count as a failure.
                let is_in_doubt = self.report_service(bundle, row);
                if self.view.leaving.hands_over() && !is_in_doubt {
                    self.hand_over(bundle, row);
                }
            }
            (Want::Split(cuts), Some(row)) => {
                self.report_service(bundle, row);
                self.run_split(bundle, row, cuts, stage);
            }
            _ => self.release(bundle, row, stage),
        }
    }

    fn release(&mut self, bundle: &BundleId, row: Option<&Row>, stage: &Stage) {
        let fence = match stage {
            Stage::Stopped { fence, .. } => *fence,
            stage => stage.fence().unwrap_or_default(),
        };
        let is_forced = matches!(
            stage,
            Stage::Stopped {
                is_forced: true,
                ..
            }
        );
        if is_forced || self.bundles.runs.try_take_slot(self.view, bundle) {
            let hook = Hook::Release {
                bundle: bundle.clone(),
                fence,
                destination: row.and_then(|row| self.next_server(row)),
            };
            self.run_hook(hook, Stage::Releasing);
            if is_forced {
                // A forced release is overdue from the start, so it takes no slot.
                self.bundles.cut_release_short(self.view, bundle);
            }
        } else if stage.fence().is_some() {
            // Requests and background work must stop now, although the hook has to wait.
            self.bundles
                .set_stage(bundle, Stage::Stopped { fence, is_forced });
            self.output.push(Command::StopServing(bundle.clone()));
        }
    }

    /// Takes a bundle that is assigned to this broker. Normally it runs `acquire` first and
    /// confirms afterwards, so that an owner in the log is already serving. Passes the assignment
    /// on if this broker is leaving, or if it was meant for an earlier session, which could be
    /// using the same fencing token.
    fn accept_assignment(&mut self, bundle: &BundleId, row: &Row, since: Tick) {
        let view = self.view;
        if view.table.is_being_deleted(bundle.namespace()) {
            return self.append_step(bundle, row, Record::Free);
        }
        if view.leaving.refuses_bundles() && !self.is_last_resort(bundle) {
            // An unhealthy broker does count as failing.
            if view.leaving.hands_over()
                && (view.leaving.is_unhealthy() || self.announce_decline(bundle, row))
            {
                let next = self.next_to_try(bundle, Some(&view.me));
                self.pass_on(bundle, row, next);
            }
            return;
        }
        if self.destinations.is_misdirected(view, bundle) {
            return self.decline_assignment(bundle, row);
        }
        let is_unread = view.session.token() >= Some(SessionToken::at(view.table.next()));
        let has_written = || view.table.session_of(&view.me) >= view.session.token();
        // A process that wrote an assignment to itself was not dead before it.
        let is_only_author = || view.table.facts().sessions.keys().eq([&view.me]);
        match view.session.addressee(row.version, view.gone_below) {
            // If `acquire` kills this process, the log has to show that it was running.
            Addressee::This if !view.may_have_begun(bundle) => {
                self.notify(Notice::Unproven, bundle, row);
            }
            Addressee::This => self.acquire(bundle, row, since),
            Addressee::PerhapsLater => self.reconcile_later(bundle),
            // An earlier process was assigned the bundle, and may have died opening it.
            Addressee::Earlier
                if !view.session.began_before(row.version)
                    && !view.is_exempt_from_blame(bundle)
                    && (view.may_have_begun(bundle) || is_only_author()) =>
            {
                self.pass_on(bundle, row, view.after_crash(bundle));
            }
            // An earlier session was assigned the bundle. The next attempt needs a new fence.
            Addressee::Earlier => {
                let next = self.next_to_try(bundle, Some(&view.me));
                self.pass_on(bundle, row, next);
            }
            // The record of this session may still be ahead. It precedes the session's first
            // entry, so an empty entry shows whether the engine writes such records at all.
            Addressee::Unknown if is_unread && !has_written() => {
                if !view.session.is_in_log {
                    self.appends.append_marker();
                }
                self.reconcile_later(bundle);
            }
            // Without a record, confirm before acquiring: only the live session can do that.
            Addressee::Unknown => self.confirm(bundle, row),
        }
    }

    fn acquire(&mut self, bundle: &BundleId, row: &Row, since: Tick) {
        let fence = row.fence;
        // A step in flight may be giving the bundle away. Its outcome touches the bundle.
        if self.view.leaving.stops_serving() || self.appends.has_step(bundle, row) {
            return;
        }
        if self.bundles.awaits_release(bundle)
            || !self.bundles.runs.try_take_slot(self.view, bundle)
        {
            return self.delay_acquire(bundle, row, since);
        }
        self.preparations
            .on_acquire(&mut self.bundles.local, self.output, bundle);
        self.extend_handover_backoff(bundle);
        self.bundles.suspects.remove(bundle);
        let hook = Hook::Acquire {
            bundle: bundle.clone(),
            fence,
        };
        self.run_hook(hook, Stage::Acquiring { fence, since });
    }

    /// Records that an `acquire` has to wait for a release or a free hook slot, and makes sure that
    /// the assignment is confirmed in time.
    fn delay_acquire(&mut self, bundle: &BundleId, row: &Row, since: Tick) {
        let opening = Opening {
            fence: row.fence,
            since,
        };
        self.bundles.delayed.insert(bundle.clone(), opening);

        // The leader takes away an assignment that stays unconfirmed, even from a broker that waits.
        let is_due = self.confirm_if_due(bundle, row, since);
        if !is_due && row.record.holder().is_none() {
            let confirm_at = self.view.config.confirm_at(since);
            self.output
                .set(confirm_at, Timer::Reconcile(bundle.clone()));
        }
    }

    /// Returns whether this broker accepts the bundle: it is not leaving, and the namespace is not
    /// being deleted.
    fn may_take(&self, bundle: &BundleId) -> bool {
        !self.view.leaving.refuses_bundles()
            && !self.view.table.is_being_deleted(bundle.namespace())
    }

    /// Returns whether this broker is allowed to keep trying to open a bundle. It must serve the
    /// bundle's namespace, and either accept new bundles or be a drained broker that serves as a
    /// last resort.
    fn may_keep(&self, bundle: &BundleId) -> bool {
        let view = self.view;
        (self.may_take(bundle) || view.leaving.is_standby() && view.needs_owner(bundle))
            && view
                .members
                .list()
                .is_none_or(|list| list.serves(&view.me, bundle.namespace()))
    }

    /// Whether this broker takes an assignment although it is drained: the bundle has failed
    /// elsewhere, this broker did not take it the last time, or no other broker is likely to open it.
    fn is_last_resort(&self, bundle: &BundleId) -> bool {
        let better = || {
            self.destinations
                .check_any(self.view, bundle, None, Rank::CannotPrepare)
        };
        let attempts = self.view.table.attempts().of(bundle);
        let has_declined = attempts.is_some_and(|attempts| attempts.tried.contains(&self.view.me));
        self.may_keep(bundle) && (self.has_failed(bundle) || has_declined || better().is_err())
    }

    /// Returns whether a bundle has failed attempts and this broker may keep it. A drained broker
    /// then opens it as a last resort, instead of handing it over.
    fn keeps_failed_bundle(&self, bundle: &BundleId) -> bool {
        self.has_failed(bundle) && self.may_keep(bundle)
    }

    /// Whether an attempt has failed since the bundle was last served.
    fn has_failed(&self, bundle: &BundleId) -> bool {
        self.bundles.failed_attempts(self.view, bundle) > 0
    }

    /// Appends the change that ends a release: the bundle is assigned to its destination, or
    /// becomes free.
    fn finish_release(&mut self, bundle: &BundleId, row: &Row, destination: Option<&BrokerId>) {
        // A child that was never acquired here may still have unflushed keys in its parent.
        if self.bundles.awaits_release(bundle) {
            return;
        }
        let is_live = !self.view.table.is_being_deleted(bundle.namespace());
        let destination = destination.filter(|_| is_live).cloned();
        self.append_step(bundle, row, assigning(destination));
    }

    /// Takes over a bundle that an older session of this broker holds. This happens at once if that
    /// session belonged to this process, which has released the bundle, or if its process has
    /// certainly exited or stopped serving. Otherwise the broker waits for the takeover delay,
    /// because the other process can keep serving until its lease expires.
    fn take_over(&mut self, bundle: &BundleId, row: &Row, session: Holder) {
        let view = self.view;
        if view.leaving.is_closing() {
            return;
        }
        let Some(older) = row.record.holder() else {
            return;
        };
        let is_free_to_take = view.session.was_mine(older.session)
            || view.startup.replaces_predecessor && view.session.is_from_predecessor(older.session)
            || older.session < view.gone_below
            || view
                .members
                .list()
                .is_some_and(|list| list.end_of(older).proves_silence());
        let since = view.session.since().unwrap_or_default();
        let due = since.after(view.config.takeover_delay());
        if !is_free_to_take && view.now < due {
            self.output.set(due, Timer::Reconcile(bundle.clone()));
            return;
        }
        let has_died = !view.session.was_mine(older.session) && view.needs_owner(bundle);
        let is_probed = view.table.destination(bundle) == Some(Destination::Probe);
        let next = match &row.record {
            Record::Owned { .. } if has_died && view.may_have_killed_owner(bundle) => {
                releasing(row, view.after_crash(bundle))
            }
            // The log does not show whether it died in `acquire`. It must show that next time.
            Record::Owned { .. } if has_died && row.is_unconfirmed() && !view.has_offers() => {
                releasing(row, view.or_unassigned(bundle, None))
            }
            Record::Owned { .. } if has_died && (row.is_unconfirmed() || is_probed) => {
                self.bundles.suspects.insert(bundle.clone(), ());
                Record::Owned { owner: session }
            }
            Record::Owned { .. } => Record::Owned { owner: session },
            Record::Releasing { destination, .. } => Record::Releasing {
                source: session,
                destination: destination.clone(),
            },
            Record::Splitting { cuts, .. } => Record::Splitting {
                source: Some(session),
                cuts: cuts.clone(),
            },
            Record::Free | Record::Assigning { .. } | Record::Deleted => return,
        };
        self.append_step(bundle, row, next);
    }

    /// Returns the broker that the row names as its destination, or else as its holder. Returns
    /// `None` if that is this broker or a reserved name, or if the row names neither.
    fn next_server(&self, row: &Row) -> Option<BrokerId> {
        let holder = row.record.holder().map(|holder| &holder.broker);
        let next = Destination::from_name(row.record.destination().or(holder)?).broker();
        next.filter(|broker| **broker != self.view.me).cloned()
    }

    fn append_step(&mut self, bundle: &BundleId, row: &Row, next: Record) {
        self.appends.append_step(bundle, row, next);
    }

    fn run_hook(&mut self, hook: Hook, stage: Stage) {
        self.bundles.run_hook(self.view, self.output, hook, stage);
    }

    /// Reconciles the bundle at the next multiple of the retry interval, so that repeated calls
    /// share one timer.
    fn reconcile_later(&mut self, bundle: &BundleId) {
        let now = self.view.now;
        let interval = self.view.config.retry_interval;
        let period = Tick::ZERO.after(interval).nanos().max(1);
        let again = Tick::from_nanos(now.nanos() / period * period).after(interval);
        self.output.set(again, Timer::Reconcile(bundle.clone()));
    }
}

/// Returns the record that sends a bundle to `destination`, or frees it for `None`. If the bundle
/// has a holder, that is a `Releasing` record.
pub(crate) fn releasing(row: &Row, destination: Option<BrokerId>) -> Record {
    match row.record.holder() {
        Some(source) => Record::Releasing {
            source: source.clone(),
            destination,
        },
        None => assigning(destination),
    }
}

/// Returns the record that assigns a bundle to `destination`, or `Free` if there is none.
pub(crate) fn assigning(destination: Option<BrokerId>) -> Record {
    destination.map_or(Record::Free, |destination| Record::Assigning {
        destination,
    })
}
