//! The test of whether a move is worth making, which the safe strategies share.

use crate::planner::KeepReason;

/// A bundle with less than this share of its broker's average bundle is idle. However many there
/// are, all of them together carry less than this share of the broker's load.
const IDLE_SIZE: f64 = 0.01;

/// How many standard errors of the estimate are deducted from a gain.
const ERRORS_DEDUCTED: f64 = 1.5;

/// The gain that a unit of disturbed load must bring, in standard deviations of the noise.
const PRICE: f64 = 0.7;

/// What every move disturbs besides the bundle's present load, in average bundles.
const FIXED_COST: f64 = 0.6;

/// The share of the source in the noise of a move. It is small, so that an empty broker is filled
/// however noisy the others are.
const SOURCE_SHARE: f64 = 0.25;

/// How far a broker's load may be from its estimate, in points.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Uncertainty {
    /// The standard deviation of its reports.
    pub(crate) noise: f64,
    /// The standard error of the estimate. It is high after a step, and for a new leader.
    pub(crate) error: f64,
}

/// The load of a bundle, as a multiple of the average bundle of its broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RelativeSize {
    pub(crate) lasting: f64,
    pub(crate) present: f64,
}

impl Uncertainty {
    /// Returns the uncertainty of a move between two brokers.
    pub(crate) fn between(source: Self, destination: Self) -> Self {
        Self {
            noise: SOURCE_SHARE * source.noise + (1.0 - SOURCE_SHARE) * destination.noise,
            error: source.error.hypot(destination.error),
        }
    }
}

/// Checks that a move is worth making. `gain` is the lasting score of the source before the move
/// minus that of the destination after it.
///
/// The sum of the squared scores falls in proportion to the gain times the bundle's lasting load.
/// The move disturbs the bundle's present load, so it is cheapest in a lull. Its price rises with
/// the noise, because a difference within the noise rarely lasts and hardly lowers the peaks.
pub(crate) fn check(
    gain: f64,
    size: RelativeSize,
    uncertainty: Uncertainty,
) -> Result<(), KeepReason> {
    if size.lasting < IDLE_SIZE {
        return Err(KeepReason::Negligible);
    }
    let cost = PRICE * uncertainty.noise * (size.present + FIXED_COST);
    let required = cost / size.lasting + ERRORS_DEDUCTED * uncertainty.error;
    if gain < required {
        return Err(KeepReason::WithinNoise { gain, required });
    }
    Ok(())
}
