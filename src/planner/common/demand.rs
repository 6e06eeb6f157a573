//! How much a broker should shed, and which of its bundles fit.

use super::candidates::Candidate;
use crate::planner::{Amount, KeepReason, Measure, Traffic};

/// How much a broker should shed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    pub(crate) measure: Measure,
    /// The minimum traffic that is worth a move, in messages or bytes per second.
    pub(crate) minimum: f64,
    /// The maximum traffic that the broker may shed, in messages or bytes per second.
    pub(crate) amount: f64,
    /// Whether a somewhat larger bundle may move if none within the amount can.
    pub(crate) may_overshoot: bool,
    /// The traffic after which the broker stops shedding, in messages or bytes per second.
    pub(crate) enough: f64,
    /// The maximum number of bundles that the broker may shed.
    pub(crate) bundles_max: usize,
    /// No destination may reach this score, in points.
    pub(crate) limit_points: f64,
}

impl Demand {
    /// Creates a demand to shed at most `most` points of a broker's `score`, stopping at `enough`
    /// points. Points are converted into the same share of its traffic: of its bytes, or of its
    /// messages if it has no bytes.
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

    /// Returns the most traffic per second that one more bundle may have, after `count` bundles
    /// with the traffic in `given`. Returns negative infinity if the broker has shed enough.
    pub(crate) fn room(&self, given: &Amount, count: usize) -> f64 {
        if given.reached >= self.enough || count >= self.bundles_max {
            f64::NEG_INFINITY
        } else {
            self.amount - given.reached
        }
    }

    /// Returns why `candidate` must stay, now that the broker has shed `count` bundles with the
    /// traffic in `given`. Returns `None` if it still fits.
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
