//! How much traffic should move between the brokers of a pair.

use super::config::Config;
use super::select::Partners;
use crate::planner::{Measure, Mode, StopReason, Wanted};

/// Traffic says little about the scores if machines differ in size or run other programs. Safe mode
/// goes by the scores where traffic explains less than this share of their difference. Otherwise a
/// small machine with as much traffic as its partner would stay below the minimum, and stay hot
/// (`useful_move_is_made_within_ten_rounds_and_ten_minutes`).
const EXPLAINED_SHARE_MIN: f64 = 0.25;

/// Keeps rounding errors from excluding a bundle that fits exactly.
const ROUNDING_SLACK: f64 = 1.0 + 1e-9;

/// Converts between the scores of a pair and the traffic that moves.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gap {
    hot_points: f64,
    cold_points: f64,
    /// All the traffic that the hot broker has reported.
    traffic: f64,
    /// The points that this traffic makes on the hot broker.
    fall: f64,
    /// The points that it would add to the cold one.
    rise: f64,
}

impl Gap {
    /// `reported_points` is the score of the hot broker before the moves of this round.
    pub(super) fn new(partners: &Partners<'_>, reported_points: f64, measure: Measure) -> Self {
        let Partners { hot, cold, .. } = partners;
        let everything = hot.projection.load_share_of(&hot.load.traffic);
        Self {
            hot_points: hot.score(),
            cold_points: cold.score(),
            traffic: measure.of(&hot.load.traffic),
            fall: reported_points,
            rise: cold.projection.with(&everything).scores().worst() - cold.score(),
        }
    }

    /// Returns the traffic that makes both scores equal.
    pub(super) fn to_even(self) -> f64 {
        self.traffic_for(self.hot_points - self.cold_points, self.fall + self.rise)
    }

    /// Returns the traffic that brings the hot broker down to a level.
    pub(super) fn excess(self, level: f64) -> f64 {
        self.traffic_for(self.hot_points - level, self.fall)
    }

    /// Returns the traffic that brings the cold broker up to a level.
    pub(super) fn room(self, level: f64) -> f64 {
        self.traffic_for(level - self.cold_points, self.rise)
    }

    fn traffic_for(self, points: f64, points_of_all: f64) -> f64 {
        (self.traffic * (points / points_of_all)).max(0.0)
    }
}

/// Allows for the rounding errors in an amount that was computed from scores.
pub(super) fn with_slack(amount: f64) -> f64 {
    amount * ROUNDING_SLACK
}

impl Partners<'_> {
    /// Returns the configured share of the difference in traffic: in messages if they reach their
    /// minimum, else in bytes.
    pub(super) fn by_traffic(&self, config: &Config) -> Result<Wanted, StopReason> {
        let wanted = |measure, minimum| Wanted {
            measure,
            amount: self.difference(measure, config.mode) * config.unload_ratio_max,
            minimum,
        };
        let messages = wanted(Measure::Messages, config.message_rate_min);
        let bytes = wanted(Measure::Bytes, config.throughput_min);
        if messages.is_enough() {
            Ok(messages)
        } else if bytes.is_enough() {
            Ok(bytes)
        } else {
            Err(StopReason::BelowMinimum { messages, bytes })
        }
    }

    /// Returns the lead of the hot broker as traffic. Moving half of it evens out the pair.
    fn difference(&self, measure: Measure, mode: Mode) -> f64 {
        let hot_traffic = measure.of(&self.hot.load.traffic);
        let by_traffic = hot_traffic - measure.of(&self.cold.load.traffic);
        if mode == Mode::Reference {
            return by_traffic;
        }
        let by_scores = 2.0 * Gap::new(self, self.hot.score(), measure).to_even();
        if by_traffic < EXPLAINED_SHARE_MIN * by_scores {
            by_scores
        } else {
            by_traffic
        }
    }
}
