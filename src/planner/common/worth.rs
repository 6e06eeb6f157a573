//! The test of whether a move is worth making, which the safe strategies share.

use crate::planner::KeepReason;

/// A bundle with less than this share of the load of its broker's average bundle is too small to be
/// worth moving. However many there are, all of them together carry less than this share of the
/// broker's load.
const NEGLIGIBLE_SIZE: f64 = 0.01;

/// How many standard errors of the estimate are deducted from a gain.
pub(crate) const ERRORS_DEDUCTED: f64 = 1.5;

/// The gain in score that a move must bring for each unit of load that it disrupts, in standard
/// deviations of the noise.
const PRICE: f64 = 0.7;

/// The fixed cost of a move, on top of the bundle's current load, as a multiple of a typical
/// bundle's load. A lower cost would move many more small bundles on real traces, for the same
/// balance.
const FIXED_COST: f64 = 0.7;

/// The exponent that turns a destination's [`Uncertainty::shortfall`] into a discount on the
/// required gain. It is high, so that only a nearly empty broker gets much of a discount. Noise
/// alone can make a broker seem half empty to a new leader, and that earns a discount of only 6 %.
const DISCOUNT_EXPONENT: i32 = 4;

/// How far a broker's load may be from its estimate, with the other properties of the broker that
/// decide how much a move must gain.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Uncertainty {
    /// The standard deviation of the broker's reported score, in points.
    pub(crate) noise: f64,
    /// The standard error of the estimated score, in points. It is high after a sudden change of
    /// load, and for a new leader.
    pub(crate) error: f64,
    /// The share of the median broker's score that this broker lacks: 1 if it is empty. While it is
    /// being filled, this is the share that it lacked at the start.
    pub(crate) shortfall: f64,
    /// How much larger this broker's average bundle is than a typical one in the cluster, as a
    /// fraction of this broker's average bundle. It is 0 if the average bundle is not larger.
    pub(crate) oversize: f64,
}

impl Uncertainty {
    /// Returns the uncertainty of a load that only one report has shown.
    pub(crate) const fn of_one_report(self) -> Self {
        Self {
            error: self.noise,
            ..self
        }
    }
}

/// The load of a bundle, as a multiple of the average bundle of its broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RelativeSize {
    pub(crate) lasting: f64,
    pub(crate) present: f64,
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
    source: Uncertainty,
    destination: Uncertainty,
) -> Result<(), KeepReason> {
    if size.lasting < NEGLIGIBLE_SIZE {
        return Err(KeepReason::Negligible);
    }
    let noise = f64::midpoint(source.noise, destination.noise);
    let error = source.error.hypot(destination.error);
    // One huge bundle raises the average of its broker. Measured against that, its neighbours would
    // all seem too small to move, and would stay on the hottest broker of the cluster
    // (`ordinary_bundles_leave_the_broker_of_a_large_noisy_one`).
    let ordinary_bundle = 1.0 - source.oversize;
    let cost = PRICE * noise * (size.present + FIXED_COST * ordinary_bundle);
    // Noise cannot explain why a broker is empty. At the full price, a new broker beside noisy ones
    // would stay below them by that price (`payback_fills_a_new_broker_despite_heavy_noise`).
    let discount = destination.shortfall.powi(DISCOUNT_EXPONENT);
    let required = (cost / size.lasting + ERRORS_DEDUCTED * error) * (1.0 - discount);
    if gain < required {
        return Err(KeepReason::WithinNoise { gain, required });
    }
    Ok(())
}
