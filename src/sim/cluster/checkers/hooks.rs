//! Checks the sequence of hook calls.
//!
//! By invariant I7, the hooks of one bundle run one at a time, and each `acquire` is followed by
//! exactly one `release` once the row no longer names that session and fencing token. A `prepare`
//! that does not fail is followed by exactly one `acquire` or `cancel`.
//!
//! By invariant I4, two live processes never acquire a bundle with the same fencing token, because
//! storage could not tell them apart.

use super::Violation;
use crate::ids::{BrokerId, BundleId, Fence};
use crate::protocol::{Hook, Preparation, Protocol};
use crate::sim::cluster::broker::node_id::NodeId;
use std::collections::BTreeMap;

/// Tracks the hook calls of all processes, to check that they come in a valid order.
#[derive(Debug, Default)]
pub(in crate::sim) struct Hooks {
    running: BTreeMap<(NodeId, BundleId), Hook>,
    /// The bundles that are acquired and not released, with their fences.
    acquired: BTreeMap<(NodeId, BundleId), Fence>,
    /// The live process that acquired a bundle with a fence, or tried to.
    fences: BTreeMap<(BundleId, Fence), NodeId>,
    /// The bundles that each process prepares or has prepared. The value is `true` while `prepare`
    /// is still running.
    prepared: BTreeMap<(NodeId, BundleId), bool>,
}

impl Hooks {
    /// Records a call of `acquire`, `split` or `release`, and checks that its order and its fencing
    /// token are valid.
    pub(in crate::sim) fn on_call(
        &mut self,
        node: NodeId,
        broker: &BrokerId,
        hook: &Hook,
    ) -> Result<(), Violation> {
        let key = (node, hook.bundle().clone());
        let acquired = self.acquired.get(&key).copied();
        let is_preparing = self.prepared.remove(&key) == Some(true);
        let wrong = if is_preparing || self.running.contains_key(&key) {
            Some("another hook of the bundle still runs")
        } else {
            match (hook, acquired) {
                (Hook::Acquire { .. }, Some(_)) => Some("it was not released"),
                (Hook::Acquire { bundle, fence }, None)
                    if *self.fences.entry((bundle.clone(), *fence)).or_insert(node) != node =>
                {
                    Some("another process acquired it with the same fence")
                }
                (Hook::Release { .. } | Hook::Split { .. }, None) => Some("it was not acquired"),
                (Hook::Release { fence, .. } | Hook::Split { fence, .. }, Some(with))
                    if *fence != with =>
                {
                    Some("it was acquired with another fence")
                }
                _ => None,
            }
        };
        if let Some(wrong) = wrong {
            return Err(Violation::WrongHook {
                broker: broker.clone(),
                hook: hook.clone(),
                wrong,
            });
        }
        self.running.insert(key, hook.clone());
        Ok(())
    }

    /// Records that a preparation begins or is cancelled. Fails if it begins for a bundle that is
    /// already prepared or acquired, or if there is none to cancel.
    pub(in crate::sim) fn on_preparation(
        &mut self,
        node: NodeId,
        broker: &BrokerId,
        preparation: &Preparation,
    ) -> Result<(), Violation> {
        let (bundle, wrong) = match preparation {
            Preparation::Begin { bundle, .. } => {
                let key = (node, bundle.clone());
                let is_open =
                    self.acquired.contains_key(&key) || self.prepared.insert(key, true).is_some();
                (bundle, is_open.then_some("began while it was open"))
            }
            Preparation::Cancel { bundle } => {
                let is_open = self.prepared.remove(&(node, bundle.clone())).is_some();
                (
                    bundle,
                    (!is_open).then_some("was cancelled, but there was none"),
                )
            }
        };
        wrong.map_or(Ok(()), |wrong| {
            Err(Violation::WrongPreparation {
                broker: broker.clone(),
                bundle: bundle.clone(),
                wrong,
            })
        })
    }

    /// Records the end of a bundle's running hook, which succeeded if `is_done` is true. The bundle
    /// counts as released even if `release` failed.
    pub(in crate::sim) fn on_end(&mut self, node: NodeId, bundle: &BundleId, is_done: bool) {
        let key = (node, bundle.clone());
        match self.running.remove(&key) {
            Some(Hook::Acquire { fence, .. }) if is_done => _ = self.acquired.insert(key, fence),
            Some(Hook::Release { .. }) => _ = self.acquired.remove(&key),
            Some(Hook::Acquire { .. } | Hook::Split { .. }) => {}
            None if is_done => _ = self.prepared.insert(key, false),
            None => _ = self.prepared.remove(&key),
        }
    }

    /// Forgets the hooks and bundles of a process that has exited.
    pub(in crate::sim) fn on_exit(&mut self, node: NodeId) {
        self.running.retain(|(other, _), _| *other != node);
        self.acquired.retain(|(other, _), _| *other != node);
        self.prepared.retain(|(other, _), _| *other != node);
        self.fences.retain(|_, other| *other != node);
    }

    /// Checks that a quiescent process has acquired exactly the bundles that its table says it
    /// serves, with the same fencing tokens, and has no preparation left.
    pub(in crate::sim) fn check_quiescent(
        &self,
        node: NodeId,
        protocol: &Protocol,
    ) -> Result<(), Violation> {
        if let Some((_, bundle)) = self.prepared.keys().find(|(other, _)| *other == node) {
            return Err(Violation::WrongPreparation {
                broker: protocol.broker().clone(),
                bundle: bundle.clone(),
                wrong: "was neither used nor cancelled",
            });
        }
        let session = protocol.session();
        let named = |bundle: &BundleId| {
            let row = protocol.table().get(bundle)?;
            row.is_served_by(session.as_ref()).then_some(row.fence)
        };
        let mine = self
            .acquired
            .iter()
            .filter(|((other, _), _)| *other == node);
        let acquired = mine.map(|((_, bundle), _)| bundle);
        let held = protocol.held().map(|(bundle, _)| bundle);
        for bundle in acquired.chain(held) {
            let acquired = self.acquired.get(&(node, bundle.clone())).copied();
            let row = named(bundle);
            if acquired != row {
                return Err(Violation::HookMissing {
                    broker: protocol.broker().clone(),
                    bundle: bundle.clone(),
                    acquired,
                    row,
                });
            }
        }
        Ok(())
    }
}
