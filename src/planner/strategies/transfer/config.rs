//! The settings of the transfer strategy.

use crate::planner::error::check_numbers;
use crate::planner::strategies::seconds;
use crate::planner::{Mode, Weights};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The settings of the transfer strategy. The defaults are those of Apache Pulsar 5.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Selects `safe`, which adds rules against harmful moves, or `reference`, which decides
    /// exactly like Apache Pulsar. Default: `safe`.
    pub mode: Mode,
    /// The highest standard deviation of the brokers' loads at which the cluster counts as even. A
    /// load of 1 is an exhausted resource. Default: 0.25.
    pub deviation_target: f64,
    /// Bundles move once the cluster was uneven in more than this many rounds in a row. Default: 3.
    pub rounds_exceeded: u32,
    /// Whether the strategy chooses destinations and swaps bundles. Only reference mode uses this
    /// setting. Default: `true`.
    pub transfer: bool,
    /// The maximum number of brokers that shed bundles in one round. Default: 3.
    pub brokers_max: usize,
    /// Bundles move only if the report of a broker is at least this much newer than the last move
    /// away from it. Default: 3 min.
    #[serde(with = "seconds")]
    pub delay: Duration,
    /// Load reports that are older than this are ignored. Default: 30 min.
    #[serde(with = "seconds")]
    pub report_age_max: Duration,
    /// A broker is overloaded above this many points, if it is also far enough above the average.
    /// Default: 85.
    pub limit_points: f64,
    /// The weight of each resource in safe mode. In reference mode brokers weight and smooth their
    /// load themselves: see [`SmootherConfig`](crate::planner::SmootherConfig).
    ///
    /// Default: [`Weights::default()`].
    pub weights: Weights,
    /// Whether the load that returns in a swap is subtracted from the amount moved. Only reference
    /// mode uses this setting. Apache Pulsar counts that load only in its debug mode, which changes
    /// its decisions. Default: `false`.
    pub count_swaps: bool,
    /// Whether the plan explains for each bundle of a shedding broker why it stays. This slows down
    /// planning for large clusters. Default: `true`.
    pub explain_bundles: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            mode: Mode::Safe,
            deviation_target: 0.25,
            rounds_exceeded: 3,
            transfer: true,
            brokers_max: 3,
            delay: Duration::from_secs(180),
            report_age_max: Duration::from_secs(30 * 60),
            limit_points: 85.0,
            weights: Weights::default(),
            count_swaps: false,
            explain_bundles: true,
        }
    }
}

check_numbers!(Config: deviation_target, limit_points; weights);

impl Config {
    /// Returns the fraction that defines an underloaded broker: its usage is below this fraction of
    /// the average, or its throughput is below this fraction of the most loaded broker's.
    pub(super) fn underloaded_share(&self) -> f64 {
        (self.deviation_target / 2.0).clamp(0.0, 0.5)
    }
}
