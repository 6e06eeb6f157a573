//! Decides when a round waits instead of balancing load.

use super::round::Round;
use crate::planner::common::model::Node;
use crate::planner::input::score;
use crate::planner::{Context, StopReason};

/// A new leader acts immediately on a difference above this many points.
const SEVERE_POINTS: f64 = 40.0;

/// The share of `trigger_points` by which the sustained scores must differ before a round balances
/// load.
const LASTING_RATIO: f64 = 0.8;

/// Balancing pauses during a rolling restart, as long as no broker is above this share of its
/// limit.
const RESTART_LIMIT_RATIO: f64 = 0.8;

impl<'a> Round<'a> {
    /// Returns why this round does not balance load, if it does not.
    pub(super) fn reason_to_wait(&self, context: &Context) -> Option<StopReason> {
        let difference = self.spread(Node::present);
        let lasting = self.spread(Node::score);
        let threshold = self.config.trigger_points;
        // The estimate lags behind a rising difference, so it need not quite reach the threshold.
        let has_lasted = lasting > threshold * LASTING_RATIO;
        let is_new = context
            .observed
            .is_some_and(|observed| observed < self.config.burst_time);
        // The reports would show a lack of headroom only in the next burst.
        let lacks_room = self.model.nodes.iter().any(Node::has_headroom_reserve)
            && lasting > self.config.tolerance_points;
        if difference <= threshold && !lacks_room {
            Some(StopReason::BelowThreshold {
                difference,
                threshold,
            })
        } else if !has_lasted && !lacks_room {
            Some(StopReason::NotLasting {
                difference,
                lasting,
            })
        } else {
            (is_new && difference <= SEVERE_POINTS + self.possible_burst())
                .then_some(StopReason::NoHistory { difference })
        }
    }

    /// Estimates, from a single set of reports, how many points of the hottest broker's lead could
    /// be a brief burst. The estimate grows with the differences between that broker's bundles,
    /// because the larger ones might have been measured during a peak.
    fn possible_burst(&self) -> f64 {
        let has_empty_broker = self
            .active()
            .any(|node| node.report.load.bundles.is_empty());
        let Some(hottest) = self.sources().last().filter(|_| !has_empty_broker) else {
            return 0.0;
        };
        let sizes = || hottest.items().map(|item| item.points);
        let mean = score::average(sizes());
        let variance: f64 = sizes().map(|size| (size - mean).powi(2)).sum();
        2.0 * variance.sqrt()
    }

    /// Whether all brokers can carry their load until a rolling restart is over.
    pub(super) fn can_wait(&self) -> bool {
        let limit = self.config.limit_points * RESTART_LIMIT_RATIO;
        self.sources().all(|node| node.score() <= limit)
    }

    /// Returns the highest score of the brokers that can shed, minus the lowest score of all, in
    /// points.
    fn spread(&self, score_of: fn(&Node<'a>) -> f64) -> f64 {
        let coldest = self.active().map(score_of).reduce(f64::min).unwrap_or(0.0);
        self.sources().map(score_of).fold(coldest, f64::max) - coldest
    }

    /// Returns the brokers that could usefully shed. A broker with a single bundle counts only if
    /// there is a larger machine.
    fn sources(&self) -> impl Iterator<Item = &Node<'a>> {
        self.active().filter(|node| {
            let slope =
                |other: &Node<'a>| other.gauges.get(node.fullest()).map(|gauge| gauge.slope);
            node.report.load.bundles.len() != 1
                || self.active().any(|other| slope(other) < slope(node))
        })
    }

    fn active(&self) -> impl Iterator<Item = &Node<'a>> {
        self.model.coldest_first().map(|node| self.model.node(node))
    }
}
