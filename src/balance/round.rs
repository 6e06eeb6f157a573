//! What a round of the leader sees, and what it decides.

use crate::clock::Tick;
use crate::ids::{BrokerId, Epoch};
use crate::planner::split::SplitPlan;
use crate::planner::{ClusterLoad, Plan};

/// The load reports from which a balancing round is planned, and the brokers that it leaves out.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LoadView {
    /// The reports that count, with each bundle at the broker that has it or is getting it.
    pub load: ClusterLoad,
    /// Brokers that are left out because their reports are too old, or omit most of their bundles,
    /// which have just arrived.
    pub stale: Vec<BrokerId>,
    /// Brokers whose reports do not count because they are not members or are about to leave.
    pub leaving: Vec<BrokerId>,
}

/// The result of one balancing round of the leader.
#[derive(Clone, Debug, PartialEq)]
pub struct Round {
    /// When the round began, by the leader's clock.
    pub began: Tick,
    /// The epoch of the leader.
    pub epoch: Epoch,
    /// Brokers that were left out because their reports were too old, or omitted most of their
    /// bundles, which had just arrived.
    pub stale: Vec<BrokerId>,
    /// Brokers whose reports did not count because they were not members or about to leave.
    pub leaving: Vec<BrokerId>,
    /// The plan, with the reason for every decision.
    pub plan: Plan,
    /// The splits to make, and the reasons why other bundles that are too big stay whole.
    pub splits: SplitPlan,
}
