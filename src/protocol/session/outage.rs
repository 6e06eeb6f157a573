//! What this broker knows about outages of the registry.
//!
//! Brokers do not reconnect together: a cached DNS record can keep one away for longer than its lease.
//! A takeover would then fence its cached writes. So after an outage the leader leaves the bundles of
//! ended sessions alone for a while. A late owner flushes them, and reclaims them in a new session.
//!
//! A recovery of PostgreSQL ends all sessions and refuses new ones, but may list the members
//! throughout. It has fenced all flushes, so the leader waits only as long as in a restart.
//! It waits only for those that were members together with it when the database failed: not for an
//! exit that was proved before, nor for anybody if its own process started during the recovery.
//!
//! A broker infers an outage from two missed member lists in a row, or from a refused session. So it
//! can miss one that is shorter than a lease, and may also wait after it was cut off alone.

use crate::clock::Tick;
use crate::ids::{Holder, SessionToken};
use crate::log::SessionEnd;
use crate::protocol::io::config::Config;
use crate::protocol::session::view::BrokerView;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(crate) struct Outage {
    /// Whether the registry was unavailable for the last call.
    pub(crate) is_ongoing: bool,
    /// When the last member list arrived.
    listed_at: Tick,
    /// The time at which the last outage ended: a member list arrived after several were missed.
    ended_at: Option<Tick>,
    /// The holders whose process this broker has seen exit.
    pub(crate) witnessed_exits: BTreeSet<SessionToken>,
    /// The dead sessions whose bundles may be taken over without the wait that lets an owner
    /// reconnect after a registry outage. Either some broker has reported in the log that the
    /// session's process exited, or no outage explains why the session ended.
    gone: BTreeSet<SessionToken>,
    /// The sessions in the last member list that contained this broker's own session.
    peers: BTreeSet<SessionToken>,
    /// The time at which this broker was last refused a session, and the sessions of its peers at
    /// that time. Those peers may also have been refused.
    refused: Option<(Tick, BTreeSet<SessionToken>)>,
}

impl Outage {
    pub(crate) fn on_session_refused(&mut self, now: Tick) {
        self.refused = Some((now, self.peers.clone()));
    }

    pub(crate) fn on_exit_reported(&mut self, session: SessionToken) {
        self.gone.insert(session);
        self.peers.remove(&session);
        if let Some((_, peers)) = &mut self.refused {
            peers.remove(&session);
        }
    }

    /// Records that the log or a member list shows the end of a session. Unless an outage can
    /// explain the end, the takeover skips the wait for a reconnect. The wait that follows a
    /// [refused session](Self::on_session_refused) still applies.
    pub(crate) fn on_session_end(&mut self, now: Tick, config: &Config, session: SessionToken) {
        // A live broker always has this much of its lease left when an outage begins.
        let lease_left = config.certain_for().saturating_sub(config.renew_interval());
        let is_explained = now.since(self.listed_at) >= lease_left
            || self
                .ended_at
                .is_some_and(|at| now.since(at) < config.in_flight_limit);
        if !is_explained {
            self.gone.insert(session);
        }
    }
}

impl BrokerView {
    /// Updates the outage state after a new member list has arrived.
    pub(crate) fn follow_outage(&mut self, ends_outage: bool) {
        let Some(list) = self.members.list() else {
            return;
        };
        let outage = &mut self.outage;
        for holder in self.table.holders() {
            if list.end_of(holder) == SessionEnd::Expired {
                outage.on_session_end(self.now, &self.config, holder.session);
            }
        }
        if self.session.token().is_some_and(|own| list.is_alive(own)) {
            outage.peers = list.sessions().keys().copied().collect();
        }
        outage.listed_at = self.now;
        if ends_outage {
            outage.ended_at = Some(self.now);
        }

        let is_holder = |session: &SessionToken| {
            self.table
                .holders()
                .any(|holder| holder.session == *session)
        };
        outage.witnessed_exits.retain(is_holder);
        outage.gone.retain(is_holder);
    }

    /// Returns until when a takeover waits for a holder that may only be slow to reconnect after an
    /// outage, or `None` if there is no such wait. `dead_since` is when the holder was first seen
    /// dead.
    pub(crate) fn awaits_late_owner_until(
        &self,
        holder: &Holder,
        dead_since: Tick,
    ) -> Option<Tick> {
        let Outage {
            ended_at,
            gone,
            refused,
            ..
        } = &self.outage;
        // Later outages do not extend the wait, or a flaky connection would prevent the takeover.
        let after_outage = ended_at
            .filter(|_| !gone.contains(&holder.session))
            .map(|at| at.min(dead_since).after(self.config.in_flight_limit));
        let after_refusal = refused
            .as_ref()
            .filter(|(_, peers)| peers.contains(&holder.session))
            .map(|(at, _)| at.after(self.config.restart_wait_max()));
        let until = after_outage.max(after_refusal)?;
        let has_left = self.members.list()?.end_of(holder) == SessionEnd::Closed
            || holder.session < self.gone_below;
        (!has_left).then_some(until)
    }
}
