//! The settings of the avg strategy.

use crate::planner::error::check_numbers;
use crate::planner::{Mode, Weights};
use serde::{Deserialize, Serialize};

/// The `unload_ratio_max` that makes two brokers even.
pub(super) const EVEN_RATIO: f64 = 0.5;

/// The settings of the avg strategy. The defaults are those of Apache Pulsar 5.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Whether to apply the safety rules, or to decide exactly like Apache Pulsar. Default: safe.
    pub mode: Mode,
    /// A difference of this many points between the two brokers of a pair counts as a low hit.
    /// Default: 15. If this threshold is lower, or neither is above its default, a leader in safe mode
    /// lowers both to fill a broker of a lightly loaded cluster, and to relieve a saturated one.
    pub low_threshold_points: f64,
    /// A difference of this many points counts as a high hit too. Default: 40.
    pub high_threshold_points: f64,
    /// Bundles move after this many low hits in a row. Default: 8.
    pub low_hits: u32,
    /// Bundles move after this many high hits in a row. Default: 2.
    pub high_hits: u32,
    /// The largest share of a pair's difference in traffic that moves. Default: 0.5, which makes
    /// both brokers even. From 0.5 on, safe mode may move up to 1.5 times as much if no bundle fits.
    pub unload_ratio_max: f64,
    /// Traffic moves by messages if more than this many per second should move. Default: 1000.
    pub message_rate_min: f64,
    /// Otherwise it moves by bytes if more than this many per second should move. Default: 1 MiB.
    pub throughput_min: f64,
    /// The weight of each resource.
    pub weights: Weights,
    /// Whether the plan explains for each bundle of a shedding broker why it stays. This slows down
    /// planning for large clusters. Default: `true`.
    pub explain_bundles: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            mode: Mode::Safe,
            low_threshold_points: 15.0,
            high_threshold_points: 40.0,
            low_hits: 8,
            high_hits: 2,
            unload_ratio_max: EVEN_RATIO,
            message_rate_min: 1000.0,
            throughput_min: 1_048_576.0,
            weights: Weights::default(),
            explain_bundles: true,
        }
    }
}

impl Config {
    /// Whether the thresholds adapt to the load. A raised one is taken literally. A lowered one must
    /// adapt, or it would tolerate more than the default does.
    pub(super) fn scales_thresholds(&self) -> bool {
        let default = Self::default();
        self.low_threshold_points < default.low_threshold_points
            || self.low_threshold_points == default.low_threshold_points
                && self.high_threshold_points <= default.high_threshold_points
    }
}

check_numbers!(
    Config: low_threshold_points, high_threshold_points, unload_ratio_max, message_rate_min,
    throughput_min; weights
);
