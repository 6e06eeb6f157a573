//! Checks that a free bundle that a client has asked for is eventually assigned, even if the
//! request failed because the broker was not ready or its outcome was unknown, as under overload.

use super::Violation;
use crate::ids::{BundleId, Position};
use crate::protocol::{Action, Answer, Protocol, Refused, Request, Ticket};
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::world::World;
use crate::state::Record;
use std::collections::BTreeMap;

/// Tracks requests for free bundles, to check that a broker retries the assignment after answering
/// `Unknown` or `NotReady`.
#[derive(Debug, Default)]
pub(in crate::sim) struct Overload {
    asked: BTreeMap<Ticket, (BundleId, Position)>,
    /// The wanted bundles whose request was answered with `Unknown` or `NotReady`, keyed by process
    /// and bundle, each with its version at the time of the request.
    open: BTreeMap<(NodeId, BundleId), Position>,
}

impl Overload {
    /// Records a request if it is a lookup or placement that should give a free bundle an owner.
    /// The process must already have caught up with the log.
    pub(in crate::sim) fn on_request(
        &mut self,
        ticket: Ticket,
        request: &Request,
        protocol: &Protocol,
    ) {
        let table = protocol.table();
        let wanted = match request {
            Request::Locate { namespace, key } => table.at_key(namespace, *key),
            Request::Bundle {
                bundle,
                expected: None,
                action: Action::Assign { destination: None },
            } => table.get(bundle).map(|row| (bundle, row)),
            _ => None,
        };
        if let Some((bundle, row)) = wanted.filter(|(_, row)| row.record == Record::Free) {
            self.asked.insert(ticket, (bundle.clone(), row.version));
        }
    }

    pub(in crate::sim) fn on_answer(&mut self, node: NodeId, ticket: Ticket, answer: &Answer) {
        if let Some((bundle, version)) = self.asked.remove(&ticket)
            && matches!(
                answer,
                Answer::Unknown { .. } | Answer::Refused(Refused::NotReady)
            )
        {
            self.open.insert((node, bundle), version);
        }
    }

    /// Checks that no bundle is still free and unchanged after this process answered a request for
    /// it with `Unknown` or `NotReady`. Skips a process that has constraints or may not receive
    /// bundles, and a bundle whose namespace no running process serves.
    pub(in crate::sim) fn check_quiescent(
        &self,
        world: &World,
        node: NodeId,
        protocol: &Protocol,
    ) -> Result<(), Violation> {
        if !protocol.is_destination(protocol.broker())
            || *protocol.constraints() != Default::default()
        {
            return Ok(());
        }
        let mut own = self.open.iter().filter(|((other, _), _)| *other == node);
        let left = own.find_map(|((_, bundle), version)| {
            world.servers_of(bundle.namespace()).next()?;
            (protocol.table().get(bundle)?.version == *version).then(|| bundle.clone())
        });
        let broker = protocol.broker().clone();
        left.map_or(Ok(()), |bundle| Err(Violation::LeftFree { broker, bundle }))
    }
}
