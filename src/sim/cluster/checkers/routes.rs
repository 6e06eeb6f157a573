//! Checks that a broker's routing table, which requests read without a lock, agrees with its
//! ownership table after each protocol step.

use crate::clock::Tick;
use crate::ids::BundleId;
use crate::protocol::{Answer, Server};
use crate::sim::cluster::broker::node::Node;

/// Asserts that a process routes the first and the last key of each bundle to the broker that
/// serves it according to the protocol. Checks the bundles in `only`, or all if that is `None`.
pub(in crate::sim) fn check_routes(node: &Node, now: Tick, only: Option<&[BundleId]>) {
    if node.closed.is_some() {
        return;
    }
    let protocol = &node.protocol;
    let holdings = node.protocol.holdings();
    let check = |bundle: &BundleId| {
        for key in [bundle.range().lower(), bundle.range().last()] {
            let found = protocol.table().at_key(bundle.namespace(), key);
            let expected = match found.and_then(|(found, _)| protocol.served_at(found, || now)) {
                Some(Answer::Served { broker, .. }) => Some(broker),
                _ => None,
            };
            let routed = holdings.server_of(bundle.namespace(), key, || now);
            let routed = routed.map(|server| match server {
                Server::Me(..) => node.broker.clone(),
                Server::Peer(broker) => broker,
            });
            assert_eq!(routed, expected, "{} routes {bundle}", node.broker);
        }
    };
    match only {
        Some(bundles) => bundles.iter().for_each(check),
        None => protocol
            .table()
            .rows()
            .for_each(|(bundle, _)| check(bundle)),
    }
}
