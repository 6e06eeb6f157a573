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
    /// Chooses the planned destination. Without one, safe mode chooses the least loaded broker
    /// ([`ByPlan`](super::ByPlan)), and reference mode a random one ([`Sticky`](super::Sticky)).
    #[default]
    #[serde(alias = "AvgShedder")]
    Avg,
    /// Spreads bundles evenly by a hash, with [`AtRandom`](super::AtRandom) in both modes.
    Random,
    /// Chooses the broker with the lowest long-term message rate. Safe mode uses
    /// [`LeastLoaded`](super::LeastLoaded), and reference mode
    /// [`LeastLongTermMessageRate`](super::LeastLongTermMessageRate).
    #[serde(alias = "LeastLongTermMessageRate")]
    LeastLongTermMessageRate,
    /// Compares brokers by their most used resource. Safe mode uses
    /// [`LeastLoaded`](super::LeastLoaded), and reference mode
    /// [`LeastResourceUsage`](super::LeastResourceUsage).
    #[serde(alias = "LeastResourceUsageWithWeight")]
    LeastResourceUsage,
    /// Compares brokers by the smoothed usage that they report. Safe mode uses
    /// [`LeastLoaded`](super::LeastLoaded), and reference mode
    /// [`LeastReportedUsage`](super::LeastReportedUsage).
    LeastResourceUsageReported,
    /// Chooses each broker in turn. Safe mode uses [`InTurn`](super::InTurn), and reference mode
    /// [`RoundRobin`](super::RoundRobin).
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
