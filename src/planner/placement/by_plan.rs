//! Placement by the plan, or by load for bundles without a planned destination.

use super::Placement;
use super::expected_loads::ExpectedLoads;
use crate::ids::{BrokerId, BundleId};
use crate::planner::{ClusterLoad, Plan};
use std::collections::BTreeMap;

/// For how many plans a destination is remembered while the source still has the bundle.
const PLANS_KEPT: u32 = 2;

/// For how many plans a destination is remembered while no broker has the bundle.
const PLANS_KEPT_IN_FLIGHT: u32 = 60;

/// Returns the planned destination, if it is a candidate and not
/// [overloaded](Self::OVERLOADED_POINTS). Otherwise returns the least loaded candidate, by its last
/// score and the bundles placed on it since; ties are broken by name.
///
/// It takes scores only from the plans that it [adopts](Placement::adopt). A broker's placement gets
/// no plans, so there it would deal bundles in turn, whatever the load. Brokers should keep the
/// [default placement](crate::planner::Shedder::default_placement).
///
/// - A planned destination holds until that broker reports the bundle or leaves, however often it
///   is asked for and however often the load data changes. If the source keeps the bundle, or no
///   report [shows](Placement::observe) its owner, the destination holds for two more plans.
/// - While a destination is planned, the source gets the bundle back only if there is no other
///   candidate.
/// - A bundle placed since the last plan counts as an average one. Candidates without a score come
///   last.
#[derive(Clone, Debug, Default)]
pub struct ByPlan {
    planned: BTreeMap<BundleId, PlannedDestination>,
    /// The expected score of each broker, in points.
    expected_loads: ExpectedLoads,
}

#[derive(Clone, Debug)]
struct PlannedDestination {
    from: BrokerId,
    to: BrokerId,
    /// Whether the source has released the bundle.
    has_left: bool,
    plans_left: u32,
}

impl ByPlan {
    /// The score, in points, above which a planned destination is skipped, because its load has
    /// changed since the plan was made. Apache Pulsar calls such a broker overloaded.
    pub const OVERLOADED_POINTS: f64 = 85.0;

    /// Creates the placement without a plan: it spreads bundles evenly by their number.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether a broker may still be used as a planned destination, because its last score is
    /// unknown or at most `OVERLOADED_POINTS`.
    fn is_usable(&self, broker: &BrokerId) -> bool {
        let points = self.expected_loads.reported(broker);
        points.is_none_or(|points| points <= Self::OVERLOADED_POINTS)
    }
}

impl Placement for ByPlan {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let source = match self.planned.get(bundle) {
            Some(planned) if candidates.contains(&planned.to) && self.is_usable(&planned.to) => {
                return Some(planned.to.clone());
            }
            Some(planned) => Some(&planned.from),
            None => None,
        };
        let others = candidates.iter().filter(|broker| Some(*broker) != source);
        let chosen = self
            .expected_loads
            .least(others)
            .or_else(|| candidates.first())?
            .clone();
        self.expected_loads.place(&chosen);
        Some(chosen)
    }

    /// Forgets the destinations of bundles that have arrived or that another broker got, and keeps
    /// those of bundles in flight.
    fn observe(&mut self, load: &ClusterLoad) {
        if self.planned.is_empty() {
            return;
        }
        let mut owners: BTreeMap<&BundleId, Vec<&BrokerId>> = BTreeMap::new();
        for (broker, report) in &load.brokers {
            let planned = report.bundles.keys();
            for bundle in planned.filter(|bundle| self.planned.contains_key(*bundle)) {
                owners.entry(bundle).or_default().push(broker);
            }
        }
        self.planned.retain(|bundle, planned| {
            let owners = owners.get(bundle).map_or(&[][..], Vec::as_slice);
            let is_with_source = owners.contains(&&planned.from);
            let has_left = owners.is_empty();
            if has_left != planned.has_left {
                planned.has_left = has_left;
                planned.plans_left = if has_left {
                    PLANS_KEPT_IN_FLIGHT
                } else {
                    PLANS_KEPT
                };
            }
            has_left || is_with_source && !owners.contains(&&planned.to)
        });
    }

    /// Adopts the scores and destinations of a plan, even if it moves nothing.
    fn adopt(&mut self, plan: &Plan) {
        self.planned.retain(|_, planned| {
            planned.plans_left = planned.plans_left.saturating_sub(1);
            planned.plans_left > 0 && plan.brokers.contains_key(&planned.to)
        });
        for planned in &plan.moves {
            let destination = PlannedDestination {
                from: planned.from.clone(),
                to: planned.to.clone(),
                has_left: false,
                plans_left: PLANS_KEPT,
            };
            self.planned.insert(planned.bundle.clone(), destination);
        }
        let brokers = plan.brokers.iter();
        self.expected_loads.renew(brokers.map(|(broker, verdict)| {
            let points = verdict.score.as_ref().map(|score| score.points);
            (broker.clone(), points, verdict.bundles)
        }));
    }
}
