//! Clients look up the owner of a key, read or write the key there, and check what they read.
//!
//! An owner answers reads from memory, as brokers do: it loads the stored data when it acquires a
//! bundle, and adds its own writes. So a former owner that still answers would return old values.
//! Writes go to [storage](crate::sim::cluster::data::register_storage), which refuses former owners.

use super::client_request::{Access, ClientRequest, Memory, Operation, Reply, Stored, Write};
use crate::ids::{BrokerId, BundleId, Fence};
use crate::protocol::{Answer, Hook, Request, Ticket};
use crate::sim::cluster::api::outcome::Outcome;
use crate::sim::cluster::broker::node::Life;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::data::register_storage::key;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::dice::Span;
use std::time::Duration;

impl SimulatedCluster {
    /// Makes a client's request, and schedules the next one.
    pub(in crate::sim) fn new_client_request(&mut self) {
        let Some(workload) = &self.workload else {
            return;
        };
        let every = workload.clients_every;
        let namespace = self.dice.pick(&workload.namespaces).cloned();
        let again = self.dice.between(every);
        self.queue.schedule(again, Event::NewRequest);
        let Some(namespace) = namespace else { return };
        self.clients.count += 1;
        let request = ClientRequest {
            number: self.clients.count,
            key: key(u32::try_from(self.dice.below(u64::from(u32::MAX))).unwrap_or(0)),
            namespace,
            operation: match self.dice.below(10) {
                0..4 => Operation::Read,
                4..7 => Operation::Write,
                _ => Operation::Increment,
            },
        };
        let place = (request.namespace.clone(), request.key);
        match self.clients.known.get(&place) {
            Some(&node) if self.dice.per_mille(700) => self.send_to(node, request),
            _ => self.look_up_for(request),
        }
    }

    fn look_up_for(&mut self, request: ClientRequest) {
        let brokers: Vec<BrokerId> = self.brokers.keys().cloned().collect();
        let Some(broker) = self.dice.pick(&brokers) else {
            return;
        };
        let look_up = Request::Locate {
            namespace: request.namespace.clone(),
            key: request.key,
        };
        let ticket = self.next_ticket();
        self.clients.looking.insert(ticket, request);
        self.submit(broker, ticket, look_up, None);
    }

    /// Sends a client's request to the broker that its lookup has found.
    pub(in crate::sim) fn on_look_up_ended(&mut self, ticket: Ticket, outcome: &Outcome) {
        let Some(request) = self.clients.looking.remove(&ticket) else {
            return;
        };
        if let Outcome::Answered(Answer::Served { broker, .. }) = outcome
            && let Some(&node) = self.brokers.get(broker)
        {
            let place = (request.namespace.clone(), request.key);
            self.clients.known.insert(place, node);
            self.send_to(node, request);
        }
    }

    fn send_to(&mut self, node: NodeId, request: ClientRequest) {
        let (namespace, key) = (&request.namespace, request.key);
        match request.operation {
            Operation::Read => self.reads.reads(namespace, key, request.number),
            Operation::Write => self.reads.writes(namespace, key, request.number),
            Operation::Increment => {}
        }
        let delay = self.dice.between(self.delays.log);
        self.queue.schedule(delay, Event::Serve(node, request));
    }

    /// Serves a client's request at a process.
    pub(in crate::sim) fn serve(&mut self, id: NodeId, request: ClientRequest) {
        let now = self.now();
        let node = self.node_mut(id);
        match node.life {
            Life::Paused => return node.mailbox.push(Event::Serve(id, request)),
            _ if request.operation == Operation::Increment => {
                return self.increment(id, (request.namespace, request.key));
            }
            Life::Ended => return self.reply(request, Reply::Refused),
            Life::Running => {}
        }
        let table = node.protocol.table();
        let bundle = table.at_key(&request.namespace, request.key);
        let served = bundle.and_then(|(bundle, _)| {
            let fence = node.is_mine(now, bundle)?;
            let memory = node.memory.get(bundle).filter(|of| of.fence == fence)?;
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

    /// How long a write takes to reach storage. Some take so long that their broker is no longer
    /// the owner when they arrive.
    pub(in crate::sim) fn draw_write_delay(&mut self) -> Duration {
        if self.dice.per_mille(50) {
            let max = self.config.session_ttl * 6;
            let min = self.config.session_ttl / 10;
            self.dice.between(Span { min, max })
        } else {
            self.dice.between(self.delays.log)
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
        let result = self.store.write(&write.access, key, number, fences);
        match result {
            Ok(stored) => {
                let delay = self.dice.between(self.delays.log);
                self.queue.schedule(delay, Event::Written(write, stored));
            }
            Err(violation) => self.note(Err(violation)),
        }
    }

    /// Takes storage's answer to the owner that wrote, which updates its memory and then tells the
    /// client.
    pub(in crate::sim) fn on_written(&mut self, write: Write, stored: Option<Stored>) {
        let node = self.node_mut(write.node);
        match node.life {
            // The client never gets a reply, and never knows whether the write was done.
            Life::Ended => return,
            Life::Paused => return node.mailbox.push(Event::Written(write, stored)),
            Life::Running => {}
        }
        let Some(stored) = stored else {
            return self.reply(write.request, Reply::Refused);
        };
        let memory = node.memory.get_mut(&write.access.bundle);
        if let Some(memory) = memory.filter(|of| of.fence == write.access.fence) {
            let kept = memory.values.entry(write.request.key).or_default();
            // Answers may overtake each other.
            if kept.version < stored.version {
                *kept = stored;
            }
        }
        self.reply(write.request, Reply::Written);
    }

    /// Sends a reply to a client. Some replies get lost: the client then does not know whether its
    /// request was done.
    fn reply(&mut self, request: ClientRequest, reply: Reply) {
        // A clock that jumped may have made two owners for a while. Their fences keep them apart in
        // storage, but not in their memories.
        let in_doubt = request.operation == Operation::Read && self.clocks_are_off();
        if in_doubt || self.dice.per_mille(20) {
            let (namespace, key) = (&request.namespace, request.key);
            return self.reads.gives_up(namespace, key, request.number);
        }
        let delay = self.dice.between(self.delays.log);
        self.queue.schedule(delay, Event::Reply(request, reply));
    }

    /// Takes a reply to a client, and checks it.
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
                self.clients.known.remove(&place);
                let (namespace, key) = place;
                if operation == Operation::Write {
                    self.reads.refused(&namespace, key, number)
                } else {
                    self.reads.gives_up(&namespace, key, number);
                    Ok(())
                }
            }
        };
        self.note(result);
    }

    /// Changes the memory of a process as a hook does. A new owner loads the stored data, which
    /// fences off earlier owners. Says whether the hook succeeds; that of a former owner does not.
    pub(in crate::sim) fn load_or_drop(&mut self, id: NodeId, hook: &Hook) -> bool {
        match hook {
            Hook::Acquire { bundle, fence } => {
                let access = Access {
                    broker: self.node(id).broker.clone(),
                    bundle: bundle.clone(),
                    fence: *fence,
                };
                match self.store.load(&access, &self.history.fences) {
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
                        self.note(Err(violation));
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
