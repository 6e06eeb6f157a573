//! What this broker knows as the elected leader.

mod backlog;
pub(super) mod cleanup;
pub(super) mod election;
mod quarantine;
mod restart;
mod upkeep;

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Epoch, Holder, IdMap, Namespace, Position, SessionToken};
use crate::log::{Members, SessionEnd};
use crate::protocol::io::output::Output;
use crate::protocol::io::timers::Timer;
use crate::protocol::session::view::BrokerView;
use crate::state::{Record, Row};
use crate::table::{Destination, RowChange};
use backlog::Backlog;
use quarantine::Quarantine;
use std::collections::{BTreeMap, BTreeSet};

/// The state of this broker's current term as leader.
#[derive(Debug)]
pub(crate) struct Leadership {
    pub(crate) epoch: Epoch,
    /// The number of the first member list request after the leader read back its first entry. The
    /// leader acts once that list arrives.
    pub(crate) acts_from: Option<u64>,
    pub(crate) is_active: bool,
    /// The table's read position when this broker was elected.
    began_at: Position,
    /// The sessions of the last member list.
    members: Vec<Holder>,
    /// The dead brokers to which bundles are still assigned, each with the table's read position
    /// when the broker disappeared from the member list.
    departed: IdMap<BrokerId, Position>,
    /// The newest ended session that the table listed in an earlier round, and the time of that
    /// round. The table is later told to forget the ended sessions up to this one.
    pub(crate) ended: Option<(SessionToken, Tick)>,
    /// For each version of the rows that are in flight or deleted: when the leader first saw it,
    /// and how many rows have it.
    first_seen: IdMap<Position, Sighting>,
    /// When the leader first saw each holder dead.
    pub(crate) dead_since: BTreeMap<Holder, Tick>,
    /// The dead holders whose process may still be serving, because their lease has not run out.
    maybe_serving: BTreeSet<Holder>,
    pub(crate) backlog: Backlog,
    /// The bundles that have crashed several brokers. This is rebuilt with the backlog, and is
    /// current only while the backlog is valid.
    quarantine: Quarantine,
    /// The bundles that a client of another broker has requested during a restart of the cluster,
    /// so that they are assigned at once.
    pub(crate) requested: BTreeSet<BundleId>,
    /// Whether the backlog may contain bundles that are waiting for more brokers to join after a
    /// restart.
    pub(crate) awaits_restart: bool,
    /// Whether the last cleanup round reached the limit on forced changes, and so may have left
    /// work undone.
    pub(crate) has_more: bool,
    /// When the next periodic cleanup round is due.
    pub(crate) next_round: Tick,
    /// When a round for the namespaces that are being deleted is due, if one is scheduled.
    next_ending: Tick,
    /// The namespaces that are being deleted, and have changed since the last round.
    pub(crate) deleting_namespaces: BTreeSet<Namespace>,
    /// The time of the cleanup round that was last scheduled for a delayed bundle.
    next_timeout_check: Tick,
    /// The earliest time at which a cleanup round scans for expired tombstones again.
    pub(crate) next_tombstone_scan: Tick,
}

/// When the leader first saw a version, and how many rows still have it.
#[derive(Debug)]
struct Sighting {
    since: Tick,
    rows: usize,
}

impl Leadership {
    /// Starts a term as leader. The age of rows that are in flight or deleted is measured from now.
    pub(crate) fn begin(view: &BrokerView, output: &mut Output, epoch: Epoch) -> Self {
        let mut leadership = Self {
            epoch,
            acts_from: None,
            is_active: false,
            began_at: view.table.next(),
            members: Vec::new(),
            departed: IdMap::default(),
            ended: None,
            backlog: Backlog::default(),
            quarantine: Quarantine::default(),
            requested: BTreeSet::new(),
            awaits_restart: false,
            has_more: false,
            first_seen: IdMap::default(),
            dead_since: BTreeMap::new(),
            maybe_serving: BTreeSet::new(),
            next_round: view.now,
            next_ending: view.now,
            deleting_namespaces: BTreeSet::new(),
            next_timeout_check: view.now,
            next_tombstone_scan: view.now,
        };
        let aging = view.table.in_flight().chain(view.table.deleted());
        for (_, row) in aging {
            leadership.watch_age(view, output, row);
        }
        leadership
    }

    /// Updates the ages of rows, the backlog and the quarantine after a bundle's row has changed.
    pub(crate) fn on_change(&mut self, view: &BrokerView, output: &mut Output, change: &RowChange) {
        let ages =
            |row: &&Row| row.record.state().is_in_flight() || matches!(row.record, Record::Deleted);
        if let Some(row) = change.before.as_ref().filter(ages)
            && let Some(sighting) = self.first_seen.get_mut(&row.version)
        {
            sighting.rows -= 1;
            if sighting.rows == 0 {
                self.first_seen.remove(&row.version);
                self.backlog.forget_version(row.version);
            }
        }
        if let Some(row) = change.after.as_ref().filter(ages) {
            self.watch_age(view, output, row);
        }
        let bundle = &change.bundle;
        self.watch_ending(view, output, bundle);
        // An invalid backlog is rebuilt from the table anyway.
        if self.backlog.is_valid() {
            self.quarantine.update(&view.table, bundle);
            if let Some(row) = &change.after {
                self.update_backlog(bundle, row);
            }
        }
    }

    /// Makes the next cleanup round check a bundle, because a notice may have changed its attempts.
    pub(crate) fn on_notice(&mut self, view: &BrokerView, bundle: &BundleId) {
        self.quarantine.update(&view.table, bundle);
        self.backlog.add(bundle);
    }

    /// Makes the next round check a bundle if it is wanted and has no live holder.
    fn update_backlog(&mut self, bundle: &BundleId, row: &Row) {
        match row.record.holder() {
            Some(holder) if self.dead_since.contains_key(holder) => self.backlog.add(bundle),
            None if row.record.state().is_in_flight() => {
                self.backlog.add_in_flight(bundle, row.version)
            }
            _ => {}
        }
    }

    /// Refills the backlog with all wanted bundles that have no live holder, those of dead holders
    /// first.
    fn rebuild_backlog(&mut self, view: &BrokerView) {
        let table = &view.table;
        let orphans = self.dead_since.keys().flat_map(|dead| table.held_by(dead));
        let unheld = table
            .in_flight()
            .filter(|(_, row)| row.record.holder().is_none());
        self.backlog
            .rebuild(orphans.chain(unheld).map(|(bundle, _)| bundle.clone()));
        self.quarantine = Quarantine::of(table);
        self.awaits_restart = false;
    }

    /// Records when this leader first sees a row that is in flight or deleted.
    fn watch_age(&mut self, view: &BrokerView, output: &mut Output, row: &Row) {
        if let Record::Assigning { destination } = &row.record
            && view.members.list().is_some()
            && !view.members.has_destination(destination)
        {
            // The broker that assigned the bundle did not know that its destination is gone.
            let later = view.now.after(view.config.retry_interval);
            let at = if Destination::from_name(destination).broker().is_none() {
                view.now
            } else {
                later
            };
            output.set(at, Timer::Cleanup);
        }
        let sighting = self.first_seen.entry(row.version).or_insert(Sighting {
            since: view.now,
            rows: 0,
        });
        sighting.rows += 1;
    }

    /// Schedules a cleanup round if the changed bundle's namespace is being deleted, because the
    /// change may allow the next step of the deletion. The round is delayed by one retry interval,
    /// so that it covers all bundles that change together.
    fn watch_ending(&mut self, view: &BrokerView, output: &mut Output, bundle: &BundleId) {
        if !view.table.is_being_deleted(bundle.namespace()) {
            return;
        }
        self.deleting_namespaces.insert(bundle.namespace().clone());
        if self.next_ending <= view.now {
            self.next_ending = view.now.after(view.config.retry_interval);
            output.set(self.next_ending, Timer::Cleanup);
        }
    }

    /// Makes the next cleanup round check a namespace that is being deleted, and its bundles that
    /// wait for an owner.
    pub(crate) fn watch_namespace(&mut self, view: &BrokerView, namespace: Namespace) {
        // A deletion ends the waits of its bundles without changing their rows.
        for (bundle, row) in view.table.stored().rows_in(&namespace, None) {
            self.update_backlog(bundle, row);
        }
        self.deleting_namespaces.insert(namespace);
    }

    /// Makes the next cleanup round check all namespaces that are being deleted.
    pub(crate) fn watch_all_namespaces(&mut self, view: &BrokerView) {
        let table = &view.table;
        let all = table.facts().namespaces.keys();
        self.deleting_namespaces.extend(
            all.filter(|namespace| table.is_being_deleted(namespace))
                .cloned(),
        );
    }

    /// Marks the holders that are missing from a new member list as dead, and schedules their
    /// takeovers. `read_to` is the table's position when the list was requested. A holder that has
    /// only newer rows is skipped, because it could have joined after the list was made.
    pub(crate) fn watch_members(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        list: &Members,
        read_to: Position,
    ) {
        self.backlog.invalidate();
        self.watch_departures(view, list);
        self.dead_since
            .retain(|holder, _| !list.is_alive(holder.session));
        for holder in view.table.holders() {
            let is_silent = list.end_of(holder).proves_silence();
            // A replaced session whose lease runs out is taken over like one that has just expired.
            let has_expired = is_silent && self.maybe_serving.remove(holder);
            if list.is_alive(holder.session) || self.dead_since.contains_key(holder) && !has_expired
            {
                continue;
            }
            let mut held = view.table.held_by(holder);
            if held.any(|(_, row)| row.version < read_to) {
                self.dead_since.insert(holder.clone(), view.now);
                self.maybe_serving
                    .extend((!is_silent).then(|| holder.clone()));
                let due = view.now.after(view.takeover_delay(holder));
                output.set(due, Timer::Cleanup);
            }
        }
        self.dead_since
            .retain(|holder, _| view.table.held_by(holder).next().is_some());
        self.maybe_serving
            .retain(|holder| self.dead_since.contains_key(holder));
    }

    /// When this leader first saw the version of a row that is in flight or deleted.
    pub(crate) fn seen_since(&self, version: Position) -> Option<Tick> {
        self.first_seen.get(&version).map(|sighting| sighting.since)
    }

    /// Returns whether `broker`, which is gone now, could have seen the assignment in `row`. That
    /// is assumed if the assignment predates this leader's term, or was read before the broker was
    /// found dead. The age of the row is not used, because a session can end immediately after its
    /// process dies.
    pub(crate) fn may_have_reached(&self, broker: &BrokerId, row: &Row) -> bool {
        let was_listed = self
            .departed
            .get(broker)
            .is_some_and(|read_to| row.version < *read_to);
        row.version < self.began_at || was_listed
    }

    /// Records the table's read position for each broker that the new member list shows to have
    /// died rather than closed. Forgets the dead brokers to which no bundle is assigned any more.
    fn watch_departures(&mut self, view: &BrokerView, list: &Members) {
        let alive = list
            .sessions()
            .iter()
            .map(|(session, info)| Holder::new(info.broker.clone(), *session));
        for member in std::mem::replace(&mut self.members, alive.collect()) {
            if !list.is_alive(member.session) && list.end_of(&member) != SessionEnd::Closed {
                self.departed.insert(member.broker, view.table.next());
            }
        }
        self.departed
            .retain(|broker, _| view.table.destined_to(broker).next().is_some());
    }

    /// Schedules a cleanup round at `due`, unless an earlier one is pending. That earlier round
    /// will schedule the next one itself.
    fn schedule_round(&mut self, view: &BrokerView, output: &mut Output, due: Tick) {
        if self.next_timeout_check <= view.now || due < self.next_timeout_check {
            self.next_timeout_check = due;
            output.set(due, Timer::Cleanup);
        }
    }
}
