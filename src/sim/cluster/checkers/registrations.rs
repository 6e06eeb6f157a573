//! Checks that a process has at most one registration in flight. A second registration would end
//! the session that the first has begun, and so stop the broker's bundles again.

use super::Violation;
use crate::ids::BrokerId;
use crate::sim::cluster::broker::node_id::NodeId;
use std::collections::BTreeSet;

/// The processes whose registration is unanswered.
#[derive(Debug, Default)]
pub(in crate::sim) struct Registrations(BTreeSet<NodeId>);

impl Registrations {
    pub(in crate::sim) fn on_request(
        &mut self,
        node: NodeId,
        broker: &BrokerId,
    ) -> Result<(), Violation> {
        if self.0.insert(node) {
            Ok(())
        } else {
            Err(Violation::RegisteredTwice(broker.clone()))
        }
    }

    pub(in crate::sim) fn on_answer(&mut self, node: NodeId) {
        self.0.remove(&node);
    }
}
