//! Restricts each namespace to the members that serve it, as a constraint that every strategy
//! obeys.

use crate::ids::{BrokerId, Namespace};
use crate::log::Members;
use crate::planner::restrict::restrict_namespace;
use crate::planner::{Constraints, Rules};
use crate::protocol::Protocol;
use std::collections::BTreeSet;

/// Returns this broker's constraints, extended so that each namespace is restricted to those of
/// `brokers` that serve it. A namespace that all of them serve is left unchanged.
pub(crate) fn constraints(protocol: &Protocol, brokers: &[BrokerId]) -> Constraints {
    let given = protocol.constraints();
    let mut constraints = given.clone();
    let Some(members) = protocol.members() else {
        return constraints;
    };
    // Rows are ordered by namespace, so this visits each namespace once.
    let mut previous = None;
    for (bundle, _) in protocol.table().rows() {
        let namespace = bundle.namespace();
        if previous == Some(namespace) {
            continue;
        }
        previous = Some(namespace);
        if let Some(usable) = usable_brokers(given, members, brokers, namespace) {
            restrict_namespace(&mut constraints, namespace, usable);
        }
    }
    constraints
}

/// Narrows the allowed brokers of a namespace to those that serve it. Returns `None` if all do.
fn usable_brokers(
    given: &Constraints,
    members: &Members,
    brokers: &[BrokerId],
    namespace: &Namespace,
) -> Option<BTreeSet<BrokerId>> {
    let serving = brokers
        .iter()
        .filter(|broker| members.serves(broker, namespace));
    if serving.clone().count() == brokers.len() {
        return None;
    }
    let rules = Rules::new(given, serving.clone());
    let usable = serving.filter(|broker| rules.bar(namespace, broker).is_none());
    Some(usable.cloned().collect())
}
