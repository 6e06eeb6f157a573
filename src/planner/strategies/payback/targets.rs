//! The target score of the brokers, and its tolerances.

use super::config::Config;
use crate::planner::common::model::{Model, Node};
use crate::planner::common::worth::ERRORS_DEDUCTED;
use crate::planner::input::score;

/// The headroom that a broker reserves for load bursts of other programs, as a share of their
/// height. One half would put it as far below the other brokers between bursts as above them during
/// a burst. The share is lower, because most rounds have no burst. On `scenarios/day.toml`, a
/// larger share raises the average spread and the number of moves, and a share of a fifth leaves
/// fewer rounds even.
const RESERVE_RATIO: f64 = 1.0 / 3.0;

/// A broker needs no move if its score is within this share of the target score, because loads vary
/// by that much anyway.
const SLACK_RATIO: f64 = 0.1;

/// The scores that a round aims at.
#[derive(Clone, Copy, Debug)]
pub(super) struct Targets {
    /// The score of the brokers in a cluster that is as even as its biggest bundles allow.
    pub(super) level: f64,
    /// A broker sheds if its score exceeds `level` by more than this many points.
    above: f64,
    /// A broker receives if its score is below `level` by more than this many points.
    pub(super) below: f64,
}

impl Targets {
    /// Reserves headroom on the brokers with background bursts, and returns the resulting targets.
    pub(super) fn reserve(model: &mut Model<'_>, config: &Config) -> Self {
        model.reserve(|burst_height| (burst_height * RESERVE_RATIO).min(config.trigger_points));
        let level = level(model);
        let slack = (level * SLACK_RATIO).min(config.tolerance_points);
        // A reserve uses up much of the tolerated spread, so cold brokers are filled more exactly.
        let is_tight = model.nodes.iter().any(Node::has_headroom_reserve);
        let close = slack.min(config.tolerance_points / 4.0);
        // A cold broker should end within the tolerance even if the estimates are off.
        let error = score::average(model.nodes.iter().map(|node| node.uncertainty().error));
        let certain_slack = close.max(slack - ERRORS_DEDUCTED * error);
        Self {
            level,
            above: slack,
            below: if is_tight { close } else { certain_slack },
        }
    }

    /// Whether a broker should shed.
    pub(super) fn is_hot(&self, node: &Node<'_>) -> bool {
        node.score() > self.level + self.above
    }

    /// Whether a broker should receive.
    pub(super) fn is_cold(&self, node: &Node<'_>) -> bool {
        node.score() < self.level - self.below
    }
}

/// Returns the score of the brokers under even load, leaving out those whose biggest bundle alone
/// exceeds the cluster's average score.
fn level(model: &Model<'_>) -> f64 {
    let all = model.level();
    model.level_of(|gauge| {
        (gauge.biggest * gauge.slope > all).then_some(gauge.biggest + gauge.fixed)
    })
}
