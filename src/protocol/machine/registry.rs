//! Events from the registry: this broker's session, the members, and who leads.

use super::Machine;
use super::load::LOAD_WAIT_MAX;
use crate::clock::Tick;
use crate::ids::{Holder, Position, SessionToken};
use crate::log::{AppendError, Members};
use crate::planner::Stall;
use crate::protocol::appends::Resolution;
use crate::protocol::io::RegistryAnswer;
use crate::protocol::io::event::RegistryCall;
use crate::protocol::io::timers::Timer;
use crate::protocol::requests::outgoing::OutgoingBundles;
use crate::protocol::signals::apply_undrains;
use crate::registry::Error;
use crate::state::FAILURES_MAX;
use crate::table::{Destination, Notice};
use std::time::Duration;

impl Machine {
    pub(super) fn on_registry(&mut self, answer: RegistryAnswer) {
        self.view.outage.is_ongoing = is_unavailable(&answer);
        match answer {
            RegistryAnswer::Registered { sent_at, result } => self.on_registered(sent_at, result),
            RegistryAnswer::Renewed {
                sent_at,
                session,
                result,
            } => {
                if self.view.session.token() == Some(session) {
                    match result {
                        Ok(()) => self.on_renewed(sent_at),
                        Err(Error::SessionLost { .. }) => self.on_session_lost(),
                        Err(_) => self.membership().retry_renewal(),
                    }
                }
            }
            RegistryAnswer::Members { request, result } => self.on_members(request, result),
            RegistryAnswer::Campaigned { session, result } => {
                if let Ok(Some(epoch)) = result
                    && self.view.session.token() == Some(session)
                {
                    self.election().begin(epoch);
                }
            }
        }
    }

    fn on_registered(&mut self, sent_at: Tick, result: Result<SessionToken, Error>) {
        self.view.session.is_registering = false;
        if let Err(Error::Unavailable(AppendError::Refused(refusal))) = &result {
            self.view.log.record_refusal(self.view.now, refusal);
            self.view.outage.on_session_refused(self.view.now);
        }
        let Ok(token) = result else {
            let wait = self.view.config.retry_interval;
            return self.membership().register_after(wait);
        };
        let present = self.view.session.token();
        if present.is_some_and(|present| present >= token) {
            return;
        }
        if !self.view.reads() {
            // A broker that no longer reads the log would be a member that takes no bundle.
            return self.output.call(RegistryCall::Leave(token));
        }
        // A late answer to a repeated request: the newer session has ended the older one.
        self.forget_session();
        self.membership().begin_session(token, sent_at);
        self.touch_own();
    }

    /// Extends the lease after a renewal, and resumes the lookups and takeovers that waited for it.
    fn on_renewed(&mut self, sent_at: Tick) {
        let was_ready = self.view.is_ready();
        self.membership().on_renewed(sent_at);
        if !was_ready {
            self.lookups.touch_all();
            // A round that was due while the lease was in doubt has done nothing.
            self.schedule_cleanup(Duration::ZERO);
        }
    }

    /// Handles a member list. Lists arrive with every heartbeat, so they also drive periodic checks.
    fn on_members(&mut self, request: u64, result: Result<Members, Error>) {
        if result.is_err() {
            self.membership().retry_list(request);
        }
        let members = &mut self.view.members;
        let output = &mut self.output;
        let read_to = self.view.table.next();
        let result = result.map(|list| apply_undrains(list, &self.view.table));
        let Some(update) = members.on_answer(request, result, read_to, output) else {
            return;
        };
        self.publish_peers();
        self.view.follow_outage(update.ends_outage);
        if update.ends_outage {
            self.destinations.on_reconnected(&self.view);
        }
        self.destinations.on_members(&self.view);
        self.membership().list_members_at_expiry();
        self.touch_offers();
        self.check_for_faults();
        self.preparations.drain_probes.on_members(&self.view);
        if update.has_arrival {
            self.retry_with_arrivals();
        }

        let Some(list) = self.view.members.list() else {
            return;
        };
        if let Some(leadership) = &mut self.leadership {
            leadership.watch_members(&self.view, &mut self.output, list, update.read_to);
        }
        if self.view.session.is_missing_from(list, request) {
            return self.on_session_lost();
        }

        self.read_own_membership(request);
        self.check_drain_after_list(request);
        self.announce_drains();
        self.report_exits();
        if update.changed {
            self.lookups.touch_all();
            // What was assigned to a broker that is gone need not wait for the next periodic round.
            self.schedule_cleanup(self.view.config.retry_interval);
        }
        self.membership().register_if_free(request);
        self.election().follow();
        if self.view.leaving.on_members(request) {
            self.hand_over_all();
        }
        self.schedule_pending_cleanup();
        if self.view.has_no_broker() {
            self.operations.touch_steered();
        }
        self.requests().begin_waiting();
    }

    /// Looks for the faults that no event announces, such as a stalled log or a hung broker.
    fn check_for_faults(&mut self) {
        self.check_log();
        self.check_peers();
        self.show_progress();
        if self.leadership.is_some() && self.view.has_offers() {
            self.report_hung_prepares();
            self.report_crash_loop();
        }
    }

    /// Acts on what the member list that answers `request` says about this broker's own session:
    /// notices a new drain, and rechecks the broker's bundles if the list affects them.
    fn read_own_membership(&mut self, request: u64) {
        let (Some(list), Some(own)) = (self.view.members.list(), self.view.session.token()) else {
            return;
        };
        let Some(member) = list.sessions().get(&own) else {
            return;
        };
        self.view.leaving.is_broker |= !member.draining;

        let ends_doubt = self.view.session.on_listed(request);
        // The list shows how an earlier session of this broker ended.
        let is_earlier = |holder: &Holder| holder.broker == self.view.me && holder.session < own;
        let takes_over = self.view.table.holders().any(is_earlier);
        // A drained broker stays so in later sessions of its process.
        let begins_drain = member.draining && self.view.leaving.on_mark(own);
        if begins_drain {
            self.await_load(LOAD_WAIT_MAX);
        }
        if begins_drain || ends_doubt || takes_over {
            self.touch_own();
        }
    }

    /// Begins to hand over every bundle that this broker holds or is assigned.
    fn hand_over_all(&mut self) {
        let assigned = self.view.table.destined_to(&self.view.me);
        let left = self.view.held().into_iter().chain(assigned);
        self.outgoing.extend(left.map(|(bundle, _)| bundle.clone()));
        self.touch_own();
    }

    /// Schedules a cleanup round if bundles wait for a broker, or the protocol version can be raised.
    fn schedule_pending_cleanup(&mut self) {
        // Constraints, load and avoidance change without an event.
        let unassigned = Destination::UNASSIGNED.name();
        let has_waiting = self.view.table.destined_to(&unassigned).next().is_some();
        if has_waiting || self.view.rules_to_raise().is_some() {
            self.schedule_cleanup(Duration::ZERO);
        }
    }

    /// As the leader, records in the log which brokers are presumed hung in `prepare`. A broker that
    /// starts later could not know how old their offers are.
    fn report_hung_prepares(&mut self) {
        let tracker = &self.destinations.tracker;
        for (broker, avoided) in tracker.avoided(self.view.now) {
            if avoided.stall == Some(Stall::Long)
                && avoided.failures < FAILURES_MAX
                && let Some((bundle, offer)) = tracker.offers.oldest_to(&broker)
            {
                self.appends.append_notice(Notice::Stalled.to_change(
                    bundle,
                    &broker,
                    offer.version,
                ));
            }
        }
    }

    /// As the leader, appends a notice that a broker's crash loop has begun or ended. Appends
    /// nothing if the table has no bundles, because a notice has to name one, and there is then
    /// nothing to protect.
    fn report_crash_loop(&mut self) {
        if let Some((broker, longest)) = self.destinations.history.unrecorded()
            && let Some((bundle, _)) = self.view.table.rows().next()
        {
            let seconds = Position::new(longest.unwrap_or_default().as_secs());
            self.appends
                .append_notice(Notice::CrashLoop.to_change(bundle, broker, seconds));
        }
    }

    /// Ends the backoff of the handovers that some broker has not tried yet, after a new broker has
    /// joined.
    fn retry_with_arrivals(&mut self) {
        let view = &self.view;
        for (bundle, last) in &mut self.bundles.tried {
            let attempts = view.table.attempts().of(bundle);
            let is_untried =
                |broker| attempts.is_none_or(|attempts| !attempts.tried.contains(broker));
            if view.members.destinations().iter().any(is_untried) {
                last.next_at = view.now;
                self.output.set(view.now, Timer::Reconcile(bundle.clone()));
            }
        }
    }

    /// Publishes the live sessions of other brokers to the routing table, so that requests can be
    /// routed to them. Publishes none unless this broker has caught up with the log and still
    /// follows it.
    pub(super) fn publish_peers(&mut self) {
        let view = &self.view;
        let list = view.members.list();
        let sessions = list.filter(|_| view.caught_up && view.reads());
        let sessions = sessions.into_iter().flat_map(Members::sessions);
        let peers = sessions.map(|(session, info)| (*session, &info.broker));
        let peers = peers.filter(|(_, broker)| **broker != view.me);
        self.publisher.set_peers(&peers.collect());
    }

    /// Handles the outcome of the leader's first entry. If it was accepted, the leader acts from
    /// the next member list on.
    pub(super) fn on_leader_started(&mut self, resolution: &Resolution) {
        if !matches!(resolution, Resolution::Accepted { .. }) {
            self.leadership = None;
            return;
        }
        let request = self.membership().list_members();
        if let Some(leadership) = &mut self.leadership {
            leadership.acts_from = Some(request);
        }
    }

    /// Handles the end of the session: stops serving, then registers again, unless another process
    /// has the name.
    pub(super) fn on_session_lost(&mut self) {
        self.forget_session();
        let wait = self.view.config.retry_interval;
        self.membership().check_name_is_free(wait);
    }

    /// Ends the session at once. A broker that still has a lease [steps aside](Self::step_aside)
    /// instead.
    pub(super) fn end_session(&mut self) {
        if let Some(token) = self.view.session.token() {
            self.output.call(RegistryCall::Leave(token));
            self.on_session_lost();
        }
    }

    fn forget_session(&mut self) {
        if self.view.session.end() {
            let table = &self.view.table;
            self.view
                .session
                .prune(|token| table.holders().any(|holder| holder.session == token));
            if !self.view.leaving.is_closing() {
                self.view.leaving.releases_until = None;
            }
            self.view.leaving.unhealthy_since = None;
            // A request to end the drain may still be waiting. The next session has no mark.
            if self.view.leaving.drain_check.take().is_some() {
                self.view.leaving.end_drain(None);
            }
            self.leadership = None;
            self.requests().on_session_lost();
            self.appends.forget();
            // The leader takes over what that session held.
            self.outgoing = OutgoingBundles::default();
            self.preparations
                .cancel_all(&mut self.bundles.local, &mut self.output);
            self.touch_own();
        }
    }
}

fn is_unavailable(answer: &RegistryAnswer) -> bool {
    let error = match answer {
        RegistryAnswer::Registered { result, .. } => result.as_ref().err(),
        RegistryAnswer::Renewed { result, .. } => result.as_ref().err(),
        RegistryAnswer::Members { result, .. } => result.as_ref().err(),
        RegistryAnswer::Campaigned { result, .. } => result.as_ref().err(),
    };
    matches!(error, Some(Error::Unavailable(_)))
}
