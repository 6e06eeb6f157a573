//! Expresses "only these brokers" as a constraint.

use super::Constraints;
use crate::ids::{BrokerId, Namespace};
use std::collections::BTreeSet;

/// Changes `constraints` so that `namespace` may use exactly `brokers`, in place of the brokers
/// that it was allowed to use before.
pub fn restrict_namespace(
    constraints: &mut Constraints,
    namespace: &Namespace,
    brokers: BTreeSet<BrokerId>,
) {
    let allowed = constraints.allowed.entry(namespace.clone()).or_default();
    // A primary takes no bundles of unlisted namespaces, so no other broker may become one.
    let is_primary = |broker: &&BrokerId| {
        let host = broker.as_str().rsplit_once(':').map(|(host, _)| host);
        let mut names = allowed.primary.iter();
        names.any(|name| name == *broker || Some(name.as_str()) == host)
    };
    allowed.primary = brokers.iter().filter(is_primary).cloned().collect();
    allowed.secondary = brokers;
    // There are never this many primaries, so the secondaries are always allowed.
    allowed.primaries_min = usize::MAX;
}
