//! What this broker does about each bundle: it runs hooks and appends its next step.
//!
//! [`Ownership::reconcile`] decides from two things alone: the bundle's row in the table, and the
//! [stage](Stage) of its hooks.

pub(super) mod arrivals;
pub(super) mod bundles;
mod confirming;
mod declining;
mod giving_up;
pub(super) mod holdings;
pub(super) mod hook_runs;
mod offers;
pub(super) mod preparations;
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
use crate::protocol::ownership::bundles::{Bundles, Opening, Stage};
use crate::protocol::ownership::holdings::{Hold, Holding, Publisher};
use crate::protocol::ownership::preparations::Preparations;
use crate::protocol::session::Addressee;
use crate::protocol::session::view::BrokerView;
use crate::state::{Record, Row, View};
use crate::table::Destination;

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

/// What a row wants of this broker.
enum Want {
    /// Nothing: the bundle is not this session's.
    Nothing,
    /// To take a bundle that is assigned to it.
    Take,
    /// To serve it.
    Serve,
    /// To split it.
    Split(Cuts),
    /// To release it.
    Release(Option<BrokerId>),
    /// To take over what an older session of this broker holds.
    TakeOver(Holder),
}

impl Ownership<'_> {
    /// Brings a bundle one step closer to what its row wants: runs a hook, or appends.
    pub(crate) fn reconcile(&mut self, bundle: &BundleId) {
        let row = self.view.table.get(bundle);
        if !self.view.caught_up {
            return self.publish(bundle, row);
        }
        let want = self.want(row);
        self.preparations
            .cancel_outdated(self.view, self.output, bundle, row);
        let is_overdue = self.bundles.is_overdue(bundle);
        let since = self.bundles.take_delay(bundle, row);
        let stage = self.bundles.stage(bundle).cloned();
        if let Some(Stage::Splitting { .. }) = stage {
            self.while_split_runs(bundle, row, &want);
        }
        match (stage, row) {
            (Some(_), Some(row)) if is_overdue => self.while_overdue(bundle, row, want),
            (Some(Stage::Acquiring { fence, since }), Some(row))
                if matches!(want, Want::Take | Want::Serve) && row.fence == fence =>
            {
                self.confirm_if_due(bundle, row, since);
            }
            (Some(stage), _) if stage.is_running() => {}
            (Some(stage), row) => self.while_open(bundle, row, want, &stage),
            (None, Some(row)) => self.while_idle(bundle, row, want, since.unwrap_or(self.view.now)),
            (None, None) => {}
        }
        self.follow_offer(bundle, row);
        self.publish(bundle, row);
    }

    fn want(&self, row: Option<&Row>) -> Want {
        let (Some(row), Some(session)) = (row, self.view.holder()) else {
            return Want::Nothing;
        };
        let me = &self.view.me;
        if let Some(holder) = row.record.holder()
            && holder.broker == *me
            && holder.session < session.session
        {
            return Want::TakeOver(session.clone());
        }
        match &row.record {
            Record::Assigning { destination } if destination == me => Want::Take,
            record if record.holder() != Some(session) => Want::Nothing,
            Record::Owned { .. } => Want::Serve,
            Record::Splitting { cuts, .. } => Want::Split(cuts.clone()),
            Record::Releasing { destination, .. } => Want::Release(destination.clone()),
            Record::Free | Record::Assigning { .. } | Record::Deleted => Want::Nothing,
        }
    }

    /// The bundle is not open here. If it is to be, its keys have been waiting since `since`.
    fn while_idle(&mut self, bundle: &BundleId, row: &Row, want: Want, since: Tick) {
        let leaving = &self.view.leaving;
        // It would claim bundles that it cannot serve.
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
            Want::Serve if self.view.table.is_ending(bundle.namespace()) => {
                self.pass_on(bundle, row, None)
            }
            Want::Serve if leaving.hands_over() && !self.has_returned(bundle) => {
                self.hand_over(bundle, row)
            }
            // It is handed over in a moment, so the process does not begin to serve it.
            Want::Serve if leaving.is_closing() => {}
            // A split whose holders keep dying is cancelled, so that the bundle can back off.
            Want::Split(_)
                if self.view.has_offers()
                    && (!self.may_take(bundle) || self.has_failed(bundle)) =>
            {
                self.cancel_change(bundle, row)
            }
            Want::Serve
                if self.bundles.suspects.contains_key(bundle) && self.mark_opening(bundle, row) => {
            }
            Want::Serve | Want::Split(_) => self.acquire(bundle, row, since),
            Want::Release(destination) => self.finish_release(bundle, row, destination),
            Want::TakeOver(session) => self.take_over(bundle, row, session),
        }
    }

    /// The bundle is open here, and none of its hooks runs.
    fn while_open(&mut self, bundle: &BundleId, row: Option<&Row>, want: Want, stage: &Stage) {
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
            Stage::Stopped { fence } => *fence,
            stage => stage.fence().unwrap_or_default(),
        };
        if self.bundles.runs.try_take_slot(self.view, bundle) {
            let hook = Hook::Release {
                bundle: bundle.clone(),
                fence,
                destination: row.and_then(|row| self.next_server(row)),
            };
            self.run_hook(hook, Stage::Releasing);
        } else if stage.fence().is_some() {
            self.bundles.set_stage(bundle, Stage::Stopped { fence });
            self.output.push(Command::StopServing(bundle.clone()));
        }
    }

    /// Takes a bundle that is assigned to this broker: acquires it first and confirms that in the
    /// log afterwards, so that the log names the broker that serves. Passes the assignment on if
    /// the broker leaves, or if an earlier process of its name may use the same fence.
    fn accept_assignment(&mut self, bundle: &BundleId, row: &Row, since: Tick) {
        let view = self.view;
        if view.table.is_ending(bundle.namespace()) {
            return self.append_step(bundle, row, Record::Free);
        }
        if view.leaving.is_leaving() && !self.is_last_resort(bundle) {
            if view.leaving.hands_over() {
                let next = self.next_to_try(bundle, Some(&view.me));
                self.pass_on(bundle, row, next);
            }
            return;
        }
        if self.destinations.is_misdirected(view, bundle) {
            return self.decline_assignment(bundle, row);
        }
        let read_to = SessionToken::at(view.table.next());
        let is_unread = view.session.token() >= Some(read_to);
        let has_written = view.table.session_of(&view.me) >= view.session.token();
        match view.session.addressee(row.version, view.gone_below) {
            Addressee::This => self.acquire(bundle, row, since),
            Addressee::PerhapsLater => self.reconcile_later(bundle),
            // An earlier process was assigned the bundle, and may have died opening it.
            Addressee::Earlier if !view.session.began_before(row.version) => {
                self.pass_on(bundle, row, view.after_crash(bundle));
            }
            // This process has lost a session since. The next attempt needs a new fence.
            Addressee::Earlier => {
                let next = self.next_to_try(bundle, Some(&view.me));
                self.pass_on(bundle, row, next);
            }
            // The record of this session may still be ahead. It precedes the session's first
            // entry, so an empty entry shows whether the engine writes such records at all.
            Addressee::Unknown if is_unread && !has_written => {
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
            self.bundles
                .delayed
                .insert(bundle.clone(), Opening { fence, since });
            if !self.confirm_if_due(bundle, row, since) && row.record.holder().is_none() {
                self.output.set(
                    self.view.config.confirm_at(since),
                    Timer::Reconcile(bundle.clone()),
                );
            }
            return;
        }
        self.preparations.on_acquire(self.output, bundle);
        self.on_return(bundle);
        self.bundles.suspects.remove(bundle);
        let hook = Hook::Acquire {
            bundle: bundle.clone(),
            fence,
        };
        self.run_hook(hook, Stage::Acquiring { fence, since });
    }

    /// Whether this broker takes bundles of this namespace.
    fn may_take(&self, bundle: &BundleId) -> bool {
        !self.view.leaving.is_leaving() && !self.view.table.is_ending(bundle.namespace())
    }

    /// Whether this broker may keep trying to serve a bundle that it has.
    fn may_keep(&self, bundle: &BundleId) -> bool {
        let view = self.view;
        (self.may_take(bundle) || view.leaving.is_standby() && view.needs_owner(bundle))
            && view
                .members
                .list()
                .is_none_or(|list| list.serves(&view.me, bundle.namespace()))
    }

    /// Whether this broker takes an assignment although it is drained: the bundle has failed
    /// elsewhere, or no other broker is likely to open it.
    fn is_last_resort(&self, bundle: &BundleId) -> bool {
        let better = || {
            self.destinations
                .check_any(self.view, bundle, None, Rank::CannotPrepare)
        };
        self.may_keep(bundle) && (self.has_failed(bundle) || better().is_err())
    }

    /// Whether this broker has confirmed a failing bundle as its last resort, but not opened it.
    fn has_returned(&self, bundle: &BundleId) -> bool {
        self.has_failed(bundle) && self.may_keep(bundle)
    }

    /// Whether an attempt has failed since the bundle was last served.
    fn has_failed(&self, bundle: &BundleId) -> bool {
        self.bundles.failed_attempts(self.view, bundle) > 0
    }

    /// The process has released the bundle: it goes to its destination, or is free.
    fn finish_release(&mut self, bundle: &BundleId, row: &Row, destination: Option<BrokerId>) {
        // A child that was never acquired here may still have unflushed keys in its parent.
        if self.bundles.awaits_release(bundle) {
            return;
        }
        let live = !self.view.table.is_ending(bundle.namespace());
        self.append_step(bundle, row, assigning(destination.filter(|_| live)));
    }

    /// Takes over a bundle that an older session of this broker holds. The broker waits for nothing
    /// if that session was of this process, which has released the bundle, or if its process is
    /// certainly gone or silent. Another process of the same name may serve until its lease has
    /// expired on every clock.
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

    /// The broker that serves the bundle next, if its row names one other than this.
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

    /// Publishes who holds the bundle.
    fn publish(&mut self, bundle: &BundleId, row: Option<&Row>) {
        let row = row.filter(|row| !matches!(row.record, Record::Deleted));
        let holding = row.map(|row| self.holding(bundle, row).unwrap_or_default());
        self.publisher.set(bundle, holding);
    }

    fn holding(&self, bundle: &BundleId, row: &Row) -> Option<Holding> {
        let own = self.view.holder();
        let holder = row.record.holder();
        let hold = match &row.record {
            Record::Assigning { destination } if *destination == self.view.me => Hold::Acquiring,
            Record::Owned { .. } | Record::Splitting { .. } if holder != own => {
                let session = holder?.session;
                return Some(Holding {
                    session,
                    hold: None,
                });
            }
            _ if holder != own => return None,
            Record::Releasing { .. } => Hold::Releasing,
            _ if self.view.leaving.stops_serving() => Hold::Releasing,
            _ if self.bundles.serves(bundle, row.fence) => Hold::Served(row.fence),
            _ => Hold::Acquiring,
        };
        Some(Holding {
            session: own?.session,
            hold: Some(hold),
        })
    }
}

/// The record that sends a bundle to a destination, after a release if it has a holder.
pub(crate) fn releasing(row: &Row, destination: Option<BrokerId>) -> Record {
    match row.record.holder() {
        Some(source) => Record::Releasing {
            source: source.clone(),
            destination,
        },
        None => assigning(destination),
    }
}

/// The record of a bundle without a holder.
pub(crate) fn assigning(destination: Option<BrokerId>) -> Record {
    destination.map_or(Record::Free, |destination| Record::Assigning {
        destination,
    })
}
