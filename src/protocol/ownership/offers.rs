//! Transfers, splits and merges are prepared while the keys are served. If a preparation fails,
//! the bundle stays as it was.

use super::drain_probes::Admission;
use super::{Ownership, releasing};
use crate::ids::{BrokerId, BundleId, Holder, SessionToken};
use crate::protocol::destinations::Rank;
use crate::protocol::io::hook::Origin;
use crate::protocol::ownership::local::{Cause, FewBundles};
use crate::protocol::ownership::preparations::Readiness;
use crate::state::{Body, Offer, Record, Row, merge_changes};
use crate::table::Destination;

impl Ownership<'_> {
    /// Takes this broker's next step for the bundle's offer, as its owner or its destination.
    pub(super) fn follow_offer(&mut self, bundle: &BundleId, row: Option<&Row>) {
        let offer = self.view.table.offer_for(bundle, row);
        if let (Some(offer), Some(row)) = (offer, row) {
            self.while_offered(bundle, row, offer);
        }
    }

    fn while_offered(&mut self, bundle: &BundleId, row: &Row, offer: &Offer) {
        let (Some(session), Some(owner)) = (self.view.holder(), row.record.holder()) else {
            return;
        };
        match offer {
            Offer::Transfer { destination } if *destination == session.broker => {
                self.take_offer(bundle, row, owner);
            }
            _ if owner != session => {}
            Offer::Transfer { destination } if Destination::from_name(destination).is_probe() => {
                if self.bundles.serves(bundle, row.fence) {
                    self.cancel_change(bundle, row);
                }
            }
            Offer::Transfer { destination } => self.watch_offer(bundle, row, destination),
            Offer::Merge { right } => self.merge(bundle, row, right),
        }
    }

    /// Handles an offer to this broker: declines it, or prepares the bundle and then asks the owner
    /// to release it.
    fn take_offer(&mut self, bundle: &BundleId, row: &Row, from: &Holder) {
        if self.view.leaving.was_asked_to_leave() && self.view.is_live(bundle.namespace()) {
            return self.decline_offer(bundle, row);
        }
        if !self.may_take(bundle) || self.view.leaving.stops_serving() {
            return self.cancel_change(bundle, row);
        }
        if self.destinations.forbids(self.view, bundle) {
            return self.decline_offer(bundle, row);
        }
        if self.destinations.tracker.offers.is_queued(bundle) {
            return;
        }
        let source = from.broker.clone();
        if !self.prepare(bundle, row, [bundle.clone()], &Origin::Transfer { source }) {
            return;
        }
        let me = &self.view.me;
        if !self.is_moving(bundle, row) {
            if !self.may_move(bundle, row) {
                return;
            }
            let probes = match self
                .preparations
                .drain_probes
                .admit(self.view, bundle, from)
            {
                Admission::Open => None,
                Admission::Probe(scope) => Some(scope),
                Admission::Wait => return,
            };
            if let Some(moving) = self.start_move(bundle, row, Some(me)) {
                moving.probes = probes;
            }
        }
        self.append_step(bundle, row, releasing(row, Some(me.clone())));
    }

    /// Withdraws this owner's offer if its destination is gone, takes too long, or blocks other
    /// offers.
    fn watch_offer(&mut self, bundle: &BundleId, row: &Row, destination: &BrokerId) {
        let view = self.view;
        let work = self.bundles.local.pending_or_default(bundle);
        let cause = work
            .cause
            .get_or_insert_with(|| Cause::new(view.now, row, FewBundles::new()));
        let has_timed_out = cause.readiness(view) == Readiness::Failed;

        // An older member list may lack a destination that has only just joined.
        let knows_members = view.members.is_newer_than(row.version);
        let session = || view.members.list()?.session_of(destination);
        let has_restarted =
            |session| view.session.is_in_log && session > SessionToken::at(row.version);
        // The destination's process may have died in `prepare`, and the next one would too.
        let has_died = knows_members && session().is_none_or(has_restarted);
        if has_died && view.leaving.is_standby() && !self.appends.has_step(bundle, row) {
            self.extend_handover_backoff(bundle);
        }
        let is_gone = has_died || knows_members && !view.is_destination(destination);
        // A drain risks only a probe on a broker that fails to acquire.
        let is_risky = view.leaving.is_standby()
            && self.destinations.rank(view, destination, bundle) == Rank::CannotAcquire
            && !view
                .table
                .attempts()
                .is_probe(destination, bundle, row.version);
        if is_gone
            || is_risky
            || self.destinations.tracker.must_yield(view.now, bundle)
            || has_timed_out
        {
            self.cancel_change(bundle, row);
        }
    }

    /// Prepares the merged bundle, and then replaces both parts by it.
    fn merge(&mut self, left: &BundleId, row: &Row, right: &BundleId) {
        let view = self.view;
        // The offer gave both the same version.
        let other = view
            .table
            .get(right)
            .filter(|other| other.version == row.version);
        let (Some(other), Some(merged)) = (other, left.merged_with(right)) else {
            return self.cancel_change(left, row);
        };
        if !view.prepares() || !self.may_take(left) {
            return self.cancel_change(left, row);
        }
        let parts = [(left, row), (right, other)];
        if !parts
            .iter()
            .all(|(part, row)| self.bundles.serves(part, row.fence))
        {
            return self.wait_for_hooks(left, row, [left, right]);
        }
        let origin = Origin::Merge {
            left: left.clone(),
            right: right.clone(),
        };
        if self.prepare(left, row, [merged], &origin)
            && let Some(purpose) = self.appends.begin_step(left, row)
        {
            let body = Body::Changes(merge_changes(parts, &Record::Deleted));
            self.appends.append(body, None, purpose);
        }
    }

    /// Runs `prepare` for `bundles`, which result from the transfer, split or merge of the bundle
    /// `cause`. Returns whether all are ready. Cancels that change if a hook fails.
    pub(super) fn prepare(
        &mut self,
        cause: &BundleId,
        row: &Row,
        bundles: impl IntoIterator<Item = BundleId>,
        origin: &Origin,
    ) -> bool {
        if !self.view.prepares() {
            return true;
        }
        let asked = self
            .bundles
            .local
            .pending(cause)
            .and_then(|work| work.cause.as_ref());
        match asked.map(|asked| asked.readiness(self.view)) {
            Some(Readiness::Ready) => return true,
            Some(Readiness::Running) => self.begin_preparations(cause, origin),
            Some(Readiness::Failed) => self.cancel_change(cause, row),
            // The timeout starts only when the first hook can run.
            None if !self.preparations.try_take_slot(self.view, cause) => {}
            None => {
                let targets = FewBundles::from_iter(bundles);
                // An earlier ownership of the same bundle may not be released yet.
                if targets
                    .iter()
                    .any(|target| self.bundles.stage(target).is_some())
                {
                    self.wait_for_hooks(cause, row, &targets);
                    return false;
                }
                let work = self.bundles.local.pending_or_default(cause);
                work.cause = Some(Cause::new(self.view.now, row, targets));
                self.begin_preparations(cause, origin);
            }
        }
        false
    }

    fn begin_preparations(&mut self, cause: &BundleId, origin: &Origin) {
        let local = &mut self.bundles.local;
        self.preparations
            .begin_queued(self.view, local, self.output, cause, origin);
    }

    /// Schedules `cause` to be reconciled again when the running hook of one of `bundles` ends. If
    /// such a hook is overdue and no longer worth waiting for, cancels the transfer, split or merge
    /// of `cause` instead.
    fn wait_for_hooks<'b>(
        &mut self,
        cause: &BundleId,
        row: &Row,
        bundles: impl IntoIterator<Item = &'b BundleId>,
    ) {
        for bundle in bundles {
            if self.bundles.is_overdue(bundle)
                && !self
                    .bundles
                    .runs
                    .cancel_release(self.view, self.output, bundle)
            {
                return self.cancel_change(cause, row);
            }
            self.bundles.touch_after_hook(bundle, cause);
        }
        self.reconcile_later(cause);
    }

    /// Withdraws the offer of a bundle, or cancels its split, by appending an `Owned` record for
    /// its current holder.
    pub(super) fn cancel_change(&mut self, bundle: &BundleId, row: &Row) {
        if let Some(owner) = row.record.holder().cloned() {
            self.append_step(bundle, row, Record::Owned { owner });
        }
    }
}
