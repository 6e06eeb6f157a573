//! Chooses destinations for a plan that leaves them open, before any bundle is unloaded.

use super::{Constrained, Placement};
use crate::ids::BrokerId;
use crate::planner::common::guard::{AfterMove, BrokerState};
use crate::planner::common::projection::Projection;
use crate::planner::{
    ClusterLoad, DenyReason, KeepReason, Move, Plan, StopReason, Unload, Weights,
};
use std::collections::BTreeMap;

impl Plan {
    /// Turns unloads without a destination into moves, by the load that the plan was made for. A
    /// bundle does not return to the broker that it leaves. A bundle that no broker may have stays,
    /// and the plan says so.
    pub fn place(&mut self, load: &ClusterLoad, placement: &mut Constrained) {
        let mut projections: BTreeMap<&BrokerId, Projection> = load
            .brokers
            .iter()
            .map(|(id, report)| {
                (
                    id,
                    BrokerState::new(id, report, Weights::default()).projection,
                )
            })
            .collect();
        for unload in std::mem::take(&mut self.unloads) {
            let others = load.brokers.keys().filter(|id| **id != unload.from);
            let candidates: Vec<_> = others.cloned().collect();
            match placement.place(&unload.bundle, &candidates) {
                Some(to) => {
                    let moving = moving(unload, to, load, &mut projections);
                    self.moves.push(moving);
                }
                None => {
                    let barred = placement.barred(&unload.bundle, &candidates);
                    let first = barred.into_values().next();
                    self.keep(unload, first.unwrap_or(DenyReason::Owner));
                }
            }
        }
    }

    /// Records in the plan that the bundle of `unload` stays on its broker, because it has no legal
    /// destination. `barred` is the reason to report, although different rules may bar different
    /// brokers.
    fn keep(&mut self, unload: Unload, barred: DenyReason) {
        let leaves = |from: &BrokerId| self.moves.iter().any(|moving| moving.from == *from);
        let others = !leaves(&unload.from);
        let Some(verdict) = self.brokers.get_mut(&unload.from) else {
            return;
        };
        if let Some(amount) = &mut verdict.amount {
            amount.reached -= amount.measure.of(&unload.load);
        }
        verdict.stopped = others.then_some(StopReason::NoBundleMayMove);
        let kept = KeepReason::NoLegalDestination { barred };
        verdict.kept.push((unload.bundle, kept));
    }
}

/// Converts `unload` into a move to the broker `to`, with the expected scores of both brokers, and
/// updates their `projections`.
fn moving<'a>(
    unload: Unload,
    to: BrokerId,
    load: &'a ClusterLoad,
    projections: &mut BTreeMap<&'a BrokerId, Projection>,
) -> Move {
    let source = projections.get(&unload.from);
    let destination = projections.get(&to);
    let mut scores = (0.0, 0.0);
    if let (Some(source), Some(destination)) = (source, destination) {
        let load_share = source.load_share_of(&unload.load);
        let after = AfterMove::new(source, destination, &load_share);
        scores = (
            after.source.scores().worst(),
            after.destination.scores().worst(),
        );
        for (id, projection) in [(&unload.from, after.source), (&to, after.destination)] {
            if let Some((id, _)) = load.brokers.get_key_value(id) {
                projections.insert(id, projection);
            }
        }
    }
    Move {
        bundle: unload.bundle,
        from: unload.from,
        to,
        load: unload.load,
        from_score_after: scores.0,
        to_score_after: scores.1,
    }
}
