//! When the first broker of a namespace or job appears, its bundles wait until brokers stop arriving.
//!
//! The first broker may not have the memory for all bundles, and nothing shows reliably how many
//! will follow. Handing bundles out gradually during the wait would only favour the early brokers,
//! and take bundles away from those that are about to reclaim them.
//!
//! A broker that returns while the leases of the others still run sees them as alive, and takes
//! over from those that stay away as after any other crash.
//!
//! A leader that has just started or reconnected can mistake a takeover for a restart. Other members
//! do not know of that wait, so it can delay their lookups too.

use super::Destinations;
use crate::clock::Tick;
use crate::ids::{BundleId, Position, SessionToken};
use crate::protocol::session::view::BrokerView;
use crate::state::{Change, Row};
use crate::table::{Destination, Notice};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How long a restarting cluster waits for another broker after the latest one has joined, in retry
/// intervals. The wait is long enough for processes that are started together. It is kept short
/// because it also delays a cluster with only one broker.
const WAIT_INTERVALS: u32 = 3;

/// The recent arrivals of brokers, from which every member detects a restart of the cluster.
#[derive(Debug, Default)]
pub(crate) struct Restarts {
    /// The sessions that have appeared within the last `Config::restart_wait_max`.
    arrivals: BTreeMap<SessionToken, Arrival>,
    newest_session: Option<SessionToken>,
    /// The bundles that this broker has asked the leader to assign without waiting for more brokers
    /// to join, because a lookup needs them. The set prevents repeated requests, and is cleared
    /// with each member list, which may name a new leader.
    requested: BTreeSet<BundleId>,
}

#[derive(Debug)]
struct Arrival {
    at: Tick,
    /// The log position of the arrival, as a session token.
    position: SessionToken,
    /// The sessions that were alive at the time of the arrival.
    peers: Arc<BTreeSet<SessionToken>>,
}

impl Restarts {
    /// Returns whether a broker has arrived recently, so that bundles may be waiting for more
    /// brokers.
    pub(crate) fn has_arrivals(&self) -> bool {
        !self.arrivals.is_empty()
    }

    pub(super) fn on_members(&mut self, view: &BrokerView) {
        // The list may name a new leader, which has to be told again.
        self.requested.clear();
        self.arrivals
            .retain(|_, arrival| view.now < arrival.at.after(view.config.restart_wait_max()));

        let Some(list) = view.members.list() else {
            return;
        };
        let sessions = list.sessions().keys().copied();
        let mut peers = None;
        for session in sessions.clone() {
            if Some(session) <= self.newest_session {
                continue;
            }
            let peers = peers.get_or_insert_with(|| Arc::new(sessions.clone().collect()));
            let arrival = Arrival {
                at: view.now,
                position: session,
                peers: Arc::clone(peers),
            };
            // This broker may have just arrived by reconnecting.
            self.arrivals.entry(session).or_insert(arrival);
            self.newest_session = Some(session);
        }
    }

    /// Records the end of an outage of the registry. This broker counts as an arrival even if its
    /// session has survived, because the others may lose theirs to the same outage.
    pub(super) fn on_reconnected(&mut self, view: &BrokerView) {
        let (Some(own), Some(list)) = (view.session.token(), view.members.list()) else {
            return;
        };
        let arrival = Arrival {
            at: view.now,
            position: SessionToken::at(view.table.next().max(list.newest())),
            peers: Arc::default(),
        };
        self.arrivals.insert(own, arrival);
    }

    /// Returns the time at which `session` appeared, if it is a recent arrival that came after the
    /// bundle in `row` had lost its owner. Returns `None` otherwise.
    fn arrival_after(&self, session: SessionToken, row: &Row) -> Option<Tick> {
        let arrival = self.arrivals.get(&session)?;
        let holder = row.record.holder();
        let has_met_holder = holder.is_some_and(|holder| arrival.peers.contains(&holder.session));
        let is_later = SessionToken::at(row.version) < arrival.position && !has_met_holder;
        is_later.then_some(arrival.at)
    }
}

impl Destinations {
    /// Returns until when a bundle without a live holder waits for more brokers to join, or `None`
    /// if it need not wait. The caller skips the wait if a client requests the bundle.
    pub(crate) fn restart_ends(
        &self,
        view: &BrokerView,
        bundle: &BundleId,
        row: &Row,
    ) -> Option<Tick> {
        if !self.restarts.has_arrivals()
            || !view.startup.behavior.waits_after_restart
            || !view.needs_owner(bundle)
        {
            return None;
        }

        let mut arrivals = Vec::new();
        let list = view.members.list()?;
        for (session, member) in list.sessions().iter().filter(|(_, it)| !it.draining) {
            let broker = &member.broker;
            if view.serves(broker, bundle) && self.objecting_rule(bundle, broker).is_none() {
                // One broker that was there before makes this an ordinary takeover.
                arrivals.push(self.restarts.arrival_after(*session, row)?);
            }
        }
        // The leader may have started just ahead of the brokers of this namespace. They can reclaim
        // their bundles only while the rows still name them.
        if arrivals.is_empty() {
            arrivals.extend(self.restarts.arrival_after(list.session_of(&view.me)?, row));
        }

        let quiet_at = after_intervals(view, *arrivals.iter().max()?, WAIT_INTERVALS);
        let deadline = arrivals.iter().min()?.after(view.config.restart_wait_max());
        let end = quiet_at.min(deadline);
        (view.now < end).then_some(end)
    }

    /// Returns a notice that asks the leader to assign a bundle at once, because a lookup is
    /// waiting for it. Returns `None` unless the leader could be delaying the bundle until more
    /// brokers have joined, or if the notice was already sent since the last member list.
    pub(crate) fn request_from_leader(
        &mut self,
        view: &BrokerView,
        bundle: &BundleId,
    ) -> Option<Change> {
        let list = view.members.list()?;
        let (_, leader) = list.leader_holder()?;
        let row = view.table.get(bundle)?;
        let needs_leader = match row.record.holder() {
            Some(holder) => !list.is_alive(holder.session),
            None => matches!(
                view.table.destination(bundle),
                Some(Destination::Unassigned { .. })
            ),
        };
        if !needs_leader || leader.broker == view.me {
            return None;
        }
        self.restart_ends(view, bundle, row)?;

        // Reading the notice back checks the lookup again, which must not cause another one.
        let is_first = self.restarts.requested.insert(bundle.clone());
        is_first.then(|| Notice::Requested.to_change(bundle, &view.me, Position::ZERO))
    }
}

fn after_intervals(view: &BrokerView, since: Tick, count: u32) -> Tick {
    since.after(view.config.retry_interval.saturating_mul(count))
}
