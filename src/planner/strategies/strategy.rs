//! The names of the strategies.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A strategy that chooses which bundles move.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Strategy {
    /// Pairs the most loaded broker with the least loaded one:
    /// [`AvgShedder`](crate::planner::avg::AvgShedder).
    #[default]
    Avg,
    /// Sheds from brokers far above the average:
    /// [`ThresholdShedder`](crate::planner::threshold::ThresholdShedder).
    Threshold,
    /// Sheds from brokers above a fixed limit:
    /// [`OverloadShedder`](crate::planner::overload::OverloadShedder).
    Overload,
    /// Sheds from the broker with the most traffic:
    /// [`UniformShedder`](crate::planner::uniform::UniformShedder).
    Uniform,
    /// Moves from the most loaded brokers to the least loaded ones:
    /// [`TransferShedder`](crate::planner::transfer::TransferShedder).
    Transfer,
    /// Searches the whole cluster for the lightest moves:
    /// [`GlobalPlanner`](crate::planner::global::GlobalPlanner).
    Global,
    /// Balances lasting load in any metric, by moves that repay their cost:
    /// [`PaybackPlanner`](crate::planner::payback::PaybackPlanner).
    Payback,
    /// The greedy balancer of Uber's shard manager:
    /// [`GreedyShedder`](crate::planner::greedy::GreedyShedder).
    Greedy,
    /// Gives all brokers the same number of bundles, whatever their load. This names
    /// [`ByCount`](crate::balance::ByCount) in plans and scenarios.
    Count,
}

impl Strategy {
    /// The strategies that are based on resource usage and traffic, the default one first.
    /// [`all`](Self::all) also returns `Payback` and `Greedy`.
    pub const ALL: [Self; 6] = [
        Self::Avg,
        Self::Threshold,
        Self::Overload,
        Self::Uniform,
        Self::Transfer,
        Self::Global,
    ];

    /// Returns all strategies that balance by load, the default one first.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().chain([Self::Payback, Self::Greedy])
    }

    /// Returns the name, which never changes between releases.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Avg => "avg",
            Self::Threshold => "threshold",
            Self::Overload => "overload",
            Self::Uniform => "uniform",
            Self::Transfer => "transfer",
            Self::Global => "global",
            Self::Payback => "payback",
            Self::Greedy => "greedy",
            Self::Count => "count",
        }
    }
}

impl fmt::Display for Strategy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
