//! What a round of the leader sees, and what it decides.

use crate::clock::Tick;
use crate::ids::{BrokerId, Epoch};
use crate::planner::split::SplitPlan;
use crate::planner::{ClusterLoad, Plan};

/// The load that a round plans by.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LoadView {
    /// The reports that count, with each bundle at the broker that has it or is getting it.
    pub load: ClusterLoad,
    /// Brokers whose reports are too old to count.
    pub stale: Vec<BrokerId>,
    /// Brokers whose reports do not count because they are not members or are about to leave.
    pub leaving: Vec<BrokerId>,
}

/// A planned round.
#[derive(Clone, Debug, PartialEq)]
pub struct Round {
    /// When it began.
    pub began: Tick,
    /// The epoch of the leader.
    pub epoch: Epoch,
    /// Brokers whose reports were too old to count.
    pub stale: Vec<BrokerId>,
    /// Brokers whose reports did not count because they were not members or about to leave.
    pub leaving: Vec<BrokerId>,
    /// The plan, with the reason for every decision.
    pub plan: Plan,
    /// The splits to make, and the reasons why other bundles that are too big stay whole.
    pub splits: SplitPlan,
}
