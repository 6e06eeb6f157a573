//! The behaviour of the hooks in a scenario.

use crate::ids::BrokerId;
use crate::planner::AvoidReason;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// A delay or fault of some brokers' hooks during a range of rounds. If several apply to a broker
/// at once, the longest `prepare_time` and the first `fault` are used.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SyntheticHooks {
    /// The brokers whose hooks are affected. An empty set selects every broker. Default: all.
    pub on: BTreeSet<BrokerId>,
    /// How long `prepare` takes, while the owner still serves the bundle. Default: 0.
    #[serde(with = "humantime_serde")]
    pub prepare_time: Duration,
    /// Which hook fails or hangs. Default: none.
    pub fault: Option<AvoidReason>,
    /// The first round in which this hook behaviour applies. Default: the first.
    pub from: u32,
    /// The first round in which this hook behaviour no longer applies. Default: none.
    pub until: Option<u32>,
}

impl SyntheticHooks {
    /// Returns whether this hook behaviour applies to a broker in a round. Round 0 is the setup, in
    /// which all hooks work.
    pub(in crate::sim) fn applies(&self, broker: &BrokerId, round: u32) -> bool {
        (self.on.is_empty() || self.on.contains(broker))
            && round >= self.from.max(1)
            && self.until.is_none_or(|until| round < until)
    }
}
