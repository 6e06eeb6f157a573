//! How much traffic should move between the brokers of a pair.

use super::config::Config;
use super::pair::Pair;
use crate::planner::{Measure, Mode, StopReason, Wanted};

/// If traffic explains less than this share of the difference between two scores, safe mode derives
/// the amount to move from the scores. That happens if machines differ in size or run other
/// programs. Otherwise a small machine with as much traffic as its partner would stay hot
/// (`useful_move_is_made_within_ten_rounds_and_ten_minutes`).
const EXPLAINED_SHARE_MIN: f64 = 0.25;

/// A factor on the amount to move that keeps rounding errors from excluding a bundle that fits
/// exactly.
const ROUNDING_SLACK: f64 = 1.0 + 1e-9;

impl Pair<'_> {
    /// Returns the traffic that should move, which is the configured share of the two brokers'
    /// difference. It is in messages if they exceed their minimum, and otherwise in bytes. Fails if
    /// neither does.
    pub(super) fn share_of_traffic(&self, config: &Config) -> Result<Wanted, StopReason> {
        let wanted = |measure, minimum| Wanted {
            measure,
            amount: self.lead_in_traffic(measure, config.mode) * config.unload_ratio_max,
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

    fn lead_in_traffic(&self, measure: Measure, mode: Mode) -> f64 {
        let hot_traffic = measure.of(&self.hot.state.load.traffic);
        let by_traffic = hot_traffic - measure.of(&self.cold.state.load.traffic);
        if mode == Mode::Reference {
            return by_traffic;
        }
        let by_scores = 2.0 * self.excess_above(self.middle(), measure);
        if by_traffic < EXPLAINED_SHARE_MIN * by_scores {
            by_scores
        } else {
            by_traffic
        }
    }

    /// Returns the score that both brokers would have after evening out their load, in points.
    pub(super) fn middle(&self) -> f64 {
        let hot = self.hot.state.score();
        let difference = hot - self.cold.state.score();
        hot - difference * self.hot.points / (self.hot.points + self.rise())
    }

    /// Returns how much traffic the hot broker must shed to lower its score to `points`.
    pub(super) fn excess_above(&self, points: f64, measure: Measure) -> f64 {
        let share = (self.hot.state.score() - points) / self.hot.points;
        self.traffic_of(share, measure)
    }

    /// Returns how much of the hot broker's traffic the cold one can take before its score reaches
    /// `points`.
    pub(super) fn room_below(&self, points: f64, measure: Measure) -> f64 {
        let share = (points - self.cold.state.score()) / self.rise();
        self.traffic_of(share, measure)
    }

    /// Returns the points that all reported traffic of the hot broker would add to the cold one.
    fn rise(&self) -> f64 {
        let hot = &self.hot.state;
        let cold = &self.cold.state;
        let everything = hot.projection.load_share_of(&hot.load.traffic);
        cold.projection.with(&everything).scores().worst() - cold.score()
    }

    fn traffic_of(&self, share: f64, measure: Measure) -> f64 {
        let traffic = measure.of(&self.hot.state.load.traffic);
        (traffic * share * ROUNDING_SLACK).max(0.0)
    }
}
