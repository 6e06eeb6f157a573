//! Simulates a registry that is slow for one process. As on a real broker, the process's calls then
//! queue behind each other. Without this fault they overlap, which also tests the protocol with
//! answers out of order.

use super::node::ProcessState;
use super::node_id::NodeId;
use crate::protocol::{RegistryCall, WaitingCalls};
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::world::World;
use crate::sim::rng::Span;
use std::time::Duration;

/// The two simulated threads on which a process calls the registry: one for renewals, and one for
/// all other calls.
#[derive(Debug, Default)]
pub(in crate::sim) struct RegistryThreads {
    renewals: Thread,
    others: Thread,
}

#[derive(Debug, Default)]
struct Thread {
    is_busy: bool,
    waiting: WaitingCalls,
}

impl RegistryThreads {
    fn of(&mut self, call: RegistryCall) -> &mut Thread {
        match call {
            RegistryCall::Renew(_) => &mut self.renewals,
            _ => &mut self.others,
        }
    }
}

impl World {
    /// Sends a process's call to the registry, or queues it if its thread is busy with a slow call.
    pub(super) fn call_registry(&mut self, id: NodeId, call: RegistryCall) {
        let thread = self.node_mut(id).registry_threads.of(call);
        if thread.is_busy {
            thread.waiting.push(call);
        } else if self.now() < self.node(id).link.registry_slow {
            self.begin_slow_call(id, call);
        } else {
            self.send_request(id, call, Duration::ZERO);
        }
    }

    /// Frees the thread that made the slow registry call `call`, and starts its next queued call. A
    /// paused process does this when it resumes.
    pub(in crate::sim) fn end_slow_call(&mut self, id: NodeId, call: RegistryCall) {
        let node = self.node_mut(id);
        match node.state {
            ProcessState::Running => {
                let thread = node.registry_threads.of(call);
                thread.is_busy = false;
                if let Some(next) = thread.waiting.pop() {
                    self.begin_slow_call(id, next);
                }
            }
            ProcessState::Paused => node.mailbox.push(Event::SlowCallEnds(id, call)),
            ProcessState::Ended => {}
        }
    }

    fn begin_slow_call(&mut self, id: NodeId, call: RegistryCall) {
        // Most calls outlast the retry interval, and some outlast a session.
        let ttl = self.config.session_ttl;
        let max = if self.rng.per_mille(250) {
            ttl * 2
        } else {
            ttl / 2
        };
        let fault_left = self.node(id).link.registry_slow.since(self.now());
        let min = Duration::ZERO;
        let delay = self.rng.between(Span { min, max }).min(fault_left);

        self.node_mut(id).registry_threads.of(call).is_busy = true;
        self.send_request(id, call, delay);
        let takes = delay + self.delays.registry.max * 2;
        self.queue.schedule(takes, Event::SlowCallEnds(id, call));
    }
}
