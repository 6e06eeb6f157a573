//! The settings for splits.

use super::{
    PartLimits, SplitAlgorithm, TopicLoad, cut_at_positions, cut_by_topic_count, cut_by_traffic,
    cut_in_the_middle,
};
use crate::ids::{Cuts, KeyRange};
use crate::planner::error::check_numbers;
use serde::{Deserialize, Serialize};

/// When a bundle is too big, and how to cut it. The defaults are those of Apache Pulsar 5.
///
/// The fields are also the keys of the command's `--set-split`, and of `[splits]` in a scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The maximum number of topics per bundle. Default: 1000.
    pub topics_max: u64,
    /// The maximum number of producers and consumers per bundle together. Default: 1000.
    pub sessions_max: u64,
    /// The maximum number of messages per second of a bundle, in and out together. Default: 30000.
    pub message_rate_max: f64,
    /// The maximum number of bytes per second of a bundle, in and out together. Default: 100 MiB.
    pub bandwidth_max: f64,
    /// The maximum number of bundles per namespace. Default: 128.
    pub namespace_bundles_max: usize,
    /// The maximum number of splits per round. Default: 10.
    pub splits_per_round_max: usize,
    /// A bundle is split after more than this many rounds in a row in which it was too big.
    /// Default: 3.
    pub hits: u32,
    /// How far a bundle must exceed its limit of messages or bytes, in percent, for
    /// `flow_or_qps_equally_divide` to cut it. Default: 10.
    pub flow_difference_percent: f64,
    /// The algorithm that chooses where to cut a bundle. Default: `range_equally_divide`, which
    /// cuts in the middle of the key range. The others are `topic_count_equally_divide`,
    /// `specified_positions_divide` and `flow_or_qps_equally_divide`.
    pub algorithm: SplitAlgorithm,
    /// The keys, as numbers, at which the algorithm `specified_positions_divide` cuts. A bundle is
    /// cut at each of them that is strictly inside its range. Default: none.
    pub positions: Vec<u32>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            topics_max: 1000,
            sessions_max: 1000,
            message_rate_max: 30_000.0,
            bandwidth_max: 100.0 * 1024.0 * 1024.0,
            namespace_bundles_max: 128,
            splits_per_round_max: 10,
            hits: 3,
            flow_difference_percent: 10.0,
            algorithm: SplitAlgorithm::default(),
            positions: Vec::new(),
        }
    }
}

check_numbers!(Config: message_rate_max, bandwidth_max, flow_difference_percent);

impl Config {
    /// Returns where to cut a bundle, too big or not; `None` if there is no suitable key.
    pub(super) fn cuts(&self, range: KeyRange, known: &[TopicLoad]) -> Option<Cuts> {
        match self.algorithm {
            SplitAlgorithm::RangeEquallyDivide => cut_in_the_middle(range),
            SplitAlgorithm::TopicCountEquallyDivide => {
                let keys: Vec<_> = known.iter().map(|topic| topic.key).collect();
                cut_by_topic_count(range, &keys)
            }
            SplitAlgorithm::SpecifiedPositionsDivide => {
                // Without known topics, the caller guarantees that there are enough.
                let topics = match known.len() {
                    0 => u64::MAX,
                    count => count as u64,
                };
                cut_at_positions(range, topics, &self.positions)
            }
            SplitAlgorithm::FlowOrQpsEquallyDivide => {
                cut_by_traffic(range, known, self.part_limits())
            }
        }
    }

    const fn part_limits(&self) -> PartLimits {
        PartLimits {
            messages: self.message_rate_max,
            bytes: self.bandwidth_max,
            difference_percent: self.flow_difference_percent,
        }
    }
}
