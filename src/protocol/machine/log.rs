//! Events from the log: entries, membership records, jumps, and the outcomes of this broker's
//! appends.

use super::Machine;
use crate::ids::{EntryId, Namespace, Position, SessionToken};
use crate::log::{AppendRefused, Member};
use crate::protocol::appends::lane::Purpose;
use crate::protocol::appends::{Outcome, Resolution};
use crate::protocol::io::event::Command;
use crate::protocol::io::timers::Timer;
use crate::protocol::signals::SessionSignal;
use crate::state::{Change, Entry, Fact, Rejection, State};
use crate::table::class::EntryClass;
use crate::table::{Destination, Error, Notice, Table};
use std::collections::BTreeSet;
use std::time::Duration;

/// When a forced change ends, the leader starts a cleanup round only if at most this many are still
/// in flight. If the last round left work undone, the threshold is half of `overrides_max` instead.
const FEW_OVERRIDES: usize = 100;

impl Machine {
    pub(super) fn on_entry(&mut self, position: Position, entry: &Entry) {
        if self.view.stopped.is_some() {
            return;
        }
        let applied = match self.view.table.apply(position, entry) {
            Ok(Some(applied)) => applied,
            Ok(None) => return,
            Err(error) => return self.stop(error),
        };
        let class = EntryClass::of(entry, &applied);
        let resolution = match &applied.outcome {
            Ok(changes) => {
                // A broker that starts must not raise an alert for the history that it replays.
                if self.view.caught_up {
                    self.output
                        .counters
                        .count_takeovers(entry.author.session, changes);
                }
                self.on_changes(Some(entry), changes);
                Resolution::Accepted { position }
            }
            Err(rejection) if class == EntryClass::Notice => {
                for notice in entry.changes() {
                    self.on_notice(notice);
                }
                if entry.changes().is_empty() && self.view.caught_up {
                    self.view.log.heard_from.insert(entry.author.session);
                }
                Resolution::Rejected(rejection.clone())
            }
            Err(rejection) => {
                self.output.counters.count_rejection(rejection);
                self.repeat_requests(entry);
                Resolution::Rejected(rejection.clone())
            }
        };
        // The bundles that wait after crashes may be tried at once.
        let recovery = self.view.table.attempts().recovery;
        if recovery.is_some_and(|recovery| recovery.position == position) {
            self.schedule_cleanup(Duration::ZERO);
        }
        self.on_fact(applied.fact.as_ref());
        // A notice is rejected by design, so the program must not see it as a conflict.
        if class != EntryClass::Notice {
            self.output.push(Command::Applied(applied));
        }
        self.on_resolved(entry.id(), resolution);
    }

    fn on_notice(&mut self, change: &Change) {
        let view = &self.view;
        let bundle = &change.bundle;
        self.destinations
            .tracker
            .watch(view.now, bundle, &view.table);
        self.bundles.on_attempts_changed(view, bundle);
        if let Some(leadership) = &mut self.leadership {
            leadership.on_notice(view, bundle);
        }

        let notice = change.next.as_ref().and_then(Notice::from_record);
        if let Some((Notice::Unreleased, owner)) = notice {
            self.output.counters.unreleased_bundles += u64::from(view.caught_up);
            if *owner == view.me {
                self.bundles.on_unreleased(bundle);
            }
            if view.startup.behavior.reports_unfinished_releases {
                self.operations.on_unreleased(view, bundle, owner);
            }
        }
        // The order ends the grace of an orphan, which the leader would notice only in its next round.
        if view.stop_order(bundle).is_some() {
            self.schedule_cleanup(Duration::ZERO);
        }
        if !matches!(notice, Some((Notice::Requested, _))) {
            return;
        }
        // A request for a move names the version of its row, and one for an assignment does not.
        if let Some(session) = self.exit_reported_by(change) {
            self.on_exit_reported(session);
        } else if change.expected != Position::ZERO {
            self.on_move_requested(change);
        } else if let Some(leadership) = &mut self.leadership
            && leadership.requested.insert(bundle.clone())
        {
            self.schedule_cleanup(Duration::ZERO);
        }
    }

    /// Treats the changes of a rejected entry as requests, and appends those that only this broker
    /// is allowed to make. This is how a command on another broker asks for such a change.
    fn repeat_requests(&mut self, rejected: &Entry) {
        if rejected.epoch.is_some() {
            return;
        }
        for change in rejected.changes() {
            let row = self.view.table.get(&change.bundle);
            let Some(row) = row.filter(|row| row.version == change.expected).cloned() else {
                continue;
            };
            if row.record.state() == State::Assigning {
                self.view.log.requested = row.version;
            }
            let destination = row.record.destination().map(Destination::from_name);
            if row.record.holder().is_some() || destination.is_none_or(|to| to.broker().is_some()) {
                // This broker's own change has failed only because it shared an entry with an
                // invalid one, and is queued again.
                if self.view.holder() != Some(&rejected.author) {
                    self.ownership().repeat_request(change, &row);
                }
            } else if let Some(leadership) = &self.leadership
                && !self.appends.overrides(&change.bundle)
            {
                self.appends
                    .append_override(change.clone(), leadership.epoch);
            }
        }
    }

    /// Handles a possible rise of the protocol version: stops if it is too new, and otherwise
    /// begins the commands that waited for it.
    fn on_rules(&mut self) {
        let version = self.view.table.facts().rules_version;
        let known = self.view.startup.rules_read;
        if version > known {
            return self.stop(Error::NewerRules { version, known });
        }
        self.destinations
            .tracker
            .watch_all(self.view.now, &self.view.table);
        self.requests().begin_waiting();
    }

    fn on_fact(&mut self, fact: Option<&Fact>) {
        match fact {
            Some(Fact::NamespaceEnded(namespace)) => {
                let view = &self.view;
                let output = &mut self.output;
                self.operations
                    .on_namespace_ended(view, output, namespace.clone());
                self.appends
                    .on_namespace_ended(namespace, view.table.next().previous());
                self.lookups.touch_namespace(namespace);
            }
            Some(Fact::NamespaceMarked(namespace)) => {
                self.schedule_namespace_end(namespace.clone(), Duration::ZERO)
            }
            Some(Fact::NamespaceCreated(namespace)) => {
                self.lookups.touch_namespace(namespace);
                if namespace.is_signal() {
                    self.follow_undrain_signal();
                }
            }
            Some(Fact::RulesRaised(_)) => self.on_rules(),
            Some(Fact::LeaderStarted(_)) | None => {}
        }
        if let Some(
            Fact::NamespaceCreated(namespace)
            | Fact::NamespaceMarked(namespace)
            | Fact::NamespaceEnded(namespace),
        ) = fact
            && let Some((signal, _)) = SessionSignal::parse(namespace)
        {
            self.announce_drains();
            // Each departure removes a signal, in two entries. That changes the member list only if
            // the signal overrode a drain. The leader reconsiders waiting bundles after each list.
            let is_set = self.view.is_live(namespace);
            if is_set || signal == SessionSignal::Undrained || self.leadership.is_some() {
                self.on_members_changed();
            } else if self.view.caught_up {
                self.touch_offers();
                self.preparations.drain_probes.on_members(&self.view);
            }
            if self.view.leaving.is_standby() {
                self.touch_own();
            }
        }
    }

    /// Schedules a round for a namespace that is being deleted, if this broker leads.
    fn schedule_namespace_end(&mut self, namespace: Namespace, wait: Duration) {
        if let Some(leadership) = &mut self.leadership {
            leadership.watch_namespace(&self.view, namespace);
        }
        self.schedule_cleanup(wait);
    }

    /// Applies a membership record from the log, and requests a new member list unless the log is
    /// still being replayed.
    pub(super) fn on_member(&mut self, position: Position, member: &Member) {
        if self.view.stopped.is_some() {
            return;
        }
        // The table's position cannot show this: after an initial replay, the records arrive after
        // it.
        let is_repeated = position <= self.view.session.last_record;
        self.view.session.last_record = position.max(self.view.session.last_record);
        self.view.table.skip(position);
        self.view.session.is_in_log |= matches!(member, Member::Joined { .. });
        match member {
            // An old record must not replace what newer ones recorded about this broker's sessions.
            _ if is_repeated => {}
            Member::Opened => {
                self.view.gone_below = SessionToken::at(position);
                self.touch_own();
            }
            Member::Draining { session } => {
                self.destinations.departures.on_mark(*session, position)
            }
            Member::Left { session } => {
                let view = &mut self.view;
                view.outage.on_session_end(view.now, &view.config, *session);
            }
            Member::Joined { broker } if *broker == self.view.me => {
                self.view.session.on_joined(SessionToken::at(position));
                self.destinations.history.on_own_session(self.view.now);
                self.touch_own();
            }
            _ => {}
        }
        self.on_members_changed();
    }

    /// Marks the member list as outdated, and requests a new one. The initial replay requests only
    /// one, at its end.
    fn on_members_changed(&mut self) {
        self.view.members.invalidate();
        if self.view.caught_up {
            self.membership().list_members_now();
        }
    }

    pub(super) fn on_caught_up(&mut self) {
        if !self.view.caught_up {
            self.view.caught_up = true;
            self.view.log.on_round_trip();
            self.view.members.apply_undrains(&self.view.table);
            self.destinations.on_members(&self.view);
            if self.view.members.needs_request() {
                self.membership().list_members_now();
            }
            self.publish_peers();
            self.touch_own();
            self.election().follow();
        }
    }

    /// Replaces the table with a snapshot, for example after the reader fell behind the retained
    /// log, and passes the differences to all parts.
    pub(super) fn on_jump(&mut self, table: Table) {
        let changes = self.view.table.difference(&table);
        // A row that goes back means that the store has lost entries, which ends all sessions. This
        // one must not act on its old rows until the registry confirms that: their fences are
        // stale.
        let mut rows = changes.iter().filter_map(|change| change.after.as_ref());
        let goes_back = rows.any(|row| row.version < self.view.table.next());
        let own = self.view.session.token();
        if goes_back && own.is_some_and(|own| own < SessionToken::at(table.next())) {
            self.end_session();
        }
        let before = std::mem::replace(&mut self.view.table, table);
        self.follow_attempts_after_jump(&before);
        let next_list = self.view.members.next_request();
        let read_to = self.view.table.next();
        self.view.session.on_jump(read_to, next_list);
        if self.view.caught_up {
            // Only the initial replay is followed by records from below its end.
            self.view.session.last_record = read_to.previous();
        }
        self.on_members_changed();
        self.on_changes(None, &changes);
        self.output.push(Command::Jumped {
            horizon: self.view.table.next(),
            changes,
        });
        self.lookups.touch_all();
        self.operations
            .on_jump(&self.view, &mut self.output, &before);
        for (id, resolution) in self.appends.on_jump(&self.view) {
            self.on_resolved(id, resolution);
        }
        if let Some(leadership) = &mut self.leadership {
            leadership.watch_all_namespaces(&self.view);
        }
        if self.view.leaving.is_standby() {
            self.touch_own();
        }
        self.follow_undrain_signal();
        self.on_rules();
        self.schedule_full_cleanup();
    }

    /// Rechecks the bundles with recorded attempts after a jump to a snapshot. Notices change no
    /// row, so the difference between two tables does not show them.
    fn follow_attempts_after_jump(&mut self, before: &Table) {
        let view = &self.view;
        let attempts = view.table.attempts();
        let bundles = BTreeSet::from_iter(
            before
                .attempts()
                .bundles
                .keys()
                .chain(attempts.bundles.keys()),
        );
        for bundle in bundles {
            self.bundles.on_attempts_changed(view, bundle);
            // A snapshot of an older format has no attempts, but other brokers still wait for the
            // outcome of this one.
            let was_pending = before
                .attempts()
                .of(bundle)
                .is_some_and(|record| record.is_pending());
            if let Some(row) = view.table.get(bundle)
                && was_pending
                && attempts.is_empty()
            {
                let is_assigned = row.record.destination() == Some(&view.me);
                if is_assigned || row.is_served_by(view.holder()) {
                    self.appends.append_notice(Notice::Unproven.to_change(
                        bundle,
                        &view.me,
                        row.chosen_at(),
                    ));
                }
            }
        }
    }

    /// Stops applying entries for good. The log contains something newer than this library, so
    /// nothing after it can be trusted.
    fn stop(&mut self, error: Error) {
        self.view.stopped = Some(error);
        self.stop_reading();
    }

    /// Stops serving and gives up the session, because this broker can no longer follow the log.
    /// Other brokers then get its bundles.
    pub(super) fn stop_reading(&mut self) {
        self.publish_peers();
        self.step_aside();
        self.lookups.touch_all();
    }

    /// Passes the outcome of an entry to the part that appended it.
    pub(super) fn on_resolved(&mut self, id: EntryId, resolution: Resolution) {
        for outcome in self.appends.resolve(&self.view, id, resolution) {
            let Outcome {
                purposes,
                resolution,
            } = outcome;
            // An entry without parts has been queued again.
            let Some(first) = purposes.first() else {
                continue;
            };
            // The leader's changes share an entry only with each other.
            let are_overrides = matches!(first, Purpose::Override { .. });
            self.record_outcome(&resolution);
            for purpose in purposes {
                // The first part of a fenced entry ends the session, and the others with it.
                if self.view.holder().is_some() {
                    self.on_part_resolved(purpose, &resolution);
                }
            }
            if are_overrides && self.view.holder().is_some() {
                self.on_override(&resolution);
            }
        }
    }

    fn on_part_resolved(&mut self, purpose: Purpose, resolution: &Resolution) {
        let fenced = matches!(resolution, Resolution::Refused(AppendRefused::Fenced));
        match purpose {
            Purpose::Step(_)
            | Purpose::Notice(_)
            | Purpose::Operation(_)
            | Purpose::Steering(..)
            | Purpose::Barrier(_)
            | Purpose::BlameExemption(_)
                if fenced =>
            {
                self.on_session_lost()
            }
            Purpose::Operation(operation) => self.requests().on_entry(operation, resolution),
            Purpose::Barrier(operations) => self.requests().on_barrier(&operations, resolution),
            Purpose::Steering(operation, bundle) => {
                self.requests().on_step(operation, &bundle, resolution);
                self.on_part_resolved(Purpose::Step(bundle), resolution);
            }
            Purpose::Step(bundle) => match resolution {
                // The change of its row has already scheduled the bundle for reconciliation.
                Resolution::Accepted { .. } => {}
                Resolution::Skipped { .. } => self.bundles.touch(&bundle),
                // If the row has changed, it is reconciled anyway. If not, an immediate retry would
                // fail the same way.
                Resolution::Rejected(_) | Resolution::Refused(_) => {
                    let again = self.view.now.after(self.view.config.retry_interval);
                    self.output.set(again, Timer::Reconcile(bundle));
                }
            },
            // Reading the notice has touched its bundle.
            Purpose::Notice(_) if matches!(resolution, Resolution::Rejected(_)) => {}
            Purpose::Notice(bundle) => {
                let again = self.view.now.after(self.view.config.retry_interval);
                self.output.set(again, Timer::Reconcile(bundle));
            }
            // The next member list retries it.
            Purpose::Signal(_) => {}
            Purpose::BlameExemption(bundle) => {
                if let Some(leadership) = &mut self.leadership {
                    leadership.backlog.add(&bundle);
                }
                // If the entry had no effect, an immediate retry would fail the same way.
                let has_failed = !self.view.is_exempt_from_blame(&bundle);
                self.schedule_cleanup(self.view.config.retry_interval * u32::from(has_failed));
            }
            Purpose::Marker if matches!(resolution, Resolution::Refused(_)) => {}
            Purpose::Marker => {
                self.check_drain_after_marker();
                self.touch_own();
            }
            Purpose::LeaderStarted => self.on_leader_started(resolution),
            Purpose::Override { bundle, removes } => {
                if matches!(resolution, Resolution::Accepted { .. }) {
                    self.output.counters.count_override(removes);
                } else if let Some(leadership) = &mut self.leadership {
                    leadership.backlog.add(&bundle);
                }
            }
            Purpose::Rules => self.on_override(resolution),
            Purpose::End(_) if matches!(resolution, Resolution::Accepted { .. }) => {}
            Purpose::End(namespace) => {
                self.schedule_namespace_end(namespace, self.view.config.retry_interval);
                self.on_override(resolution);
            }
        }
    }

    /// Handles the outcome of a leader's entry: ends the leadership if its epoch is stale, and
    /// otherwise schedules a cleanup round when one is needed.
    fn on_override(&mut self, resolution: &Resolution) {
        match resolution {
            Resolution::Rejected(Rejection::StaleEpoch { .. })
            | Resolution::Refused(AppendRefused::Fenced) => self.leadership = None,
            Resolution::Accepted { .. }
            | Resolution::Skipped { .. }
            | Resolution::Rejected(Rejection::StaleVersion { .. }) => {
                // A round costs the same for one bundle and for several.
                let has_more = self
                    .leadership
                    .as_ref()
                    .is_some_and(|leader| leader.has_more);
                let few = if has_more {
                    self.view.config.overrides_max / 2
                } else {
                    FEW_OVERRIDES
                };
                if self.appends.override_count() <= few {
                    self.schedule_cleanup(Duration::ZERO);
                }
            }
            // An immediate retry would fail the same way.
            Resolution::Rejected(_) | Resolution::Refused(_) => {
                self.schedule_cleanup(self.view.config.retry_interval);
            }
        }
    }
}
