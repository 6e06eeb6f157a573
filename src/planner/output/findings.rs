//! A strategy's findings about the cluster, in addition to its plan.

use crate::ids::{BrokerId, Namespace};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

/// What a strategy's last round found besides its plan: scores by metric, headroom for failures,
/// and violated placement rules.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Findings {
    /// The reported score of each broker, in points, by the name of the resource or metric.
    pub scores: BTreeMap<BrokerId, BTreeMap<String, f64>>,
    /// The worst case after the planned moves, for each kind of failure that the cluster should
    /// survive, such as the loss of a broker or a zone.
    pub headroom: Vec<Headroom>,
    /// The namespaces that break one of their placement rules even after the plan.
    pub misplaced: Vec<Namespace>,
    /// The misplaced namespaces whose `spread` rule was relaxed, because it would overload a
    /// broker.
    pub yielded: Vec<Namespace>,
}

/// How full the other brokers would be after a failure.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Headroom {
    /// What fails: `broker`, or a label such as `zone`.
    pub domain: String,
    /// The broker, or the value of the label, whose loss is the worst.
    pub lost: String,
    /// The resource or metric that would be most used after the failure.
    pub metric: String,
    /// The score in points of the brokers that take over, if they share evenly; `None` if none is
    /// left.
    pub points: Option<f64>,
    /// The highest acceptable score of the remaining brokers, in points.
    pub limit: f64,
}

impl Headroom {
    /// Whether the remaining brokers can take over the lost load without exceeding the limit.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.points.is_some_and(|points| points <= self.limit)
    }
}

impl fmt::Display for Headroom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let room = if self.has_room() { "room" } else { "no room" };
        write!(f, "{room} for the loss of {} {}: ", self.domain, self.lost)?;
        let Self { metric, limit, .. } = self;
        match self.points {
            Some(points) => write!(
                f,
                "others would reach {points:.1} of {limit} points ({metric})"
            ),
            None => f.write_str("no other broker may take over"),
        }
    }
}
