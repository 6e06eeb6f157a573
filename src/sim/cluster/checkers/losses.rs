//! Checks invariant I13: planned stops with enough time, and outages that all brokers share, lose
//! no acknowledged write. A broker that loses a write without crashing must report it.
//!
//! A loss is detected in the application's data, independently of the protocol: a process drops
//! increments that only its cache has.

use super::{GroundTruth, Violation};
use crate::ids::{BundleId, Fence};
use crate::protocol::CloseReport;
use crate::sim::cluster::broker::node::Node;
use crate::sim::cluster::broker::node_id::NodeId;
use crate::sim::cluster::data::counters::Counters;
use crate::sim::cluster::world::World;
use std::collections::{BTreeMap, BTreeSet};

/// Tracks the cached writes that processes lose without crashing, to check that each loss is
/// allowed and reported.
#[derive(Debug, Default)]
pub(in crate::sim) struct Losses {
    /// Whether even a reported loss is a violation. This is set when no broker fails and all stops
    /// have enough time.
    pub(in crate::sim) are_forbidden: bool,
    /// The bundles that have lost writes so far.
    pub(in crate::sim) bundles: BTreeSet<BundleId>,
    /// The bundle whose hook has just ended with lost writes. The broker must report the loss in
    /// its next protocol step.
    unchecked: Option<BundleId>,
    /// The bundles whose writes each process lost while it was draining or closing.
    while_leaving: BTreeMap<NodeId, Vec<BundleId>>,
    /// The bundles, with their fencing tokens, that a broker listed as recent losses while their
    /// hook was past its timeout. They are remembered because the hook may still run after that
    /// list has dropped them.
    listed_overdue: BTreeSet<(BundleId, Fence)>,
}

impl Losses {
    /// Records that a process drops unflushed writes of `bundle` at the end of a hook.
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

    /// Checks, after a protocol step, that any loss of writes in the hook that just ended is
    /// allowed and is among the broker's reported losses.
    pub(super) fn check_step(&mut self, node: &Node) -> Result<(), Violation> {
        let Some(bundle) = self.unchecked.take() else {
            return Ok(());
        };
        self.check(node, &bundle, is_listed(node, &bundle), "its problems")
    }

    /// Checks the unflushed writes of bundles whose hook has exceeded its timeout, and may never
    /// end. The writes are lost once the next owner has fenced storage, and their process must
    /// report that once it knows that the bundle has moved.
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

    /// Checks that the report of `close` lists every bundle that lost writes while the process was
    /// leaving, or that still has unflushed writes.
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

/// Returns whether a process's own member list shows it as draining. Returns `false` if its health
/// check has failed in this session, because an unhealthy broker sets that flag itself.
fn is_draining(node: &Node) -> bool {
    let Some((own, members)) = node.protocol.session().zip(node.protocol.members()) else {
        return false;
    };
    let info = members.sessions().get(&own.session);
    info.is_some_and(|info| info.draining) && node.unhealthy_in != Some(own.session)
}
