//! Clients look up the owner of a key, read or write the key there, and check what they read.

use super::client_request::{ClientRequest, Operation, Reply, Submission};
use super::config::Workload;
use crate::ids::{BrokerId, Namespace};
use crate::protocol::{Answer, Request, Ticket};
use crate::sim::cluster::api::outcome::Outcome;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::checkers::{Checkers, Key};
use crate::sim::cluster::data::registers::key;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::world::World;
use std::collections::BTreeMap;

/// The clients' pending requests and cached owners.
#[derive(Debug, Default)]
pub(in crate::sim) struct Clients {
    count: u64,
    /// The requests that wait for a lookup.
    awaiting_lookup: BTreeMap<Ticket, ClientRequest>,
    /// Which process served a key at the last lookup. Clients reuse it, although the bundle may
    /// have moved.
    cached_owners: BTreeMap<(Namespace, u32), NodeId>,
}

impl Clients {
    /// Generates a random client request, and schedules the next one. Returns the lookup to submit
    /// first, or `None` if there is none, as when the request goes straight to a cached owner.
    pub(in crate::sim) fn new_client_request(
        &mut self,
        world: &mut World,
        checkers: &mut Checkers,
        workload: &Workload,
    ) -> Option<Submission> {
        let every = workload.clients_every;
        let namespace = world.rng.pick(&workload.namespaces).cloned();
        let interval = world.rng.between(every);
        world.queue.schedule(interval, Event::NewRequest);
        let namespace = namespace?;
        self.count += 1;
        let request = ClientRequest {
            number: self.count,
            key: key(u32::try_from(world.rng.below(u64::from(u32::MAX))).unwrap_or(0)),
            namespace,
            operation: match world.rng.below(10) {
                0..4 => Operation::Read,
                4..7 => Operation::Write,
                _ => Operation::Increment,
            },
        };
        let place = (request.namespace.clone(), request.key);
        match self.cached_owners.get(&place) {
            Some(&node) if world.rng.per_mille(700) => {
                send_to(world, checkers, node, request);
                None
            }
            _ => self.start_lookup(world, request),
        }
    }

    fn start_lookup(&mut self, world: &mut World, request: ClientRequest) -> Option<Submission> {
        let brokers: Vec<BrokerId> = world.brokers.keys().cloned().collect();
        let broker = world.rng.pick(&brokers)?.clone();
        let lookup = Request::Locate {
            namespace: request.namespace.clone(),
            key: request.key,
        };
        let ticket = world.next_ticket();
        self.awaiting_lookup.insert(ticket, request);
        Some(Submission {
            broker,
            ticket,
            request: lookup.into(),
        })
    }

    /// Sends a client's request to the broker that its lookup has found.
    pub(in crate::sim) fn on_lookup_ended(
        &mut self,
        world: &mut World,
        checkers: &mut Checkers,
        ticket: Ticket,
        outcome: &Outcome,
    ) {
        let Some(request) = self.awaiting_lookup.remove(&ticket) else {
            return;
        };
        if let Outcome::Answered(Answer::Served { broker, .. }) = outcome
            && let Some(&node) = world.brokers.get(broker)
        {
            let place = (request.namespace.clone(), request.key);
            self.cached_owners.insert(place, node);
            send_to(world, checkers, node, request);
        }
    }

    /// Passes a client's reply to the linearizability checker. After a refusal, also forgets the
    /// key's cached owner.
    pub(in crate::sim) fn on_reply(
        &mut self,
        checkers: &mut Checkers,
        request: ClientRequest,
        reply: Reply,
    ) {
        let ClientRequest {
            number,
            namespace,
            key,
            operation,
        } = request;
        let result = match reply {
            Reply::Value(value) => checkers.reads.read(&namespace, key, number, value),
            Reply::Written => checkers.reads.written(&namespace, key, number),
            Reply::Refused => {
                let place = (namespace, key);
                self.cached_owners.remove(&place);
                let (namespace, key) = place;
                if operation == Operation::Write {
                    checkers.reads.refused(&namespace, key, number)
                } else {
                    checkers.reads.abandon_read(&namespace, key, number);
                    Ok(())
                }
            }
        };
        checkers.record_violation(result);
    }

    /// Makes the next request for a key look up its owner.
    pub(in crate::sim) fn forget_owner(&mut self, key: &Key) {
        self.cached_owners.remove(key);
    }
}

fn send_to(world: &mut World, checkers: &mut Checkers, node: NodeId, request: ClientRequest) {
    let namespace = &request.namespace;
    let key = request.key;
    match request.operation {
        Operation::Read => checkers.reads.begin_read(namespace, key, request.number),
        Operation::Write => checkers.reads.begin_write(namespace, key, request.number),
        Operation::Increment => {}
    }
    let delay = world.rng.between(world.delays.log);
    world.queue.schedule(delay, Event::Serve(node, request));
}
