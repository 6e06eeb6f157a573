//! This broker gives a bundle up: because it leaves, or because the bundle's hook does not end.

use super::{Ownership, Want, assigning, releasing};
use crate::ids::{BrokerId, BundleId};
use crate::protocol::destinations::Rank;
use crate::protocol::destinations::windows::{BACKOFF_MAX, BACKOFF_MIN};
use crate::protocol::io::timers::Timer;
use crate::protocol::session::leaving::LoadState;
use crate::state::{Change, Record, Row, StopOrder};
use crate::table::{Destination, Notice};
use std::ops::RangeInclusive;

/// The longest wait between two offers of a bundle that no broker takes, in retry intervals.
const OFFER_INTERVALS_MAX: u32 = 30;

impl Ownership<'_> {
    /// Hands an owned bundle over to another broker. A served bundle is first offered, so that the
    /// destination can prepare it. Bundles of system namespaces go last. A drained broker keeps
    /// what no other broker is likely to open.
    pub(super) fn hand_over(&mut self, bundle: &BundleId, row: &Row) {
        let view = self.view;
        let is_early = |holder| view.config.is_system(bundle) && view.holds_ordinary(holder);
        if row.record.holder().is_some_and(is_early) || view.leaving.load == LoadState::Awaited {
            return;
        }
        // The command came first, and takes the bundle away too.
        if self.has_queued_command(bundle, row) {
            return;
        }
        if !view.is_live(bundle.namespace()) {
            return self.pass_on(bundle, row, None);
        }
        let is_served = self.bundles.serves(bundle, row.fence);
        let may_keep = self.may_keep(bundle);
        let prepares = is_served && view.has_offers() && !view.leaving.skips_prepares();
        let offered = Destination::from_row(&view.table, bundle, row).and_then(Destination::broker);
        if let Some(offered) = offered.filter(|_| prepares) {
            return self.redirect(bundle, row, offered);
        }
        // Destinations must know that the bundle can come back.
        let is_unannounced = may_keep && view.is_last_resort() && !view.is_standby(&view.me);
        if is_served && (is_unannounced || (prepares || may_keep) && !self.may_retry(bundle)) {
            return;
        }
        if prepares && self.destinations.departures.awaits_log(view, self.appends) {
            return self.bundles.awaiting_log.push(bundle);
        }
        // Without an offer, the pause begins here.
        if is_served && !prepares && !self.may_move(bundle, row) {
            return;
        }
        // A failed `prepare` interrupts nothing. A failed `acquire` does, so that is risked only if
        // this broker cannot serve the bundle either.
        let can_serve = may_keep && !self.bundles.is_overdue(bundle);
        let worst = if can_serve {
            Rank::CannotPrepare
        } else {
            Rank::CannotAcquire
        };
        let offered = offered.filter(|broker| {
            view.is_destination(broker)
                && self.destinations.rank(view, broker, bundle) == Rank::Healthy
        });
        let offered = offered.cloned();
        self.destinations.anticipate_departures(view);
        match offered.or_else(|| self.destinations.choose(view, bundle, None, worst)) {
            Some(destination) => {
                self.delay_next_attempt(bundle, 1..=OFFER_INTERVALS_MAX);
                if prepares {
                    self.destinations.departures.on_offer(bundle);
                    self.append_step(bundle, row, assigning(Some(destination)))
                } else {
                    self.move_unprepared(bundle, row, Some(destination))
                }
            }
            // A new session has taken the bundle over from the previous one.
            None if can_serve && self.bundles.stage(bundle).is_none() => {
                self.acquire(bundle, row, view.now);
            }
            None if can_serve => self.reconcile_later(bundle),
            None if is_served && !self.may_move(bundle, row) => {}
            None => match self.next_to_try(bundle, Some(&view.me)) {
                None if may_keep => self.reconcile_later(bundle),
                next => self.move_unprepared(bundle, row, next),
            },
        }
    }

    fn move_unprepared(&mut self, bundle: &BundleId, row: &Row, next: Option<BrokerId>) {
        // The step in flight may be an offer, or a move to another broker.
        if !self.appends.has_step(bundle, row) {
            self.start_move(bundle, row, next.as_ref());
            self.pass_on(bundle, row, next);
        }
    }

    /// Offers a bundle to a healthy broker instead of `offered`, if the current offer makes no
    /// progress. Offers are checked again with each member list.
    fn redirect(&mut self, bundle: &BundleId, row: &Row, offered: &BrokerId) {
        let view = self.view;
        let destinations = &mut *self.destinations;
        let is_avoided = destinations.rank(view, offered, bundle) != Rank::Healthy;
        if destinations
            .tracker
            .offers
            .should_redirect(view.now, &view.config, bundle, is_avoided)
            && let Some(next) = destinations.choose(view, bundle, Some(offered), Rank::Healthy)
        {
            destinations.tracker.offers.on_redirect(bundle);
            self.append_step(bundle, row, assigning(Some(next)));
        }
    }

    /// Withdraws the offers that a drain has made.
    pub(crate) fn cancel_handovers(&mut self) {
        let table = &self.view.table;
        for (bundle, _) in table.offers() {
            if let Some(row) = table.get(bundle)
                && row.record.holder() == self.view.holder()
                && table.destination(bundle).is_some_and(|to| !to.is_probe())
                && self.bundles.tried.contains_key(bundle)
            {
                self.cancel_change(bundle, row);
            }
        }
        self.bundles.tried.clear();
    }

    /// Appends another broker's rejected change as this broker's own, if it ends this broker's
    /// release, assignment or split. Only this broker may make such a change, so others request it
    /// with an entry that is rejected.
    pub(crate) fn repeat_request(&mut self, change: &Change, row: &Row) {
        let view = self.view;
        let is_holder = view.holder().is_some() && row.record.holder() == view.holder();
        let is_mine = match (&row.record, &change.next) {
            (Record::Splitting { .. }, Some(Record::Owned { .. })) => {
                is_holder && view.has_offers()
            }
            // An owner that lags reads the request right after the row. Requests are repeated.
            (Record::Releasing { .. }, Some(Record::Assigning { .. } | Record::Free)) => {
                let run = self.bundles.runs.for_bundle(&change.bundle);
                let reserve = view.config.close_reserve;
                is_holder && run.is_none_or(|(_, run)| view.now.since(run.since) >= reserve)
            }
            (
                Record::Assigning { destination },
                Some(next @ (Record::Assigning { .. } | Record::Free)),
            ) => *destination == view.me && self.bundles.may_reassign(&change.bundle, next),
            _ => false,
        };
        let ends_release = is_mine && matches!(row.record, Record::Releasing { .. });
        // Repeating the change would hide from other commands that the `release` has not ended.
        if ends_release && self.bundles.cut_release_short(view, &change.bundle) {
            return;
        }
        if let Some(next) = change.next.clone().filter(|_| is_mine) {
            self.append_step(&change.bundle, row, next);
        }
    }

    /// Takes a bundle out of service without serving it.
    pub(super) fn follow_stop_order(
        &mut self,
        bundle: &BundleId,
        row: &Row,
        want: Want<'_>,
        order: StopOrder,
    ) {
        let destination = order.destination();
        match want {
            // Only the leader can redirect a release, so it takes what an earlier session holds.
            Want::Nothing | Want::TakeOver(_) => {}
            Want::Split(_) => self.cancel_change(bundle, row),
            Want::Take | Want::Serve => {
                let next = releasing(row, destination);
                // A suspension waits until the bundle is closed here.
                if self.bundles.may_reassign(bundle, &next) {
                    self.append_step(bundle, row, next);
                }
            }
            Want::Release(next) => self.finish_release(bundle, row, next),
        }
    }

    /// Takes the next step for a bundle whose hook has sent no progress report for too long. The
    /// broker continues without it, as if it had failed: `is_mine` is false for what it gives up,
    /// and the fence stops late writes. The bundle's next hook here still waits for this one.
    pub(super) fn while_overdue(&mut self, bundle: &BundleId, row: &Row, want: Want<'_>) {
        let is_needed = matches!(want, Want::Take | Want::Serve | Want::Split(_));
        if is_needed
            && self.may_keep(bundle)
            && self
                .bundles
                .runs
                .cancel_release(self.view, self.output, bundle)
        {
            return;
        }
        let is_served = self.bundles.serves(bundle, row.fence);
        match want {
            // The command that moves the bundle must learn this before it completes.
            Want::Release(_) if self.bundles.runs.is_unreported(bundle) => {
                self.notify(Notice::Unreleased, bundle, row)
            }
            Want::Release(destination) => self.finish_release(bundle, row, destination),
            Want::Split(_) if self.view.has_offers() => self.cancel_change(bundle, row),
            Want::Split(_) if !is_served => self.escape_split(bundle),
            Want::Serve if self.view.leaving.hands_over() => self.hand_over(bundle, row),
            Want::Serve | Want::Take if !is_served => self.pass_on_overdue(bundle, row),
            // The leader takes what an earlier session holds.
            Want::Nothing | Want::TakeOver(_) | Want::Serve | Want::Take | Want::Split(_) => {}
        }
    }

    /// Ends this broker's session to escape from a hung `split` hook, because protocol version 1
    /// cannot abort a split. If the driver can cancel the hook, this waits for the cancellation
    /// first: a new session would only reclaim the bundle and hang again.
    fn escape_split(&mut self, bundle: &BundleId) {
        let view = self.view;
        let runs = &mut self.bundles.runs;
        if let Some(at) = runs.cancelled_by(view, bundle).filter(|at| view.now < *at) {
            self.output.set(at, Timer::Reconcile(bundle.clone()));
        } else if runs.may_end_session(bundle) {
            let session = view.session.token().unwrap_or_default();
            self.output.set(view.now, Timer::GiveUp(session));
        }
    }

    /// Whether the backoff after the last handover attempt has elapsed. If not, sets a timer.
    fn may_retry(&mut self, bundle: &BundleId) -> bool {
        let last = self.bundles.tried.get(bundle);
        let due = last.map(|last| last.next_at);
        let due = due.filter(|due| self.view.now < *due);
        if let Some(due) = due {
            self.output.set(due, Timer::Reconcile(bundle.clone()));
        }
        due.is_none()
    }

    /// Doubles the backoff before the next handover attempt, clamped to `range`, in retry
    /// intervals. The backoff never shrinks.
    fn delay_next_attempt(&mut self, bundle: &BundleId, range: RangeInclusive<u32>) {
        let intervals = |count| self.view.config.retry_interval.saturating_mul(count);
        let last = self.bundles.tried.entry(bundle.clone()).or_default();
        let doubled = last.wait.saturating_mul(2);
        last.wait = last
            .wait
            .max(doubled.clamp(intervals(*range.start()), intervals(*range.end())));
        last.next_at = self.view.now.after(last.wait);
    }

    /// Lengthens the backoff after a handover attempt that has caused a pause or killed a process.
    /// Avoiding failing brokers does not cover this, because neither a broken bundle nor a death in
    /// `prepare` counts against a broker.
    pub(super) fn extend_handover_backoff(&mut self, bundle: &BundleId) {
        if self.bundles.tried.contains_key(bundle) {
            self.delay_next_attempt(bundle, BACKOFF_MIN..=BACKOFF_MAX);
        }
    }
}
