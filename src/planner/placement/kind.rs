//! The names of the placements.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A way to choose a broker for a bundle. Each kind has a safe mode and one that decides like
/// Apache Pulsar.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum PlacementKind {
    /// The planned destination; otherwise the least loaded broker ([`ByPlan`](super::ByPlan)) or
    /// any ([`Sticky`](super::Sticky)).
    #[default]
    #[serde(alias = "AvgShedder")]
    Avg,
    /// Evenly by a hash: [`AtRandom`](super::AtRandom) in both modes.
    Random,
    /// The fewest messages in the long term: [`LeastLoaded`](super::LeastLoaded) or
    /// [`LeastLongTermMessageRate`](super::LeastLongTermMessageRate).
    #[serde(alias = "LeastLongTermMessageRate")]
    LeastLongTermMessageRate,
    /// By the fullest resource: [`LeastLoaded`](super::LeastLoaded) or
    /// [`LeastResourceUsage`](super::LeastResourceUsage).
    #[serde(alias = "LeastResourceUsageWithWeight")]
    LeastResourceUsage,
    /// By the load that brokers smooth themselves: [`LeastLoaded`](super::LeastLoaded) or
    /// [`LeastReportedUsage`](super::LeastReportedUsage).
    LeastResourceUsageReported,
    /// One after the other: [`InTurn`](super::InTurn) or [`RoundRobin`](super::RoundRobin).
    #[serde(alias = "RoundRobinBrokerSelector")]
    RoundRobin,
}

impl PlacementKind {
    /// All kinds, the default one first.
    pub const ALL: [Self; 6] = [
        Self::Avg,
        Self::Random,
        Self::LeastLongTermMessageRate,
        Self::LeastResourceUsage,
        Self::LeastResourceUsageReported,
        Self::RoundRobin,
    ];

    /// Returns the name, which never changes between releases.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Avg => "avg",
            Self::Random => "random",
            Self::LeastLongTermMessageRate => "least-long-term-message-rate",
            Self::LeastResourceUsage => "least-resource-usage",
            Self::LeastResourceUsageReported => "least-resource-usage-reported",
            Self::RoundRobin => "round-robin",
        }
    }
}

impl fmt::Display for PlacementKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
