//! Detects that all sessions had ended, as in a full restart or a recovery of the store.

use super::{Window, WindowState};
use crate::ids::{BundleId, Position, SessionToken};
use crate::protocol::session::view::BrokerView;
use crate::state::{Change, Row};
use crate::table::{Destination, Notice};
use std::collections::BTreeSet;

/// Brokers that join restart the wait only for this many session TTLs. Otherwise one in a crash
/// loop would keep the windows narrow for ever.
const ARRIVAL_TTLS: u32 = 3;

/// What any broker remembers for a restart, whether or not it leads.
#[derive(Debug, Default)]
pub(crate) struct RestartMemory {
    /// Whether the log knew this broker's name before this process wrote to it.
    has_known_name: Option<bool>,
    /// The bundles that it has requested since the last member list.
    requested: BTreeSet<BundleId>,
}

impl RestartMemory {
    pub(crate) fn on_members(&mut self, view: &BrokerView) {
        if view.caught_up && self.has_known_name.is_none() {
            self.has_known_name = Some(view.table.facts().sessions.contains_key(&view.me));
        }
        // The list may name a new leader, which has to be told again.
        self.requested.clear();
    }

    pub(crate) fn has_known_name(&self) -> bool {
        self.has_known_name == Some(true)
    }

    /// The notice that tells the leader of a waiting lookup, if one is needed. Reading it back
    /// checks the lookup again, which must not cause another one.
    pub(crate) fn request(&mut self, view: &BrokerView, bundle: &BundleId) -> Option<Change> {
        let is_needed = may_be_held_back(view, bundle) && self.requested.insert(bundle.clone());
        is_needed.then(|| Notice::Requested.to_change(bundle, &view.me, Position::ZERO))
    }
}

/// The window of a broker with this share, if this session has begun with a restart.
pub(crate) fn window(view: &BrokerView, share: usize) -> Window {
    let Some(since) = view.session.since().filter(|_| !view.startup.is_legacy) else {
        return Window::OPEN;
    };
    let began = since.max(view.members.reconnected_at);
    let latest = began.after(view.config.session_ttl.saturating_mul(ARRIVAL_TTLS));
    let last_arrival = view.members.last_arrival.clamp(began, latest);
    Window::in_restart(last_arrival, view.config.retry_interval, share)
}

/// All windows of a restart open at the same pace.
pub(crate) fn window_state(view: &BrokerView) -> WindowState {
    window(view, 0).state(view.now)
}

/// Whether a row is from before a restart that is still in progress. In an ordinary takeover, this
/// session has seen the holder alive.
pub(crate) fn predates_restart(view: &BrokerView, row: &Row) -> bool {
    let oldest_peer = view.session.alive().and_then(|session| session.oldest_peer);
    Some(SessionToken::at(row.version)) < oldest_peer
        && window_state(view) != WindowState::Open
        && !has_surviving_peer(view)
}

/// Whether another broker has kept its session through this one's last outage, which therefore was
/// no outage of the whole cluster.
fn has_surviving_peer(view: &BrokerView) -> bool {
    view.members.list().is_some_and(|list| {
        let mut older = list.sessions().range(..=view.members.newest_before_outage);
        older.any(|(_, member)| !member.draining && member.broker != view.me)
    })
}

/// Whether another broker leads, and may be keeping the bundle for one that is missing.
fn may_be_held_back(view: &BrokerView, bundle: &BundleId) -> bool {
    let (Some(row), Some(list)) = (view.table.get(bundle), view.members.list()) else {
        return false;
    };
    let holder = row.record.holder();
    let is_orphan = holder.is_some_and(|holder| !list.is_alive(holder.session));
    if !is_orphan && !is_unassigned(row) {
        return false;
    }
    // A gateway can outlive all brokers, so the age of its own session says nothing.
    let is_newer = |broker| list.session_of(broker) > Some(SessionToken::at(row.version));
    let has_outlived = view.startup.is_guest && view.members.destinations().iter().all(is_newer);
    let is_follower = list
        .leader_holder()
        .is_some_and(|(_, leader)| leader.broker != view.me);
    is_follower && (has_outlived || predates_restart(view, row))
}

pub(crate) fn is_unassigned(row: &Row) -> bool {
    row.record.destination().map(Destination::from_name) == Some(Destination::UNASSIGNED)
}
