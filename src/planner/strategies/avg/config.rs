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
    /// Selects `safe`, which adds rules against harmful moves, or `reference`, which decides
    /// exactly like Apache Pulsar. Default: `safe`.
    pub mode: Mode,
    /// The difference between the scores of a pair of brokers, in points, at which a round counts
    /// as a low hit. Default: 15.
    ///
    /// A leader in safe mode lowers both thresholds to fill a broker of a lightly loaded cluster,
    /// and to relieve a saturated one. It does so only if this threshold is below its default, or
    /// if neither is above its default.
    pub low_threshold_points: f64,
    /// The difference between the scores of a pair of brokers, in points, at which a round also
    /// counts as a high hit. Default: 40.
    pub high_threshold_points: f64,
    /// Bundles move after this many consecutive rounds with a low hit, which `low_threshold_points`
    /// defines. Default: 8.
    pub low_hits: u32,
    /// Bundles move after this many consecutive rounds with a high hit, which
    /// `high_threshold_points` defines. Default: 2.
    pub high_hits: u32,
    /// The largest share of a pair's difference in traffic that moves. Default: 0.5, which makes
    /// both brokers even. From 0.5 on, safe mode may move up to 1.5 times as much if no bundle fits.
    ///
    /// With any value but the default, a broker has only one partner in a round.
    pub unload_ratio_max: f64,
    /// Bundles are chosen by their message rate if more than this many messages per second should
    /// move. Default: 1000.
    pub message_rate_min: f64,
    /// If `message_rate_min` is not exceeded, bundles are chosen by their byte rate, provided that
    /// more than this many bytes per second should move. Default: 1 MiB.
    pub throughput_min: f64,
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
    /// Returns whether the thresholds adapt to the cluster's load. They do unless the user has
    /// raised them above the defaults. Lowered thresholds must adapt too, or they could end up
    /// above the adapted defaults.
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
