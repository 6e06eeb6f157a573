//! The settings of the threshold strategy.

use crate::planner::error::check_numbers;
use crate::planner::{Mode, Weights};
use serde::{Deserialize, Serialize};

/// The settings of the threshold strategy. The defaults are those of Apache Pulsar 5.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Selects `safe`, which adds rules against harmful moves, or `reference`, which decides
    /// exactly like Apache Pulsar. Default: `safe`.
    pub mode: Mode,
    /// A broker sheds bundles if its score is this many points above the average. Default: 10.
    pub threshold_points: f64,
    /// The weight of the history in a broker's load; the rest is the current report. Default: 0.9.
    pub history_ratio: f64,
    /// The smallest amount of traffic that is worth moving, in bytes per second. Default: 10 MiB.
    pub throughput_min: f64,
    /// Whether the most loaded broker sheds if no broker is far above the average, but one is far
    /// below it. Default: `false`.
    pub lower_boundary: bool,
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
            threshold_points: 10.0,
            history_ratio: 0.9,
            throughput_min: 10.0 * 1_048_576.0,
            lower_boundary: false,
            weights: Weights::default(),
            explain_bundles: true,
        }
    }
}

check_numbers!(Config: threshold_points, history_ratio, throughput_min; weights);
