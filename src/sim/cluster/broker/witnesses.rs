//! Simulates fast failover: a broker that sees another process on its host exit expires that
//! session without waiting for the lease.
//!
//! The simulator knows which processes have exited, so it needs no witness files. If no other
//! process runs or starts on the host, a takeover still waits for the whole lease.

use super::node::ProcessState;
use super::node_id::NodeId;
use crate::ids::{BrokerId, Holder, SessionToken};
use crate::log::SessionEnd;
use crate::protocol;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::world::World;
use std::collections::BTreeMap;
use std::time::Duration;

/// How many times per session TTL brokers look for exited processes on their host. With the default
/// TTL, that is every 100 ms.
const SCANS_PER_TTL: u32 = 100;

/// Which process holds each session, and which processes share a host.
#[derive(Debug, Default)]
pub(in crate::sim) struct Witnesses {
    /// The host number of each broker whose exit other processes on that host can detect.
    hosts: BTreeMap<BrokerId, u64>,
    sessions: BTreeMap<SessionToken, NodeId>,
    is_scan_scheduled: bool,
}

impl Witnesses {
    pub(in crate::sim) fn set_host(&mut self, broker: BrokerId, host: u64) {
        self.hosts.insert(broker, host);
    }

    pub(in crate::sim) fn on_registered(
        &mut self,
        world: &mut World,
        id: NodeId,
        session: SessionToken,
    ) {
        self.sessions.insert(session, id);
        // The process may have exited while its registration was in flight.
        self.schedule_scan(world);
    }

    /// Schedules a scan for exited processes, if one of them still has a live session. Needless
    /// scans would use up a run's budget of events.
    pub(in crate::sim) fn schedule_scan(&mut self, world: &mut World) {
        if !self.is_scan_scheduled && self.dead_sessions(world).next().is_some() {
            self.is_scan_scheduled = true;
            let interval = world.config.session_ttl / SCANS_PER_TTL;
            world.queue.schedule(interval, Event::ScanWitnesses);
        }
    }

    /// Lets every process expire the sessions of exited processes on its host, and schedules
    /// another scan if any remain.
    pub(in crate::sim) fn scan_all(&mut self, world: &mut World) {
        self.is_scan_scheduled = false;
        for id in world.node_ids() {
            self.scan(world, id);
        }
        self.schedule_scan(world);
    }

    /// Lets one running process expire the sessions of exited processes on its host. Does nothing
    /// if it cannot reach the registry, or the member list shows a recently expired session.
    pub(in crate::sim) fn scan(&self, world: &mut World, id: NodeId) {
        let node = world.node(id);
        if node.state != ProcessState::Running || world.now() < node.link.registry_cut {
            return;
        }
        let host = self.hosts.get(&node.broker);
        let dead: Vec<Holder> = self
            .dead_sessions(world)
            .filter(|holder| self.hosts.get(&holder.broker) == host)
            .collect();
        if dead.is_empty() {
            return;
        }
        let Ok(members) = world.registry.members() else {
            return;
        };
        // Without this brake, a request that kills its broker would kill one after another.
        let has_recent_expiry = self.sessions.iter().any(|(session, id)| {
            let holder = Holder::new(world.node(*id).broker.clone(), *session);
            members.end_of(&holder) == SessionEnd::Expired
        });
        if has_recent_expiry {
            return;
        }
        for holder in dead {
            if world.registry.expire(holder.session).is_ok() {
                world.trace_node(id, format_args!("proves the death of {holder}"));
                let exited = protocol::Event::Exited(holder.session);
                world
                    .queue
                    .schedule(Duration::ZERO, Event::Deliver(id, exited));
            }
        }
    }

    /// Returns the sessions that are still alive although their process has exited, for brokers
    /// that were put on a host.
    fn dead_sessions(&self, world: &World) -> impl Iterator<Item = Holder> {
        world.members().sessions().keys().filter_map(|session| {
            let node = world.node(*self.sessions.get(session)?);
            let is_dead =
                node.state == ProcessState::Ended && self.hosts.contains_key(&node.broker);
            is_dead.then(|| Holder::new(node.broker.clone(), *session))
        })
    }
}
