//! The settings of the overload strategy.

use crate::planner::error::check_numbers;
use crate::planner::{Mode, Weights};
use serde::{Deserialize, Serialize};

/// The settings of the overload strategy. The defaults are those of Apache Pulsar 5.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Selects `safe`, which adds rules against harmful moves, or `reference`, which decides
    /// exactly like Apache Pulsar. Default: `safe`.
    pub mode: Mode,
    /// The score, in points, at which a broker sheds bundles. Default: 85.
    pub limit_points: f64,
    /// The weight of each resource in a broker's score. Default: [`Weights::default()`].
    pub weights: Weights,
    /// Whether the plan explains for each bundle of a shedding broker why it stays. This slows down
    /// planning for large clusters. Default: `true`.
    pub explain_bundles: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            mode: Mode::Safe,
            limit_points: 85.0,
            weights: Weights::default(),
            explain_bundles: true,
        }
    }
}

check_numbers!(Config: limit_points; weights);
