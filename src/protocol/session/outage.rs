//! What this broker knows about outages of the registry.
//!
//! Brokers do not reconnect together: a cached DNS record can keep one away for longer than its lease.
//! A takeover would then fence its cached writes. So after an outage the leader leaves the bundles of
//! ended sessions alone for a while. A late owner flushes them, and reclaims them in a new session.

use crate::clock::Tick;
use crate::ids::{Holder, SessionToken};
use crate::log::SessionEnd;
use crate::protocol::session::view::BrokerView;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(crate) struct Outage {
    /// Whether the registry was unavailable for the last call.
    pub(crate) is_ongoing: bool,
    /// When it last answered again after several missed member lists.
    pub(crate) ended_at: Option<Tick>,
    /// The holders whose process this broker has seen exit.
    pub(crate) witnessed_exits: BTreeSet<SessionToken>,
    /// The holders whose exit some broker has reported in the log.
    pub(crate) reported_exits: BTreeSet<SessionToken>,
}

impl BrokerView {
    /// Until when a holder that was first seen dead at `dead_since` may just be late after an outage.
    pub(crate) fn awaits_late_owner_until(
        &self,
        holder: &Holder,
        dead_since: Tick,
    ) -> Option<Tick> {
        let ended_at = self.outage.ended_at?;
        let has_exited = self.members.list()?.end_of(holder) == SessionEnd::Closed
            || holder.session < self.gone_below
            || self.outage.reported_exits.contains(&holder.session);
        // Later outages do not extend the wait, or a flaky connection would prevent the takeover.
        let until = ended_at.min(dead_since).after(self.config.in_flight_limit);
        (!has_exited).then_some(until)
    }
}
