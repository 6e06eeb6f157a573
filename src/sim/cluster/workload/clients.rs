//! Clients look up the owner of a key, read or write the key there, and check what they read.
//!
//! An owner answers reads from memory, as brokers do: it loads the stored data when it acquires a
//! bundle, and adds its own writes. So a former owner that still answers would return old values.
//! Writes go to [storage](crate::sim::cluster::data::register_storage), which refuses former owners.

use super::client_request::{Access, ClientRequest, Memory, Operation, Reply, Stored, Write};
use crate::ids::{BrokerId, BundleId, Fence};
use crate::protocol::{Answer, Hook, Request, Ticket};
use crate::sim::cluster::api::outcome::Outcome;
use crate::sim::cluster::broker::node::ProcessState;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::data::register_storage::key;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::rng::Span;
use std::time::Duration;

impl SimulatedCluster {
    /// Makes a client's request, and schedules the next one.
    pub(in crate::sim) fn new_client_request(&mut self) {
        let Some(workload) = &self.workload else {
            return;
        };
        let every = workload.clients_every;
        let namespace = self.rng.pick(&workload.namespaces).cloned();
        let interval = self.rng.between(every);
        self.queue.schedule(interval, Event::NewRequest);
        let Some(namespace) = namespace else { return };
        self.clients.count += 1;
        let request = ClientRequest {
            number: self.clients.count,
            key: key(u32::try_from(self.rng.below(u64::from(u32::MAX))).unwrap_or(0)),
            namespace,
            operation: match self.rng.below(10) {
                0..4 => Operation::Read,
                4..7 => Operation::Write,
                _ => Operation::Increment,
            },
        };
        let place = (request.namespace.clone(), request.key);
        match self.clients.cached_owners.get(&place) {
            Some(&node) if self.rng.per_mille(700) => self.send_to(node, request),
            _ => self.start_lookup(request),
        }
    }

    fn start_lookup(&mut self, request: ClientRequest) {
        let brokers: Vec<BrokerId> = self.brokers.keys().cloned().collect();
        let Some(broker) = self.rng.pick(&brokers) else {
            return;
        };
        let lookup = Request::Locate {
            namespace: request.namespace.clone(),
            key: request.key,
        };
        let ticket = self.next_ticket();
        self.clients.awaiting_lookup.insert(ticket, request);
        self.submit(broker, ticket, lookup, None);
    }

    /// Sends a client's request to the broker that its lookup has found.
    pub(in crate::sim) fn on_lookup_ended(&mut self, ticket: Ticket, outcome: &Outcome) {
        let Some(request) = self.clients.awaiting_lookup.remove(&ticket) else {
            return;
        };
        if let Outcome::Answered(Answer::Served { broker, .. }) = outcome
            && let Some(&node) = self.brokers.get(broker)
        {
            let place = (request.namespace.clone(), request.key);
            self.clients.cached_owners.insert(place, node);
            self.send_to(node, request);
        }
    }

    fn send_to(&mut self, node: NodeId, request: ClientRequest) {
        let (namespace, key) = (&request.namespace, request.key);
        match request.operation {
            Operation::Read => self.reads.begin_read(namespace, key, request.number),
            Operation::Write => self.reads.begin_write(namespace, key, request.number),
            Operation::Increment => {}
        }
        let delay = self.rng.between(self.delays.log);
        self.queue.schedule(delay, Event::Serve(node, request));
    }

    /// Serves a client's request at a process.
    pub(in crate::sim) fn serve(&mut self, id: NodeId, request: ClientRequest) {
        let now = self.now();
        let node = self.node_mut(id);
        match node.state {
            ProcessState::Paused => return node.mailbox.push(Event::Serve(id, request)),
            _ if request.operation == Operation::Increment => {
                return self.increment(id, (request.namespace, request.key));
            }
            ProcessState::Ended => return self.reply(request, Reply::Refused),
            ProcessState::Running => {}
        }
        let table = node.protocol.table();
        let bundle = table.at_key(&request.namespace, request.key);
        let served = bundle.and_then(|(bundle, _)| {
            let fence = node.is_mine(now, bundle)?;
            let memory = node
                .memory
                .get(bundle)
                .filter(|memory| memory.fence == fence)?;
            let stored = memory.values.get(&request.key).copied();
            Some((bundle.clone(), fence, stored.unwrap_or_default()))
        });
        match served {
            None => self.reply(request, Reply::Refused),
            Some((bundle, fence, _)) if request.operation == Operation::Write => {
                self.write(id, bundle, fence, request)
            }
            Some((_, _, stored)) => self.reply(request, Reply::Value(stored.value)),
        }
    }

    /// How long a write takes to reach storage. Some arrive after their broker has lost the bundle.
    pub(in crate::sim) fn draw_write_delay(&mut self) -> Duration {
        if self.rng.per_mille(50) {
            let max = self.config.session_ttl * 6;
            let min = self.config.session_ttl / 10;
            self.rng.between(Span { min, max })
        } else {
            self.rng.between(self.delays.log)
        }
    }

    /// Sends an owner's write to storage.
    fn write(&mut self, node: NodeId, bundle: BundleId, fence: Fence, request: ClientRequest) {
        let delay = self.draw_write_delay();
        let broker = self.node(node).broker.clone();
        let access = Access {
            broker,
            bundle,
            fence,
        };
        let write = Write {
            node,
            access,
            request,
        };
        self.queue.schedule(delay, Event::Write(write));
    }

    /// Stores a write.
    pub(in crate::sim) fn store_write(&mut self, write: Write) {
        let ClientRequest { key, number, .. } = write.request;
        let fences = &self.history.fences;
        let result = self
            .register_storage
            .write(&write.access, key, number, fences);
        match result {
            Ok(stored) => {
                let delay = self.rng.between(self.delays.log);
                self.queue.schedule(delay, Event::Written(write, stored));
            }
            Err(violation) => self.record_violation(Err(violation)),
        }
    }

    /// Delivers storage's response to the owner, which updates its memory and replies to the
    /// client.
    pub(in crate::sim) fn on_written(&mut self, write: Write, stored: Option<Stored>) {
        let node = self.node_mut(write.node);
        match node.state {
            // The client never gets a reply, and never knows whether the write was done.
            ProcessState::Ended => return,
            ProcessState::Paused => return node.mailbox.push(Event::Written(write, stored)),
            ProcessState::Running => {}
        }
        let Some(stored) = stored else {
            return self.reply(write.request, Reply::Refused);
        };
        let memory = node.memory.get_mut(&write.access.bundle);
        if let Some(memory) = memory.filter(|memory| memory.fence == write.access.fence) {
            let kept = memory.values.entry(write.request.key).or_default();
            // Responses may arrive out of order.
            if kept.version < stored.version {
                *kept = stored;
            }
        }
        self.reply(write.request, Reply::Written);
    }

    /// Sends a reply to a client. Some replies get lost: the client then does not know whether its
    /// request was done.
    fn reply(&mut self, request: ClientRequest, reply: Reply) {
        // After a clock jump, two brokers may briefly both be the owner. Fencing protects storage,
        // but not reads from memory.
        let in_doubt = request.operation == Operation::Read && self.clocks_are_unreliable();
        if in_doubt || self.rng.per_mille(20) {
            let (namespace, key) = (&request.namespace, request.key);
            return self.reads.abandon_read(namespace, key, request.number);
        }
        let delay = self.rng.between(self.delays.log);
        self.queue.schedule(delay, Event::Reply(request, reply));
    }

    /// Delivers a reply to a client, and checks it.
    pub(in crate::sim) fn on_reply(&mut self, request: ClientRequest, reply: Reply) {
        let ClientRequest {
            number,
            namespace,
            key,
            operation,
        } = request;
        let result = match reply {
            Reply::Value(value) => self.reads.read(&namespace, key, number, value),
            Reply::Written => self.reads.written(&namespace, key, number),
            Reply::Refused => {
                let place = (namespace, key);
                self.clients.cached_owners.remove(&place);
                let (namespace, key) = place;
                if operation == Operation::Write {
                    self.reads.refused(&namespace, key, number)
                } else {
                    self.reads.abandon_read(&namespace, key, number);
                    Ok(())
                }
            }
        };
        self.record_violation(result);
    }

    /// Changes the memory of a process as a hook does. A new owner loads the stored data, which
    /// fences off earlier owners. Returns whether the hook succeeds, which it does not for a former
    /// owner.
    pub(in crate::sim) fn load_or_drop_registers(&mut self, id: NodeId, hook: &Hook) -> bool {
        match hook {
            Hook::Acquire { bundle, fence } => {
                let access = Access {
                    broker: self.node(id).broker.clone(),
                    bundle: bundle.clone(),
                    fence: *fence,
                };
                match self.register_storage.load(&access, &self.history.fences) {
                    Ok(Some(values)) => {
                        let memory = Memory {
                            fence: *fence,
                            values,
                        };
                        self.node_mut(id).memory.insert(access.bundle, memory);
                        true
                    }
                    Ok(None) => false,
                    Err(violation) => {
                        self.record_violation(Err(violation));
                        false
                    }
                }
            }
            Hook::Release { bundle, .. } => {
                self.node_mut(id).memory.remove(bundle);
                true
            }
            Hook::Split { .. } => true,
        }
    }
}
