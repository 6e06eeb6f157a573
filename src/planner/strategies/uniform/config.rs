//! The settings of the uniform strategy.

use crate::planner::Mode;
use crate::planner::error::check_numbers;
use serde::{Deserialize, Serialize};

/// The settings of the uniform strategy. The defaults are those of Apache Pulsar 5.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Selects `safe`, which adds rules against harmful moves, or `reference`, which decides
    /// exactly like Apache Pulsar. Default: `safe`.
    pub mode: Mode,
    /// The busiest broker sheds bundles if its message rate exceeds that of the idlest by more than
    /// this percentage. 0 disables this check. Default: 50.
    pub messages_percent: f64,
    /// The busiest broker also sheds bundles if its byte rate is more than this multiple of the
    /// idlest broker's. 0 disables this check. Default: 4.
    pub bytes_factor: f64,
    /// The largest share of the difference in traffic that moves. Default: 0.5, which makes both
    /// brokers even; Apache Pulsar 4 and earlier move 0.2.
    pub unload_ratio_max: f64,
    /// The smallest message rate that is worth moving, in messages per second. Default: 1000.
    pub message_rate_min: f64,
    /// The smallest byte rate that is worth moving, in bytes per second. Default: 1 MiB.
    pub throughput_min: f64,
    /// The maximum number of moves per round. Default: no limit.
    pub bundles_max: Option<usize>,
    /// Whether the plan explains for each bundle of a shedding broker why it stays. This slows down
    /// planning for large clusters. Default: `true`.
    pub explain_bundles: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            mode: Mode::Safe,
            messages_percent: 50.0,
            bytes_factor: 4.0,
            unload_ratio_max: 0.5,
            message_rate_min: 1000.0,
            throughput_min: 1_048_576.0,
            bundles_max: None,
            explain_bundles: true,
        }
    }
}

check_numbers!(
    Config: messages_percent, bytes_factor, unload_ratio_max, message_rate_min, throughput_min
);
