//! Checks that no broker floods the registry. A broker may make its periodic requests, and a few
//! more for each membership change.

use super::Violation;
use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::sim::cluster::broker::node_id::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

/// How many requests a process may make per session TTL without a membership change: it renews and
/// lists members three times each, registers ten times while it has no session, and leaves.
const OWN_MAX: u64 = 40;

/// The additional registry requests that a process may make for each member that joins, leaves or
/// is elected.
const PER_MEMBER_MAX: u64 = 4;

/// Counts each process's registry requests in the current time window, to check their rate.
#[derive(Debug, Default)]
pub(in crate::sim) struct RegistryRate {
    began: Tick,
    members: u64,
    /// How many commands in this window have named a broker that is not a member. Each allows one
    /// more request for the member list.
    unknown_brokers: u64,
    requests: BTreeMap<NodeId, u64>,
}

impl RegistryRate {
    pub(in crate::sim) fn on_request(&mut self, node: NodeId) {
        *self.requests.entry(node).or_default() += 1;
    }

    /// Records that a member joined, left or was elected, which raises the limit on requests.
    pub(in crate::sim) fn on_member_change(&mut self) {
        self.members += 1;
    }

    pub(in crate::sim) fn on_unknown_broker(&mut self) {
        self.unknown_brokers += 1;
    }

    /// Checks, once `window` has elapsed, that no process has exceeded its limit of registry
    /// requests, and begins a new window. Late membership changes may cause requests in the next
    /// window, so half of the changes carry over.
    pub(in crate::sim) fn check<'a>(
        &mut self,
        now: Tick,
        window: Duration,
        broker: impl Fn(NodeId) -> Option<&'a BrokerId>,
    ) -> Result<(), Violation> {
        if now.since(self.began) < window {
            return Ok(());
        }
        self.began = now;
        let max =
            OWN_MAX + PER_MEMBER_MAX * self.members + std::mem::take(&mut self.unknown_brokers);
        self.members /= 2;
        let requests = std::mem::take(&mut self.requests);
        let mut flooding = requests.into_iter().filter(|(_, count)| *count > max);
        match flooding.find_map(|(node, count)| Some((broker(node)?, count))) {
            Some((broker, count)) => Err(Violation::Flood {
                broker: broker.clone(),
                count,
                max,
                window,
            }),
            None => Ok(()),
        }
    }
}
