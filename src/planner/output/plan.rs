//! The plan of a round: which bundles should move, and why the others stay.

use crate::ids::{BrokerId, BundleId};
use crate::planner::{Hits, KeepReason, Measure, ResourceKind, StopReason, Traffic, Trigger};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;
use std::fmt;

/// The result of one round: the moves, and the reason for every decision.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// The moves, in the order in which to carry them out. For each pair of brokers, the biggest
    /// bundle comes first. Bundles that were diverted to a third broker, because the colder one is
    /// not allowed to own them, come after all pairs.
    pub moves: Vec<Move>,
    /// Bundles that should leave their broker, in the order chosen; placement picks the
    /// destinations. Used by strategies that choose none.
    pub unloads: Vec<Unload>,
    /// Each broker's score, and why the broker does or does not shed bundles.
    pub brokers: BTreeMap<BrokerId, BrokerVerdict>,
    /// The verdict about each pair of brokers that the strategy compared, the largest difference
    /// first.
    pub pairs: Vec<PairVerdict>,
    /// The global planner's verdict about the whole cluster, if it searched.
    pub search: Option<SearchVerdict>,
}

/// A bundle that should move to a certain destination.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Move {
    /// The bundle to move.
    pub bundle: BundleId,
    /// The broker that owns the bundle now.
    pub from: BrokerId,
    /// The broker that should receive the bundle.
    pub to: BrokerId,
    /// The traffic of the bundle. Serialized as its sums, `message_rate` and `throughput`.
    #[serde(flatten, serialize_with = "serialize_sums")]
    pub load: Traffic,
    /// The expected score of the source after this move and those before it, in points.
    pub from_score_after: f64,
    /// The expected score of the destination after this move and those before it, in points.
    pub to_score_after: f64,
}

/// A bundle that should leave its broker; placement chooses the destination.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Unload {
    /// The bundle to unload.
    pub bundle: BundleId,
    /// The broker that owns the bundle now.
    pub from: BrokerId,
    /// The traffic of the bundle. Serialized as its sums, `message_rate` and `throughput`.
    #[serde(flatten, serialize_with = "serialize_sums")]
    pub load: Traffic,
}

/// How loaded a broker is: 100 points are a fully used resource.
#[derive(Clone, Debug, PartialEq)]
pub struct Score {
    /// The weighted percentage of the fullest resource; more than 100 is possible.
    pub points: f64,
    /// The resource that determines the score. `None` if all usage is zero, or if the score comes
    /// from a metric or a count of bundles.
    pub resource: Option<ResourceKind>,
    /// Resources without a valid report.
    pub unknown: Vec<ResourceKind>,
}

/// What a round decided about one broker: its score, and why it does or does not shed bundles.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BrokerVerdict {
    /// How loaded the broker is; `None` without any valid report.
    pub score: Option<Score>,
    /// The broker's score averaged over several rounds, in points, if the strategy decides by such
    /// an average.
    pub smoothed: Option<f64>,
    /// The number of bundles that the broker owns.
    pub bundles: usize,
    /// Why the broker sheds no bundles; `None` if it sheds at least one.
    pub stopped: Option<StopReason>,
    /// Why bundles should leave the broker. Strategies that look at one broker at a time set this
    /// field. With other strategies too, it is set if the broker sheds only to repair a violated
    /// constraint, or to probe an avoided broker.
    pub triggered: Option<Trigger>,
    /// How much traffic should leave the broker, for strategies that look at one broker at a time;
    /// `None` if the strategy did not get that far.
    pub amount: Option<Amount>,
    /// The bundles that stay on a broker that should shed, in the order considered. Empty if
    /// `explain_bundles` is off.
    pub kept: Vec<(BundleId, KeepReason)>,
}

/// What a round decided about a pair of brokers: how much and for how long their scores have
/// differed, and how much traffic should move between them.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PairVerdict {
    /// The broker with the higher score.
    pub hot: BrokerId,
    /// The broker with the lower score. Equals `hot` if a broker is paired with itself.
    pub cold: BrokerId,
    /// The difference between the two brokers' scores in points, never negative.
    pub difference: f64,
    /// For how many consecutive rounds the difference in score has reached the low threshold, and
    /// how many are needed. Rounds with other partners can count too.
    #[serde(rename = "low_hits")]
    pub low: Hits,
    /// For how many consecutive rounds the difference in score has reached the high threshold, and
    /// how many are needed. Rounds with other partners can count too.
    #[serde(rename = "high_hits")]
    pub high: Hits,
    /// How much traffic should move between the two brokers; `None` if the strategy did not get
    /// that far.
    pub amount: Option<Amount>,
}

/// The verdict of a search over the whole cluster.
///
/// The imbalance is the sum of the squares of all scores. It is forecast both by messages and by
/// bytes, and the higher result counts.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct SearchVerdict {
    /// The score of every broker if all were equally loaded, in points.
    pub level: f64,
    /// The imbalance (the sum of the squares of all scores) before any move.
    #[serde(rename = "imbalance_before")]
    pub potential_before: f64,
    /// The expected imbalance (the sum of the squares of all scores) after all moves.
    #[serde(rename = "imbalance_after")]
    pub potential_after: f64,
    /// The expected imbalance if the moves of the `avg` strategy were made instead.
    #[serde(rename = "imbalance_after_avg")]
    pub potential_after_avg: f64,
    /// The share of the cluster's traffic that moves, averaged over messages and bytes; 1.0 is all
    /// of it.
    pub moved_share: f64,
    /// The share of the cluster's traffic that the `avg` strategy would move; 1.0 is all of it.
    pub moved_share_avg: f64,
    /// The excess load before any move: the points by which each broker exceeds `level` plus the
    /// tolerance, squared and added up.
    #[serde(skip)]
    pub excess_before: f64,
    /// The excess load after all moves: the points by which each broker exceeds `level` plus the
    /// tolerance, squared and added up.
    #[serde(skip)]
    pub excess_after: f64,
    /// The number of brokers whose score exceeds `level` plus the tolerance, before any move.
    pub above_before: usize,
    /// The number of brokers whose score exceeds `level` plus the tolerance, after all moves.
    pub above_after: usize,
    /// How many steps the search took.
    pub steps: u64,
}

/// How much traffic should leave a broker, and how much does.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Amount {
    /// Whether `wanted` and `reached` count messages or bytes.
    pub measure: Measure,
    /// The traffic that should move, in messages or bytes per second.
    pub wanted: f64,
    /// The traffic of the bundles chosen to move, in messages or bytes per second.
    pub reached: f64,
}

impl Plan {
    /// Returns the moves and then the unloads, each as `(bundle, source, destination)`. An unload
    /// has no destination.
    #[doc(hidden)]
    pub fn departures(&self) -> impl Iterator<Item = (&BundleId, &BrokerId, Option<&BrokerId>)> {
        let moves = self
            .moves
            .iter()
            .map(|planned| (&planned.bundle, &planned.from, Some(&planned.to)));
        moves.chain(
            self.unloads
                .iter()
                .map(|unload| (&unload.bundle, &unload.from, None)),
        )
    }
}

impl PairVerdict {
    /// Whether the two brokers' scores have differed enough, for enough rounds, to move bundles.
    #[must_use]
    pub const fn is_due(&self) -> bool {
        self.low.suffice() || self.high.suffice()
    }
}

impl Score {
    /// Creates a score that names no resource.
    pub(crate) const fn from_points(points: f64) -> Self {
        Self {
            points,
            resource: None,
            unknown: Vec::new(),
        }
    }

    /// Returns the score as a ratio; 1.0 is a fully used resource.
    #[must_use]
    pub fn ratio(&self) -> f64 {
        self.points / 100.0
    }
}

impl fmt::Display for Score {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} points", self.points)?;
        if let Some(resource) = self.resource {
            write!(f, " ({resource})")?;
        }
        Ok(())
    }
}

impl fmt::Display for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            bundle, from, to, ..
        } = self;
        write!(
            f,
            "{bundle} from {from} to {to}: {:.1} msg/s, {:.1} B/s; then {:.1} and {:.1} points",
            self.load.messages(),
            self.load.bytes(),
            self.from_score_after,
            self.to_score_after
        )
    }
}

/// Serializes traffic as messages and bytes per second, in and out together.
fn serialize_sums<S: Serializer>(traffic: &Traffic, serializer: S) -> Result<S::Ok, S::Error> {
    let mut map = serializer.serialize_map(Some(2))?;
    map.serialize_entry("message_rate", &traffic.messages())?;
    map.serialize_entry("throughput", &traffic.bytes())?;
    map.end()
}
