//! The change of load that all brokers have in common.
//!
//! If all load doubles, the cluster is as even as before. So such a change scales all estimates at
//! once, and counts neither as noise nor as a step. Without this, a broker that misses a report
//! seems hot or cold (`broker_that_misses_a_report_during_a_jump_stays_level_with_the_others`).
//!
//! Under `payback`, a sudden jump counts only once it has outlasted a burst. With a configured
//! `history_ratio`, it is a step of each broker.
//!
//! # Limits
//!
//! - Brokers measure at different moments, so the newest report shows a change first. If all
//!   traffic multiplies in two rounds in a row, that broker can have two high hits of `avg`.
//! - If most load rises a hundredfold at once, a bundle that had no part in the rise can be scaled
//!   with it. With a high `history_ratio`, a faulty counter has the same effect.
//! - Frequent jumps are hardest when brokers report them in different rounds. With heavy noise,
//!   `payback` can then move half as much again as the tests of restraint allow.
//! - If rounds are much shorter than the interval of reports, a jump counts as a step of each
//!   broker.

use super::level::{MEMORY, Smoothing, is_jump};
use crate::planner::input::score;

/// A sudden change of load counts as cluster-wide if nearly all brokers show at least this fraction
/// of the median change, on a logarithmic scale. The fraction is small, because some brokers report
/// the change late.
const PARTICIPATION_MIN: f64 = 0.1;

/// The reported load of a broker's bundles, relative to their estimate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Growth {
    pub(super) factor: f64,
    /// The relative change of `factor` that measurement noise alone could cause.
    pub(super) tolerance: f64,
    /// Whether the load has changed sharply, but only for some of the broker's bundles. Scaling all
    /// of them would distort their sizes.
    pub(super) is_partial_jump: bool,
}

impl Growth {
    /// Whether the broker's growth differs from `factor` only by noise.
    pub(super) fn matches(&self, factor: f64) -> bool {
        (self.factor - factor).abs() <= self.tolerance * factor
    }

    /// Returns the growth factor that applies to all the broker's bundles, or 1 if only some of
    /// them have jumped.
    pub(super) fn uniform_factor(&self) -> f64 {
        if self.is_partial_jump {
            1.0
        } else {
            self.factor
        }
    }
}

/// The cluster-wide growth and noise of one resource or metric in the last round.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Trend {
    /// The factor by which the load of the cluster has changed.
    pub(super) growth: f64,
    /// Whether no bundle has any load.
    pub(super) is_idle: bool,
    /// The median broker's variance per unit of load.
    pub(super) variance_per_unit: f64,
    /// For how many more seconds further jumps of all load are expected.
    volatile_for: f64,
    burst: Option<Burst>,
}

/// A sharp change in the whole cluster's load that has not lasted for [`Smoothing::burst_rounds`]
/// yet.
#[derive(Clone, Copy, Debug)]
struct Burst {
    growth: f64,
    rounds: u16,
}

impl Trend {
    /// Whether the load of the whole cluster has recently risen or fallen sharply.
    pub(super) fn is_volatile(&self) -> bool {
        self.volatile_for > 0.0
    }

    /// Returns whether the last cluster-wide jump in load is so recent that it could still be a
    /// burst. All brokers share this decision, because one whose estimate accepted the jump earlier
    /// would seem overloaded.
    pub(super) const fn may_be_burst(&self) -> bool {
        self.burst.is_some()
    }

    /// Returns the factor by which the current burst had changed the load before the last round, or
    /// 1 outside a burst.
    pub(super) fn earlier_burst_growth(&self) -> f64 {
        self.burst.map_or(1.0, |burst| burst.growth / self.growth)
    }

    /// Derives the cluster-wide growth of this round from the growth of each broker.
    ///
    /// Normally this is the growth that nearly all brokers have reached, because the mean would add
    /// its own noise to every score. After a cluster-wide jump, the mean is used. The lower value
    /// would leave part of the jump unexplained, which some brokers' estimates would follow and
    /// others would ignore as noise.
    pub(super) fn observe(&mut self, brokers: &[Growth], smoothing: Smoothing) {
        let factors = brokers.iter().map(|broker| broker.factor);
        let unanimous = shared_by_all_but(brokers.len() / 10, factors);
        let minority = brokers.len().saturating_sub(1) / 2;
        let median = shared_by_all_but(minority, brokers.iter().map(Growth::uniform_factor));

        let is_common_jump = is_jump(1.0, median) && unanimous.log(median) >= PARTICIPATION_MIN;
        self.volatile_for -= smoothing.elapsed;
        // A configured ratio decides by itself how fast the estimate follows.
        if is_common_jump && smoothing.history_ratio.is_none() {
            self.volatile_for = MEMORY.as_secs_f64();
        }

        self.growth = if self.is_volatile() && brokers.len() > 1 {
            mean_around(median, brokers)
        } else if is_jump(1.0, unanimous) {
            // Each broker detects this as a step of the bundles that have jumped.
            1.0
        } else {
            unanimous
        };

        let growth = self.growth * self.burst.map_or(1.0, |burst| burst.growth);
        let rounds = self.burst.map_or(0, |burst| burst.rounds);
        let may_be_burst = is_jump(1.0, growth) && rounds < smoothing.burst_rounds;
        self.burst = may_be_burst.then(|| Burst {
            growth,
            rounds: rounds + 1,
        });
    }
}

/// Returns the growth factor that nearly all `factors` share: the largest rise or fall that at most
/// `exceptions` of them fail to reach. Returns 1 if they do not agree on a direction, or if there
/// are fewer than two.
fn shared_by_all_but(exceptions: usize, factors: impl Iterator<Item = f64>) -> f64 {
    let mut factors: Vec<_> = factors.collect();
    factors.sort_by(f64::total_cmp);
    let lowest = factors.get(exceptions);
    let highest = factors.iter().nth_back(exceptions);
    match lowest.zip(highest) {
        Some((&lowest, &highest)) if factors.len() > 1 => 1.0_f64.clamp(lowest, highest),
        _ => 1.0,
    }
}

/// Returns the mean of the brokers' growth factors, each clamped to within that broker's noise of
/// `median`, so that a step on a single broker does not distort it. The median alone would be too
/// low in every round, because load bursts upwards.
fn mean_around(median: f64, brokers: &[Growth]) -> f64 {
    score::average(brokers.iter().map(|broker| {
        let margin = median * broker.tolerance;
        broker
            .uniform_factor()
            .max(median - margin)
            .min(median + margin)
    }))
}
