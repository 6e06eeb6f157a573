//! Why a broker should shed bundles.

use super::Measure;
use crate::ids::{BrokerId, Namespace};
use crate::planner::transfer::Uneven;

/// Why a broker should shed bundles, for strategies that do not compare pairs.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Trigger {
    /// Its load is far above the average.
    #[error(
        "{smoothed:.1} points with history ({current:.1} without) are at least {threshold} above \
         the average of {average:.1}{}",
        if self.is_history() { "; only because of its history" } else { "" }
    )]
    AboveAverage {
        /// Its load with history, in points.
        smoothed: f64,
        /// Its load without history, in points.
        current: f64,
        /// The average of all brokers with history, in points.
        average: f64,
        /// How many points above the average are too much.
        threshold: f64,
    },
    /// Another broker is far below the average, and this one is the most loaded.
    #[error(
        "{smoothed:.1} points with history are the highest load, and a broker is far below the \
         average of {average:.1}"
    )]
    MostLoaded {
        /// Its load with history, in points.
        smoothed: f64,
        /// The average of all brokers with history, in points.
        average: f64,
    },
    /// Its load reaches the limit.
    #[error("{points:.1} points reach the limit of {limit}")]
    AboveLimit {
        /// Its load, in points.
        points: f64,
        /// The load that is too much, in points.
        limit: f64,
    },
    /// It has the most traffic, and far more than another broker.
    #[error(
        "has the most {measure}: {most:.1} {unit}, and the idlest {least:.1} {unit}",
        unit = .measure.unit()
    )]
    Busiest {
        /// The measure of traffic.
        measure: Measure,
        /// Its traffic, per second.
        most: f64,
        /// The traffic of the idlest broker, per second; 1 if that is nothing.
        least: f64,
    },
    /// It is the most loaded of the brokers that have not shed yet.
    #[error("{0}")]
    Uneven(Uneven),
    /// It sheds in a swap for a bundle that did not fit otherwise.
    #[error("sheds in a swap with {to}")]
    InReturn {
        /// The broker that shed that bundle.
        to: BrokerId,
    },
    /// Its lasting load is higher than that of another broker.
    #[error("{points:.1} points ({metric}), where an even cluster has {level:.1}")]
    Hotter {
        /// Its fullest resource or metric.
        metric: String,
        /// Its lasting score, in points.
        points: f64,
        /// The level of an even cluster, in points.
        level: f64,
    },
    /// It has bundles that belong elsewhere.
    #[error("has bundles of {namespace}, which its rule `{rule}` places elsewhere")]
    Misplaced {
        /// Their namespace.
        namespace: Namespace,
        /// The placement rule `require`, `spread` or `prefer`, or the constraint `allowed` or
        /// `topics_max`.
        rule: &'static str,
    },
    /// It has more than its share of the bundles that keep bursting together.
    #[error("reaches {points:.1} points when its bundles burst together")]
    BurstsTogether {
        /// Its score in such a burst.
        points: f64,
    },
    /// It must be able to take over bundles that few brokers may have.
    #[error("must stay below {ceiling:.1} points to take over after a failure")]
    KeepsRoom {
        /// The highest score that leaves enough headroom.
        ceiling: f64,
    },
    /// It has more bundles than its share.
    #[error("has {bundles} bundles, where an even share is {share:.1}")]
    MoreBundles {
        /// The number of its bundles.
        bundles: usize,
        /// The average number of bundles.
        share: f64,
    },
    /// One of its bundles tests whether an avoided broker works again.
    #[error("sends one bundle to probe {to}, which is avoided")]
    Probe {
        /// The avoided broker.
        to: BrokerId,
    },
}

impl Trigger {
    /// Whether only the history of the broker is too high, not its current load.
    #[must_use]
    pub fn is_history(&self) -> bool {
        matches!(self, Self::AboveAverage { current, average, threshold, .. }
            if *current < average + threshold)
    }

    /// Returns the short name of the rule, which never changes between releases, such as
    /// `above_average`.
    #[must_use]
    pub const fn rule(&self) -> &'static str {
        match self {
            Self::AboveAverage { .. } => "above_average",
            Self::MostLoaded { .. } => "most_loaded",
            Self::AboveLimit { .. } => "above_limit",
            Self::Busiest { .. } => "busiest",
            Self::Uneven(Uneven::Deviation) => "deviation",
            Self::Uneven(Uneven::Underloaded) => "underloaded",
            Self::Uneven(Uneven::Overloaded) => "overloaded",
            Self::InReturn { .. } => "in_return",
            Self::Hotter { .. } => "hotter",
            Self::Misplaced { .. } => "misplaced",
            Self::KeepsRoom { .. } => "keeps_room",
            Self::BurstsTogether { .. } => "bursts_together",
            Self::MoreBundles { .. } => "more_bundles",
            Self::Probe { .. } => "probe",
        }
    }
}
