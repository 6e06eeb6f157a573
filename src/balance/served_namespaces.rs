//! Adds what members serve to the constraints of a round, so that every strategy obeys it.

use crate::ids::{BrokerId, Namespace};
use crate::log::Members;
use crate::planner::{Allowed, Constraints, Rules};
use crate::protocol::Protocol;
use std::collections::BTreeSet;

/// The broker's constraints, with an entry for each namespace that some of `brokers` do not serve.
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
        if let Some(allowed) = restrict(given, members, brokers, namespace) {
            constraints.allowed.insert(namespace.clone(), allowed);
        }
    }
    constraints
}

/// Narrows the allowed brokers of a namespace to those that serve it. Returns `None` if all do.
fn restrict(
    given: &Constraints,
    members: &Members,
    brokers: &[BrokerId],
    namespace: &Namespace,
) -> Option<Allowed> {
    let serving = brokers
        .iter()
        .filter(|broker| members.serves(broker, namespace));
    if serving.clone().count() == brokers.len() {
        return None;
    }
    let rules = Rules::new(given, serving.clone());
    let usable = serving.filter(|broker| rules.bar(namespace, broker).is_none());
    let usable: BTreeSet<_> = usable.cloned().collect();
    // A primary takes no bundles of unlisted namespaces, so no other broker may become one.
    let is_primary = |broker: &&BrokerId| {
        let host = broker.as_str().rsplit_once(':').map(|(host, _)| host);
        let mut names = given
            .allowed
            .get(namespace)
            .into_iter()
            .flat_map(|given| &given.primary);
        names.any(|name| name == *broker || Some(name.as_str()) == host)
    };
    Some(Allowed {
        primary: usable.iter().filter(is_primary).cloned().collect(),
        secondary: usable,
        // `usable` already reflects the given minimum, so the secondaries must always be allowed.
        primaries_min: usize::MAX,
    })
}
