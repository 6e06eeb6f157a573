//! An overload leaves no bundle free that a client has asked for.

use super::Violation;
use crate::ids::{BundleId, Position};
use crate::protocol::{Action, Answer, Protocol, Refused, Request, Ticket};
use crate::sim::cluster::broker::node_id::NodeId;
use crate::state::Record;
use std::collections::BTreeMap;

/// The free bundles that clients want served, each with its version.
#[derive(Debug, Default)]
pub(in crate::sim) struct Overload {
    asked: BTreeMap<Ticket, (BundleId, Position)>,
    /// The wanted bundles whose request was answered with `Unknown` or `NotReady`, keyed by process
    /// and bundle, each with its version at the time of the request.
    open: BTreeMap<(NodeId, BundleId), Position>,
}

impl Overload {
    /// A process that has read the log gets a request.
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

    /// Checks a quiescent process that may get any bundle itself.
    pub(in crate::sim) fn check_quiescent(
        &self,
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
            (protocol.table().get(bundle)?.version == *version).then(|| bundle.clone())
        });
        let broker = protocol.broker().clone();
        left.map_or(Ok(()), |bundle| Err(Violation::LeftFree { broker, bundle }))
    }
}
