//! A broker that cannot use the log resigns, and gives its bundles up if other brokers can use it.

use super::Machine;
use crate::ids::BundleId;
use crate::log::AppendRefused;
use crate::protocol::appends::Resolution;
use crate::protocol::destinations::Rank;
use crate::protocol::io::event::RegistryCall;
use crate::protocol::session::log_health::{Checkpoint, Sample};
use crate::state::{Record, Row, State};
use crate::table::Destination;

impl Machine {
    /// Checks, after a new member list, whether this broker can still use the log. If it is
    /// stalled, this may force an election, or give up the session so that other brokers get its
    /// bundles.
    pub(super) fn check_log(&mut self) {
        let view = &mut self.view;
        let (Some(list), Some(own)) = (view.members.list(), view.session.token()) else {
            return;
        };
        let leader = list.leader();
        let sample = Sample {
            now: view.now,
            read_to: view.table.next(),
            newest: list.newest(),
            leader: leader.map(|leader| leader.epoch),
            // Until it has caught up, any progress in reading counts.
            has_entries_in_flight: self.appends.has_in_flight() || !view.caught_up,
            has_acknowledged: self.appends.has_acknowledged() || !view.caught_up,
        };
        let was_stalled = view.log.is_stalled();
        if view.log.check(&view.config, sample) {
            self.appends.append_marker();
        }
        let blocks_others = view.log.is_stalled()
            && view.leaving.is_broker
            && (view.log.has_read_nothing() || !view.held().is_empty());
        // An election shows whether the log works for others. If it does not, all keep serving.
        if let Some(leader) = leader.filter(|leader| {
            view.log.is_stalled() && leader.session == own
                || blocks_others && view.log.predates_stall(leader.epoch)
        }) {
            self.leadership = None;
            self.output.call(RegistryCall::Resign(leader.epoch));
        }
        if blocks_others && view.log.is_isolated(view.now, &view.config) {
            // An isolated broker cannot hand its bundles over, and the leader takes only those of
            // ended sessions.
            view.log.left_at = Some(view.table.next());
            self.step_aside();
        } else if was_stalled && !view.log.is_stalled() {
            self.touch_own();
        }
    }

    /// Forces an election if a change has been waiting for another broker for too long. That broker
    /// may be idle and unable to read, which it notices only when the registry names a membership
    /// record that it has not read. An election writes one.
    pub(super) fn check_peers(&mut self) {
        let view = &self.view;
        let config = &self.view.config;
        let Some(list) = view.members.list().filter(|_| view.leaving.is_broker) else {
            return;
        };
        let Checkpoint { before, since } = view.log.checkpoint;
        let is_awaited = |(bundle, row): &(&BundleId, &Row)| match &row.record {
            _ if !(1..row.version.get()).contains(&list.newest().get()) => false,
            Record::Assigning { destination } => {
                let any = || {
                    self.destinations
                        .check_any(view, bundle, None, Rank::Standby)
                };
                row.version == view.log.requested
                    || Destination::from_name(destination) != Destination::Suspended
                        && any().is_ok()
            }
            record => {
                record.holder().is_some_and(|holder| {
                    holder.broker != view.me && !view.log.heard_from.contains(&holder.session)
                }) && (record.state() == State::Releasing || row.is_unconfirmed())
            }
        };
        let old = view
            .table
            .in_flight()
            .filter(|(_, row)| row.version < before);
        let crashes = old.filter(is_awaited).map(|(id, _)| view.table.crashes(id));
        let Some(crashes) = crashes.min().filter(|_| view.is_ready()) else {
            self.view.log.checkpoint = self.checkpoint();
            self.view.log.heard_from.clear();
            return;
        };
        let backoff = config.crash_backoff(crashes).saturating_mul(2);
        let due = (since.after(config.hook_limit)).after(config.in_flight_limit);
        if let Some(leader) = list.leader().filter(|_| view.now >= due.after(backoff)) {
            self.output.call(RegistryCall::Resign(leader.epoch));
        }
    }

    /// Writes to the log while a slow hook of this broker holds up a change, so that
    /// [its peers](Self::check_peers) see that it can use the log.
    pub(super) fn show_progress(&mut self) {
        let view = &self.view;
        let Checkpoint { before, since } = view.log.own_checkpoint;
        let patience = view
            .config
            .hook_limit
            .saturating_add(view.config.in_flight_limit);
        // A row is noticed in the second period after its change at the latest.
        if view.now.since(since) < patience / 4 || !view.is_ready() {
            return;
        }
        let is_held_up = |row: &Row| row.version < before && row.record.holder() == view.holder();
        if view.table.in_flight().any(|(_, row)| is_held_up(row)) {
            self.appends.append_marker();
        }
        self.view.log.own_checkpoint = self.checkpoint();
    }

    fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            before: self.view.table.next(),
            since: self.view.now,
        }
    }

    /// Updates the log's health with the outcome of an entry of this broker.
    pub(super) fn record_outcome(&mut self, resolution: &Resolution) {
        match resolution {
            Resolution::Refused(AppendRefused::Fenced) => {}
            Resolution::Refused(refusal) => self.view.log.on_refused(self.view.now, refusal),
            _ => {
                if self.view.log.is_stalled() {
                    self.touch_own();
                }
                self.view.log.on_round_trip();
                if matches!(resolution, Resolution::Accepted { .. }) {
                    self.view.log.refusal = None;
                }
            }
        }
    }

    /// Registers again if this broker gave up its session because it could not use the log, and has
    /// read a new record since.
    pub(super) fn rejoin_if_reading(&mut self) {
        let read_to = self.view.table.next();
        let has_read = self.view.log.left_at.take_if(|at| *at < read_to).is_some();
        if has_read && !self.view.leaving.is_closing() {
            self.membership().register();
        }
    }
}
