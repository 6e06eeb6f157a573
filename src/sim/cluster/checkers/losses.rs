//! I13: planned stops with enough time and shared outages lose no acknowledged write, and a broker
//! that loses one without crashing reports it.
//!
//! A loss is what happens to the application's data, whatever the protocol believes: a process
//! drops increments that only its cache has.

use super::{GroundTruth, Violation};
use crate::ids::{BundleId, Fence};
use crate::protocol::CloseReport;
use crate::sim::cluster::broker::node::Node;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::data::counters::Counters;
use crate::sim::cluster::world::World;
use std::collections::{BTreeMap, BTreeSet};

/// The bundles that have lost writes in a live process.
#[derive(Debug, Default)]
pub(in crate::sim) struct Losses {
    /// Whether no broker fails and all stops have enough time, so that any loss is a violation.
    pub(in crate::sim) are_forbidden: bool,
    /// The bundles that have lost writes so far.
    pub(in crate::sim) bundles: BTreeSet<BundleId>,
    /// The loss in the hook whose end the protocol is about to process.
    unchecked: Option<BundleId>,
    /// The losses of each process during its drain or close.
    while_leaving: BTreeMap<NodeId, Vec<BundleId>>,
    /// The ownerships that were listed while their hook was overdue. A hook can outlast its listing.
    listed_overdue: BTreeSet<(BundleId, Fence)>,
}

impl Losses {
    /// A hook ends, and its process drops unflushed writes.
    pub(in crate::sim) fn on_loss(&mut self, world: &World, id: NodeId, bundle: &BundleId) {
        self.unchecked = Some(bundle.clone());
        let node = world.node(id);
        if node.is_closing || is_draining(node) {
            self.while_leaving
                .entry(id)
                .or_default()
                .push(bundle.clone());
        }
    }

    /// Checks that a process lists a loss as soon as the hook has ended.
    pub(super) fn check_step(&mut self, node: &Node) -> Result<(), Violation> {
        let Some(bundle) = self.unchecked.take() else {
            return Ok(());
        };
        self.check(node, &bundle, is_listed(node, &bundle), "its problems")
    }

    /// Checks the writes behind overdue hooks, which may never end. They are lost once the next owner
    /// has fenced storage, and must be listed once their process knows that the bundle has moved.
    pub(in crate::sim) fn check_overdue(
        &mut self,
        world: &World,
        counters: &Counters,
    ) -> Result<(), Violation> {
        for id in world.node_ids() {
            let node = world.node(id);
            for overdue in node.protocol.overdue_hooks(world.clock(id)) {
                let bundle = &overdue.bundle;
                let Some(open) = node.cache.open.get(bundle) else {
                    continue;
                };
                let ownership = (bundle.clone(), open.fence);
                if is_listed(node, bundle) {
                    self.listed_overdue.insert(ownership.clone());
                }
                let row = node.protocol.table().get(bundle);
                let has_moved = row.is_none_or(|row| row.fence != open.fence);
                if has_moved && counters.is_fenced_off(&node.cache, bundle) {
                    let is_reported = self.listed_overdue.contains(&ownership);
                    self.check(node, bundle, is_reported, "its problems")?;
                }
            }
        }
        Ok(())
    }

    /// Checks that the report of `close` has the earlier losses, and all that is still unflushed.
    pub(super) fn check_closed(
        &mut self,
        id: NodeId,
        node: &Node,
        report: &CloseReport,
    ) -> Result<(), Violation> {
        let earlier = self.while_leaving.remove(&id).unwrap_or_default();
        let unflushed = node
            .cache
            .open
            .keys()
            .filter(|bundle| node.cache.is_dirty(bundle));
        for bundle in earlier.iter().chain(unflushed) {
            let is_reported = report.left.contains(bundle);
            self.check(node, bundle, is_reported, "the report of `close`")?;
        }
        Ok(())
    }

    fn check(
        &mut self,
        node: &Node,
        bundle: &BundleId,
        is_reported: bool,
        report: &'static str,
    ) -> Result<(), Violation> {
        self.bundles.insert(bundle.clone());
        let broker = node.broker.clone();
        let bundle = bundle.clone();
        if self.are_forbidden {
            return Err(Violation::LostInPlannedStop { broker, bundle });
        }
        if !is_reported {
            return Err(Violation::UnreportedLoss {
                broker,
                bundle,
                report,
            });
        }
        Ok(())
    }
}

fn is_listed(node: &Node, bundle: &BundleId) -> bool {
    node.protocol.recent_losses().any(|listed| listed == bundle)
}

/// Whether a process has seen in a member list that it is drained. An unhealthy broker sets the same
/// mark itself, which is no drain.
fn is_draining(node: &Node) -> bool {
    let Some((own, members)) = node.protocol.session().zip(node.protocol.members()) else {
        return false;
    };
    let info = members.sessions().get(&own.session);
    info.is_some_and(|info| info.draining) && node.unhealthy_in != Some(own.session)
}
