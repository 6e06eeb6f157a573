//! The leader's cleanup round: orphans get an owner, the parents of old splits leave the table,
//! deleted namespaces end, and the protocol version is raised.
//!
//! The leader takes bundles from dead holders only; it never interferes with one that is slow.
//! Each change names the version that the leader saw. If another
//! change came first, the leader reads what won and decides again.
//!
//! A command that changes the row of an orphan starts no round. If that orphan waits for
//! `reclaim_grace`, the command can therefore take up to a `monitor_interval`.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Holder, IdMap, Namespace};
use crate::protocol::appends::Appends;
use crate::protocol::appends::lane::Purpose;
use crate::protocol::destinations::{Destinations, Rank};
use crate::protocol::io::output::Output;
use crate::protocol::io::timers::Timer;
use crate::protocol::leader::Leadership;
use crate::protocol::ownership::{assigning, releasing};
use crate::protocol::requests::operations::Operations;
use crate::protocol::requests::waiting_lookups::WaitingLookups;
use crate::protocol::session::view::BrokerView;
use crate::state::{Body, Change, Phase, Record, Row, State, View};
use crate::table::Destination;
use std::collections::BTreeSet;
use std::time::Duration;

/// The minimum time between two scans of the tombstones.
const TOMBSTONE_SCAN_PAUSE: Duration = Duration::from_secs(1);

/// The state that the leader borrows for one cleanup round, in which it appends its forced changes,
/// such as takeovers and the removal of expired tombstones.
pub(crate) struct Cleanup<'a> {
    pub(crate) view: &'a BrokerView,
    pub(crate) lookups: &'a WaitingLookups,
    pub(crate) operations: &'a Operations,
    pub(crate) leadership: &'a mut Leadership,
    pub(crate) destinations: &'a mut Destinations,
    pub(crate) appends: &'a mut Appends,
    pub(crate) output: &'a mut Output,
}

/// A forced change of one bundle by the leader. A `next` of `None` removes the row.
struct Override<'a> {
    bundle: &'a BundleId,
    row: &'a Row,
    next: Option<Record>,
}

impl<'a> Cleanup<'a> {
    /// Runs a cleanup round, provided that the leader is active and ready. If the periodic round is
    /// due, this also schedules the next periodic round.
    pub(crate) fn run(&mut self) {
        let view = self.view;
        let is_periodic = self.leadership.next_round <= view.now;
        if is_periodic {
            self.leadership.next_round = view.now.after(view.config.monitor_interval);
            self.output.set(self.leadership.next_round, Timer::Cleanup);
            self.leadership.watch_all_namespaces(view);
            self.leadership.backlog.invalidate();
        }
        if !self.leadership.is_active || !view.is_ready() {
            return;
        }
        self.update_restart();
        let early = self.prepare_backlog();
        // Changes beyond the limit are left to the round that runs when one of these completes.
        let in_flight = self.appends.override_count();
        let room = view.config.overrides_max.saturating_sub(in_flight);
        let mut overrides = self.check_backlog(room, &early);
        overrides.extend(self.expired_tombstones(room.saturating_sub(overrides.len())));
        // An orphan that was listed twice has taken room without adding a change.
        self.leadership.has_more = overrides.len() >= room || self.leadership.backlog.has_ready();
        for change in overrides {
            self.append(change);
        }
        for namespace in std::mem::take(&mut self.leadership.deleting_namespaces) {
            if view.table.namespace(&namespace) == Some(Phase::BeingDeleted) {
                self.end_namespace(namespace);
            }
        }
        if is_periodic {
            self.clear_old_signals();
            self.forget_old_sessions();
        }
        if let Some(version) = view.rules_to_raise() {
            let body = Body::RaiseRules { version };
            let epoch = Some(self.leadership.epoch);
            self.appends.append(body, epoch, Purpose::Rules);
        }
    }

    fn append(&mut self, change: Override<'_>) {
        let Override { bundle, row, next } = change;
        let change = Change {
            bundle: bundle.clone(),
            expected: row.version,
            next,
        };
        self.appends.append_override(change, self.leadership.epoch);
    }

    /// Rebuilds the backlog if necessary, and queues the bundles that are due. Returns the bundles
    /// to retry ahead of their crash backoff.
    fn prepare_backlog(&mut self) -> BTreeSet<BundleId> {
        let view = self.view;
        if !self.leadership.backlog.is_valid() {
            self.leadership.rebuild_backlog(view);
        }
        let early = self.early_retries();
        for bundle in &early {
            self.leadership.backlog.add(bundle);
        }
        self.leadership.backlog.begin_round(view.now);
        early
    }

    /// Checks bundles from the backlog, and returns up to `room` forced changes for them. The
    /// bundles in `early` skip their backoff after crashes. Also schedules a round for when the
    /// next delayed bundle is due.
    fn check_backlog(&mut self, room: usize, early: &BTreeSet<BundleId>) -> Vec<Override<'a>> {
        let view = self.view;
        let mut orphans = Vec::new();
        let mut stuck = Vec::new();
        let mut replaced = IdMap::default();
        while orphans.len() + stuck.len() < room
            && let Some(bundle) = self.leadership.backlog.pop()
        {
            let Some((bundle, row)) = view.table.get_key_value(&bundle) else {
                continue;
            };
            if self.appends.overrides(bundle) || replaced.contains_key(bundle) {
                continue;
            }
            if self.is_due_orphan(bundle, row) {
                orphans.push((bundle, row));
            } else if let next @ Some(_) =
                self.replacement_if_stuck(bundle, row, early.contains(bundle))
            {
                stuck.push(Override { bundle, row, next });
                replaced.insert(bundle, ());
            }
        }
        if let Some(due) = self.leadership.backlog.next_due() {
            self.leadership.schedule_round(view, self.output, due);
        }

        // Entries whose bundles are in order cost less to build and to apply.
        orphans.sort_by_key(|(bundle, _)| *bundle);
        orphans.dedup_by_key(|(bundle, _)| *bundle);
        let orphans = orphans.into_iter().map(|(bundle, row)| {
            let next = Some(self.without_holder(bundle, row));
            Override { bundle, row, next }
        });
        orphans.chain(stuck).collect()
    }

    /// Returns whether the bundle's holder has been dead for long enough to take the bundle over.
    /// Bundles of system namespaces wait until the holder's other bundles are taken over. A bundle
    /// that has to wait is put back into the backlog.
    fn is_due_orphan(&mut self, bundle: &BundleId, row: &Row) -> bool {
        let view = self.view;
        let Some(holder) = row.record.holder() else {
            return false;
        };
        let Some(&since) = self.leadership.dead_since.get(holder) else {
            return false;
        };
        if view.config.is_system(bundle)
            && view.holds_ordinary(holder)
            && !self.is_urgent(bundle, row)
        {
            self.leadership.backlog.add(bundle);
            return false;
        }
        // A bundle that was leaving anyway does not wait for its broker to come back.
        let grace = match row.record.state() {
            State::Owned if view.stop_order(bundle).is_none() => view.config.reclaim_grace,
            _ => Duration::ZERO,
        };
        let wait = view.takeover_delay(holder).saturating_add(grace);
        // A late owner may have writes to flush whatever the state of the bundle.
        let awaited_until = view.awaits_late_owner_until(holder, since);
        let due = since.after(wait).max(awaited_until.unwrap_or_default());
        if view.now < due {
            self.leadership.backlog.delay(bundle, due);
            return false;
        }
        !self.awaits_restart(bundle, row)
    }

    /// Returns the record that the leader writes for a bundle whose holder is dead, to reassign the
    /// bundle, free it, or give its split a new holder.
    fn without_holder(&mut self, bundle: &BundleId, row: &Row) -> Record {
        let view = self.view;
        // Only a holder can cancel a split, and it then finds the order itself.
        if let Some(order) = view.stop_order(bundle)
            && row.record.state() != State::Splitting
        {
            return assigning(order.destination());
        }
        match &row.record {
            Record::Splitting { cuts, .. } => Record::Splitting {
                source: self.new_source(bundle, row.record.holder()),
                cuts: cuts.clone(),
            },
            Record::Releasing {
                destination: None, ..
            } => Record::Free,
            _ if self.view.table.is_being_deleted(bundle.namespace()) => Record::Free,
            Record::Owned { .. } if view.may_have_killed_owner(bundle) => {
                assigning(view.after_crash(bundle))
            }
            _ => match Destination::from_row(&view.table, bundle, row) {
                // The chosen destination may have prepared the bundle already.
                Some(Destination::Broker(next)) if view.is_destination(next) => {
                    assigning(Some(next.clone()))
                }
                Some(next @ (Destination::Suspended | Destination::Unassigned { .. })) => {
                    assigning(Some(next.name()))
                }
                _ => {
                    self.destinations.observe_takeover(bundle);
                    assigning(view.after_departure(bundle, self.choose(bundle, None)))
                }
            },
        }
    }

    fn choose(&mut self, bundle: &BundleId, except: Option<&BrokerId>) -> Option<BrokerId> {
        self.destinations
            .choose(self.view, bundle, except, Rank::Standby)
    }

    /// Chooses a live session to finish a split. Prefers a broker other than that of `last`, the
    /// previous holder, because the `split` hook might still hang there.
    fn new_source(&mut self, bundle: &BundleId, last: Option<&Holder>) -> Option<Holder> {
        // Any holder can cancel the split, without opening the bundle.
        if self.view.has_offers() && self.view.table.is_being_deleted(bundle.namespace()) {
            return self.view.holder().cloned();
        }
        let mut place = |except| self.choose(bundle, except);
        let broker = place(last.map(|last| &last.broker)).or_else(|| place(None))?;
        let session = self.view.members.list()?.session_of(&broker)?;
        Some(Holder::new(broker, session))
    }

    /// Returns the record that replaces a stuck assignment, or gives a holder to a split that has
    /// none. Returns `None` if the row should stay. `is_early` skips the backoff after crashes.
    fn replacement_if_stuck(
        &mut self,
        bundle: &BundleId,
        row: &Row,
        is_early: bool,
    ) -> Option<Record> {
        match &row.record {
            Record::Assigning { destination } => {
                self.replacement_for(bundle, row, destination, is_early)
            }
            Record::Splitting { source: None, cuts } => Some(Record::Splitting {
                source: Some(self.new_source(bundle, None)?),
                cuts: cuts.clone(),
            }),
            _ => None,
        }
    }

    /// Returns the record that replaces an assignment to `destination`, or `None` if the assignment
    /// should stay for now. `is_early` skips the backoff after crashes.
    fn replacement_for(
        &mut self,
        bundle: &BundleId,
        row: &Row,
        destination: &BrokerId,
        is_early: bool,
    ) -> Option<Record> {
        let view = self.view;
        let config = &view.config;
        // A live broker may be running hooks for the bundle, even if it is leaving. It passes the
        // bundle on by itself.
        let is_alive = view.members.list()?.session_of(destination).is_some();
        if !is_alive && let Some(order) = view.stop_order(bundle) {
            return Some(assigning(order.destination()));
        }
        let is_live = view.is_live(bundle.namespace());
        let wait = match Destination::from_name(destination) {
            _ if is_alive => config.in_flight_limit,
            Destination::Unassigned { crashes: 0 | 1 }
                if is_live && self.awaits_restart(bundle, row) =>
            {
                return None;
            }
            // The listed brokers may be closing too, and no leader would be left to correct the
            // assignment. The next list starts a round.
            Destination::UNASSIGNED if view.leaving.is_closing() && !view.members.is_current() => {
                return None;
            }
            Destination::Unassigned { crashes } if is_live && !is_early => {
                self.crash_backoff(bundle, crashes)
            }
            // The destination may have joined since the member list was read.
            Destination::Broker(_)
                if !view.members.is_current() && !view.members.is_newer_than(row.version) =>
            {
                let again = view.now.after(config.retry_interval);
                self.leadership.backlog.delay(bundle, again);
                return None;
            }
            _ => Duration::ZERO,
        };
        let due = self.leadership.seen_since(row.version)?.after(wait);
        if view.now < due {
            self.leadership.backlog.delay(bundle, due);
            return None;
        }
        let next = match Destination::from_name(destination) {
            _ if !is_live => None,
            Destination::Suspended => return None,
            Destination::Broker(_) if view.members.has_closed(destination) => {
                if self.appends.exempt_from_blame(view, bundle, row) {
                    return None;
                }
                view.after_departure(bundle, self.choose(bundle, None))
            }
            Destination::Broker(_)
                if !is_alive
                    && !view.is_exempt_from_blame(bundle)
                    && view.may_have_begun(bundle)
                    && self.leadership.may_have_reached(destination, row) =>
            {
                view.after_crash(bundle)
            }
            Destination::Broker(_) if !is_alive => {
                view.after_departure(bundle, self.choose(bundle, None))
            }
            // If no other broker may have it, the assignment remains.
            _ => Some(self.choose(bundle, Some(destination))?),
        };
        Some(assigning(next))
    }

    /// Removes up to `room` tombstones that are older than `tombstone_delay`. There may be many, so
    /// they are scanned only when the oldest has expired, and with a pause between two scans.
    fn expired_tombstones(&mut self, room: usize) -> Vec<Override<'a>> {
        let view = self.view;
        let mut overrides = Vec::new();
        if view.now < self.leadership.next_tombstone_scan {
            return overrides;
        }
        let mut first_due: Option<Tick> = None;
        for (bundle, row) in view.table.deleted() {
            if overrides.len() == room {
                return overrides;
            }
            let Some(since) = self.leadership.seen_since(row.version) else {
                continue;
            };
            let due = since.after(view.config.tombstone_delay);
            first_due = Some(first_due.map_or(due, |earlier| earlier.min(due)));
            if due <= view.now && !self.appends.overrides(bundle) {
                let next = None;
                overrides.push(Override { bundle, row, next });
            }
        }
        if let Some(due) = first_due {
            let at = due.max(view.now.after(TOMBSTONE_SCAN_PAUSE));
            self.leadership.next_tombstone_scan = at;
            self.output.set(at, Timer::Cleanup);
        }
        overrides
    }

    /// Takes the next step in deleting a namespace. Appends its final removal if all its bundles
    /// are `Free` or `Deleted`, and otherwise unloads the bundles that are `Owned`. The bundles of
    /// a signal's namespace are freed directly instead, because no broker would release them.
    fn end_namespace(&mut self, namespace: Namespace) {
        let view = self.view;
        let mut rows = view.table.stored().rows_in(&namespace, None);
        if rows.all(|(_, row)| matches!(row.record.state(), State::Free | State::Deleted)) {
            drop(rows);
            let purpose = Purpose::End(namespace.clone());
            self.appends.append(
                Body::EndNamespace { namespace },
                Some(self.leadership.epoch),
                purpose,
            );
            return;
        }
        for (bundle, row) in view.table.stored().rows_in(&namespace, None) {
            if namespace.is_signal() {
                // An earlier release has assigned it like a bundle. No current broker would release it.
                if row.record.state().is_active() && !self.appends.overrides(bundle) {
                    self.append(Override {
                        bundle,
                        row,
                        next: Some(Record::Free),
                    });
                }
                self.leadership
                    .deleting_namespaces
                    .insert(namespace.clone());
            } else if row.record.state() == State::Owned {
                let next = releasing(row, None);
                self.appends.append_step(bundle, row, next);
            }
        }
    }
}
