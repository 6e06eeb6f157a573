//! How much a broker should shed, and which of its bundles fit.

use super::candidates::Candidate;
use crate::planner::{Amount, KeepReason, Measure, Traffic};

/// How much a broker should shed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    pub(crate) measure: Measure,
    /// Less than this is not worth a move, per second.
    pub(crate) minimum: f64,
    /// The maximum traffic that it sheds, per second.
    pub(crate) amount: f64,
    /// Whether a somewhat larger bundle may move if none within the amount can.
    pub(crate) may_overshoot: bool,
    /// It stops once it has shed this much, per second.
    pub(crate) enough: f64,
    /// The maximum number of bundles that it sheds.
    pub(crate) bundles_max: usize,
    /// No destination may reach this score, in points.
    pub(crate) limit_points: f64,
}

impl Demand {
    /// Converts points of a broker's score into the same share of its traffic: at most `most`,
    /// stopping at `enough`. Measures bytes, or messages if the broker has no bytes.
    pub(crate) fn from_points(traffic: &Traffic, score: f64, [most, enough]: [f64; 2]) -> Self {
        let measure = if traffic.bytes() > 0.0 {
            Measure::Bytes
        } else {
            Measure::Messages
        };
        let to_traffic = |points: f64| {
            let share = if score > 0.0 { points / score } else { 0.0 };
            measure.of(traffic) * share.clamp(0.0, 1.0)
        };
        let amount = to_traffic(most);
        Self {
            measure,
            minimum: 0.0,
            amount,
            may_overshoot: true,
            enough: to_traffic(enough).min(amount),
            bundles_max: usize::MAX,
            limit_points: f64::INFINITY,
        }
    }

    /// Returns the maximum traffic of one more bundle, per second; negative infinity if no more is
    /// wanted.
    pub(crate) fn room(&self, given: &Amount, count: usize) -> f64 {
        if given.reached >= self.enough || count >= self.bundles_max {
            f64::NEG_INFINITY
        } else {
            self.amount - given.reached
        }
    }

    /// Returns the rule that keeps a bundle after these moves, whatever the destination.
    pub(crate) fn keep(
        &self,
        candidate: &Candidate<'_>,
        given: &Amount,
        count: usize,
    ) -> Option<KeepReason> {
        let traffic = candidate.traffic;
        let remaining = self.amount - given.reached;
        if traffic == 0.0 {
            Some(KeepReason::Idle)
        } else if given.reached >= self.enough {
            Some(KeepReason::NotNeeded)
        } else if count >= self.bundles_max {
            Some(KeepReason::CountReached)
        } else {
            (traffic > remaining).then_some(KeepReason::TooBig {
                traffic,
                remaining,
                measure: self.measure,
            })
        }
    }
}
