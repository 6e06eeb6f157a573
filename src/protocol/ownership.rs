//! What this broker does about each bundle: it runs hooks and appends its next step.
//!
//! [`Ownership::reconcile`] decides from two things alone: the bundle's row in the table, and the
//! [stage](Stage) of its hooks.

use super::appends::Appends;
use super::bundles::{Bundles, Stage};
use super::destinations::Destinations;
use super::holdings::{Hold, Holdings};
use super::hook::Hook;
use super::output::Output;
use super::preparations::Preparations;
use super::session::Addressee;
use super::timers::Timer;
use super::view::BrokerView;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Cuts, Fence, Holder, SessionToken};
use crate::state::{Record, Row};
use crate::table::RowHint;

mod giving_up;
mod offers;

/// Reconciles bundles: changes their stages, runs hooks, appends, and publishes what is served.
pub(super) struct Ownership<'a> {
    pub(super) view: &'a BrokerView,
    pub(super) bundles: &'a mut Bundles,
    pub(super) preparations: &'a mut Preparations,
    pub(super) destinations: &'a mut Destinations,
    pub(super) appends: &'a mut Appends,
    pub(super) holdings: &'a Holdings,
    pub(super) output: &'a mut Output,
}

/// What a row wants of this broker.
enum Want {
    /// Nothing: the bundle is not this session's.
    Nothing,
    /// To take a bundle that is promised to it.
    Take,
    /// To serve it.
    Serve,
    /// To divide it.
    Divide(Cuts),
    /// To release it.
    Release(Option<BrokerId>),
    /// To take over what an older session of this broker holds.
    TakeOver(Holder),
}

impl Ownership<'_> {
    /// Brings a bundle one step closer to what its row wants: runs a hook, or appends.
    pub(super) fn reconcile(&mut self, bundle: &BundleId, hint: RowHint) {
        if !self.view.caught_up {
            return;
        }
        let row = self.view.table.get_hinted(bundle, hint);
        let want = self.want(row);
        self.preparations
            .cancel_outdated(self.view, self.output, bundle);
        let is_overdue = self.bundles.is_overdue(bundle);
        if !self.bundles.tried.is_empty() && !is_overdue && !matches!(want, Want::Serve) {
            self.bundles.tried.remove(bundle);
        }
        match (self.bundles.stage(bundle).cloned(), row) {
            (Some(_), Some(row)) if is_overdue => self.while_overdue(bundle, row, want),
            (Some(Stage::Acquiring { fence, confirm_at }), Some(row))
                if matches!(want, Want::Take) && row.fence == fence =>
            {
                self.while_promised(bundle, row, confirm_at);
            }
            (Some(stage), _) if stage.is_running() => {}
            (Some(Stage::Failed { fence }), row) => self.after_failure(bundle, row, want, fence),
            (Some(stage), row) => self.while_served(bundle, row, want, &stage),
            (None, Some(row)) => self.while_idle(bundle, row, want),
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
            Record::Splitting { cuts, .. } => Want::Divide(cuts.clone()),
            Record::Releasing { destination, .. } => Want::Release(destination.clone()),
            Record::Free | Record::Assigning { .. } | Record::Deleted => Want::Nothing,
        }
    }

    /// The process does not serve the bundle.
    fn while_idle(&mut self, bundle: &BundleId, row: &Row, want: Want) {
        match want {
            Want::Nothing => {
                if self.bundles.take_renewed(bundle) && row.record == Record::Free {
                    let destination = self.view.me.clone();
                    self.append_step(bundle, row, Record::Assigning { destination });
                }
            }
            Want::Take => self.take_promised(bundle, row),
            Want::Serve if self.view.leaving.hands_over() => self.hand_over(bundle, row),
            // It is handed over in a moment, so the process does not begin to serve it.
            Want::Serve if self.view.leaving.is_closing() => {}
            Want::Serve | Want::Divide(_) => self.acquire(bundle, row),
            Want::Release(destination) => self.finish_release(bundle, row, destination),
            Want::TakeOver(session) => self.take_over(bundle, row, session),
        }
    }

    /// The process serves the bundle, with the fence of `stage`.
    fn while_served(&mut self, bundle: &BundleId, row: Option<&Row>, want: Want, stage: &Stage) {
        let fence = stage.fence();
        match (want, row) {
            (Want::Take, Some(row)) if fence == Some(row.fence) && self.may_take(bundle) => {
                self.confirm(bundle, row);
            }
            (Want::Serve, Some(row)) if fence == Some(row.fence) => {
                if matches!(stage, Stage::Split { .. }) {
                    self.bundles.forget_split(bundle);
                }
                if self.view.leaving.hands_over() {
                    self.hand_over(bundle, row);
                }
            }
            (Want::Divide(cuts), Some(row)) if fence == Some(row.fence) => {
                if matches!(stage, Stage::Split { cuts: ready, .. } if *ready == cuts) {
                    return self.finish_split(bundle, row, &cuts);
                }
                let fence = row.fence;
                let hook = Hook::Split {
                    bundle: bundle.clone(),
                    fence,
                    children: bundle.children(&cuts).collect(),
                };
                self.run_hook(hook, Stage::Splitting { fence, cuts });
            }
            (_, row) => {
                let hook = Hook::Release {
                    bundle: bundle.clone(),
                    fence: fence.unwrap_or_default(),
                    destination: row.and_then(|row| self.next_server(row)),
                };
                self.run_hook(hook, Stage::Releasing);
            }
        }
    }

    /// The acquire hook failed for this fence: the broker gives the bundle up.
    fn after_failure(&mut self, bundle: &BundleId, row: Option<&Row>, want: Want, fence: Fence) {
        match (want, row) {
            (Want::Take, Some(row)) if row.fence == fence => {
                self.append_step(bundle, row, Record::Free);
            }
            (Want::Serve, Some(row)) if row.fence == fence => {
                self.append_step(bundle, row, releasing(row, None));
            }
            (Want::Divide(_), Some(row)) if row.fence == fence => {
                // A split cannot be given up: the broker tries to acquire the bundle again.
                self.bundles.forget(bundle);
                self.reconcile_later(bundle);
            }
            _ => {
                self.bundles.forget(bundle);
                self.bundles.touch(bundle);
            }
        }
    }

    /// Takes a bundle that is promised to this broker: acquires it first and confirms that in the
    /// log afterwards, so that the log names the broker that serves. Passes the promise on if the
    /// broker leaves, or if an earlier process of its name may use the same fence.
    fn take_promised(&mut self, bundle: &BundleId, row: &Row) {
        let view = self.view;
        let Some(since) = view.session.since() else {
            return;
        };
        if view.table.is_ending(bundle.namespace()) {
            return self.append_step(bundle, row, Record::Free);
        }
        if view.leaving.is_leaving() {
            if view.leaving.hands_over() {
                let destination = self.place_elsewhere(bundle);
                self.promise(bundle, row, destination);
            }
            return;
        }
        let known_by = since.after(view.config.retry_interval);
        let read_to = SessionToken::at(view.table.next());
        let is_unread = view.session.token() >= Some(read_to);
        match view.session.addressee(row.version, view.gone_below) {
            Addressee::This => self.acquire(bundle, row),
            Addressee::PerhapsLater => self.reconcile_later(bundle),
            Addressee::Earlier if view.members.list().is_none() => self.reconcile_later(bundle),
            Addressee::Earlier => {
                let destination = self.place_elsewhere(bundle);
                if destination.is_none() {
                    self.bundles.renew(bundle);
                }
                self.promise(bundle, row, destination);
            }
            // The log tells of the session, however far this broker lags.
            Addressee::Unknown if is_unread && view.session.is_in_log => {
                self.reconcile_later(bundle)
            }
            // Or it may do so in a moment.
            Addressee::Unknown if is_unread && view.now < known_by => {
                self.output.set(known_by, Timer::Reconcile(bundle.clone()));
            }
            // Or not at all, with an engine that writes no membership records. Of all sessions only
            // the living one can confirm.
            Addressee::Unknown => self.confirm(bundle, row),
        }
    }

    fn acquire(&mut self, bundle: &BundleId, row: &Row) {
        if self.bundles.awaits_release(bundle) {
            return;
        }
        self.preparations.on_acquire(self.output, bundle);
        let fence = row.fence;
        let hook = Hook::Acquire {
            bundle: bundle.clone(),
            fence,
        };
        let confirm_at = self.view.now.after(self.view.config.in_flight_limit / 2);
        self.run_hook(hook, Stage::Acquiring { fence, confirm_at });
    }

    /// The acquire hook runs, and the bundle is only promised.
    fn while_promised(&mut self, bundle: &BundleId, row: &Row, confirm_at: Tick) {
        if self.view.now >= confirm_at && self.may_take(bundle) {
            self.confirm(bundle, row);
        }
    }

    /// Whether this broker takes bundles of this namespace.
    fn may_take(&self, bundle: &BundleId) -> bool {
        !self.view.leaving.is_leaving() && !self.view.table.is_ending(bundle.namespace())
    }

    /// Says in the log that this broker owns a bundle that was promised to it.
    fn confirm(&mut self, bundle: &BundleId, row: &Row) {
        if let Some(owner) = self.view.holder().cloned() {
            self.append_step(bundle, row, Record::Owned { owner });
        }
    }

    /// Promises a bundle that no broker holds to another one, or frees it if no other may have it.
    fn promise(&mut self, bundle: &BundleId, row: &Row, destination: Option<BrokerId>) {
        let next = destination.map_or(Record::Free, |destination| Record::Assigning {
            destination,
        });
        self.append_step(bundle, row, next);
    }

    /// The process has released the bundle: it goes to its destination, or is free.
    fn finish_release(&mut self, bundle: &BundleId, row: &Row, destination: Option<BrokerId>) {
        // A child that was never acquired here may still have unflushed keys in its parent.
        if self.bundles.awaits_release(bundle) {
            return;
        }
        let live = !self.view.table.is_ending(bundle.namespace());
        let next = match destination.filter(|_| live) {
            Some(destination) => Record::Assigning { destination },
            None => Record::Free,
        };
        self.append_step(bundle, row, next);
    }

    /// Takes over a bundle that an older session of this broker holds. The broker waits for nothing
    /// if that session was of this process, which has released the bundle, or if its process is
    /// certainly gone or silent. Another process of the same name may serve until its lease is over
    /// everywhere.
    fn take_over(&mut self, bundle: &BundleId, row: &Row, session: Holder) {
        let view = self.view;
        if view.leaving.is_closing() {
            return;
        }
        let Some(older) = row.record.holder() else {
            return;
        };
        let is_free_to_take = view.session.was_mine(older.session)
            || view.startup.replaces_predecessor && view.session.is_of_predecessor(older.session)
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
        let next = match &row.record {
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
        let next = row.record.destination().or(holder);
        next.filter(|broker| **broker != self.view.me).cloned()
    }

    fn place_elsewhere(&mut self, bundle: &BundleId) -> Option<BrokerId> {
        self.destinations.place_elsewhere(self.view, bundle, None)
    }

    fn append_step(&mut self, bundle: &BundleId, row: &Row, next: Record) {
        self.appends.append_step(bundle, row, next);
    }

    fn run_hook(&mut self, hook: Hook, stage: Stage) {
        self.bundles.run_hook(self.view, self.output, hook, stage);
    }

    fn reconcile_later(&mut self, bundle: &BundleId) {
        let again = self.view.now.after(self.view.config.retry_interval);
        self.output.set(again, Timer::Reconcile(bundle.clone()));
    }

    /// Publishes whether the bundle is served here.
    fn publish(&mut self, bundle: &BundleId, row: Option<&Row>) {
        let hold = self.view.holder().and_then(|session| {
            let row = row?;
            let hold = match &row.record {
                Record::Assigning { destination } if *destination == session.broker => {
                    Hold::Acquiring
                }
                record if record.holder() != Some(session) => return None,
                Record::Releasing { .. } => Hold::Releasing,
                _ if self.bundles.serves(bundle, row.fence) => Hold::Served(row.fence),
                _ => Hold::Acquiring,
            };
            Some((session.session, hold))
        });
        self.holdings.set(bundle, hold);
    }
}

/// The record with which the holder of a bundle begins to release it.
pub(super) fn releasing(row: &Row, destination: Option<BrokerId>) -> Record {
    match row.record.holder() {
        Some(source) => Record::Releasing {
            source: source.clone(),
            destination,
        },
        None => Record::Free,
    }
}
