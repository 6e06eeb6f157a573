//! Why a broker should shed bundles.

use super::Measure;
use crate::ids::{BrokerId, Namespace};
use crate::planner::transfer::Uneven;

/// Why a broker should shed bundles, other than a difference from the broker that it is paired
/// with.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Trigger {
    /// The broker's smoothed score is far above the cluster's average.
    #[error(
        "{smoothed:.1} points with history ({current:.1} without) are at least {threshold} above \
         the average of {average:.1}{}",
        if self.is_history() { "; only because of its history" } else { "" }
    )]
    AboveAverage {
        /// The broker's score, smoothed over earlier rounds, in points.
        smoothed: f64,
        /// The broker's score in this round, in points.
        current: f64,
        /// The average of all brokers' smoothed scores, in points.
        average: f64,
        /// How many points above the average a broker must be to shed.
        threshold: f64,
    },
    /// This broker is the most loaded, and another broker is far below the average.
    #[error(
        "{smoothed:.1} points with history are the highest load, and a broker is far below the \
         average of {average:.1}"
    )]
    MostLoaded {
        /// The broker's score, smoothed over earlier rounds, in points.
        smoothed: f64,
        /// The average of all brokers' smoothed scores, in points.
        average: f64,
    },
    /// The broker's score has reached the overload limit.
    #[error("{points:.1} points reach the limit of {limit}")]
    AboveLimit {
        /// The broker's score, in points.
        points: f64,
        /// The score at which a broker counts as overloaded, in points.
        limit: f64,
    },
    /// The broker has the most traffic, and far more than another broker.
    #[error(
        "has the most {measure}: {most:.1} {unit}, and the idlest {least:.1} {unit}",
        unit = .measure.unit()
    )]
    Busiest {
        /// Whether `most` and `least` count messages or bytes.
        measure: Measure,
        /// The broker's traffic, in messages or bytes per second.
        most: f64,
        /// The traffic of the idlest broker, in messages or bytes per second. Reference mode gives
        /// 1 in place of 0.
        least: f64,
    },
    /// The cluster is uneven, and this broker is the most loaded of the brokers that have not shed
    /// yet.
    #[error("{0}")]
    Uneven(Uneven),
    /// The broker sheds bundles to make room for a larger one that it receives.
    #[error("sheds in a swap with {to}")]
    InReturn {
        /// The broker that the larger bundle comes from.
        to: BrokerId,
    },
    /// The broker's sustained load is higher than that of another broker.
    #[error("{points:.1} points ({metric}), where an even cluster has {level:.1}")]
    Hotter {
        /// The name of the broker's most used resource or metric.
        metric: String,
        /// The broker's score by its sustained load, in points.
        points: f64,
        /// The score of every broker if all were equally loaded, in points.
        level: f64,
    },
    /// The broker has bundles that a placement rule or a constraint puts elsewhere.
    #[error("has bundles of {namespace}, which its rule `{rule}` places elsewhere")]
    Misplaced {
        /// The namespace of the misplaced bundles.
        namespace: Namespace,
        /// The name of the violated rule: the placement rule `require`, `spread` or `prefer`, or
        /// the constraint `allowed` or `topics_max`.
        rule: &'static str,
    },
    /// The broker has more than its share of a group of bundles whose load repeatedly spikes at the
    /// same time.
    #[error("reaches {points:.1} points when its bundles burst together")]
    BurstsTogether {
        /// The broker's expected score while the bundles spike together, in points.
        points: f64,
    },
    /// The broker must keep spare capacity, so that after a failure it can take over bundles that
    /// few other brokers are allowed to own.
    #[error("must stay below {ceiling:.1} points to take over after a failure")]
    KeepsRoom {
        /// The highest score that leaves enough headroom, in points.
        ceiling: f64,
    },
    /// The broker has more bundles than its share.
    #[error("has {bundles} bundles, where an even share is {share:.1}")]
    MoreBundles {
        /// The number of bundles that the broker owns.
        bundles: usize,
        /// The average number of bundles per broker.
        share: f64,
    },
    /// The broker sends one bundle to a broker whose hooks have failed, to test whether they work
    /// again.
    #[error("sends one bundle to probe {to}, which is avoided")]
    Probe {
        /// The avoided broker that receives the test bundle.
        to: BrokerId,
    },
}

impl Trigger {
    /// Whether this is [`AboveAverage`](Self::AboveAverage) only because of earlier rounds, while
    /// the broker's current score is below the threshold.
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
