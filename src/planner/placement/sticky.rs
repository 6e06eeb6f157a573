//! Placement like that of Apache Pulsar's avg strategy.

use super::{AtRandom, Placement};
use crate::ids::{BrokerId, BundleId};
use crate::planner::Plan;
use std::collections::BTreeMap;

/// Returns the planned destination if it is a candidate. Otherwise chooses any candidate, and
/// remembers it like a planned one.
///
/// Only a later plan replaces a destination. Use it to compare with Apache Pulsar; in production
/// use [`ByPlan`](super::ByPlan).
#[derive(Clone, Debug, Default)]
pub struct Sticky {
    planned: BTreeMap<BundleId, BrokerId>,
    random: AtRandom,
}

impl Sticky {
    /// Creates the placement without a plan. The seed decides for bundles without a planned
    /// destination.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            planned: BTreeMap::new(),
            random: AtRandom::new(seed),
        }
    }
}

impl Placement for Sticky {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        if let Some(planned) = self.planned.get(bundle)
            && candidates.contains(planned)
        {
            return Some(planned.clone());
        }
        let chosen = self.random.place(bundle, candidates)?;
        self.planned.insert(bundle.clone(), chosen.clone());
        Some(chosen)
    }

    /// Adopts the destinations of a plan.
    fn adopt(&mut self, plan: &Plan) {
        let bound = |planned: &crate::planner::Move| (planned.bundle.clone(), planned.to.clone());
        self.planned.extend(plan.moves.iter().map(bound));
    }
}
