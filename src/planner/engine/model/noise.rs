//! Measures how far samples stray from their estimate, in order to tell steps from noise.

use super::level::{MEMORY, REPORT_INTERVAL, Smoothing};

/// A residual of this many standard deviations is a step or a burst.
const OUTLIER_DEVIATIONS: f64 = 4.0;

/// A residual of this many standard deviations is a step if it lasts for [`DRIFT_SECONDS`].
const DRIFT_DEVIATIONS: f64 = 2.5;
const DRIFT_SECONDS: f64 = 6.0 * 60.0;

/// Noise is remembered this many times as long as load, because rare bursts make most of it.
const MEMORY_FACTOR: f64 = 3.0;

/// The noise of one amount of a broker. A *residual* is a sample minus the estimate.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Noise {
    variance: f64,
    /// The variance to assume at least, from the other brokers.
    pub(super) floor: f64,
    drift: Drift,
    /// The square of the largest recent outlier. It fades with time.
    outlier: f64,
    /// The residual that the estimate left in the previous round.
    remainder: f64,
    /// The last step of the estimate, as long as it may turn out to be a burst.
    recent_step: Option<f64>,
    /// The seconds since the estimate last restarted.
    averaged_for: f64,
}

/// Consecutive residuals that are well above the estimate, or well below it.
#[derive(Clone, Copy, Debug, Default)]
struct Drift {
    seconds: f64,
    /// What they add to the variance if they end too soon for a step.
    variance: f64,
}

impl Noise {
    /// Returns the variance that was measured, without the floor.
    pub(super) const fn variance(&self) -> f64 {
        self.variance
    }

    /// Whether the samples have been off for so long that the estimate is out of date.
    pub(super) fn has_drifted(&self) -> bool {
        self.drift.seconds >= DRIFT_SECONDS
    }

    /// Returns the standard deviation of a sample.
    pub(super) fn deviation(&self) -> f64 {
        self.variance.max(self.floor).sqrt()
    }

    /// Returns the standard error of the estimate.
    pub(super) fn error(&self) -> f64 {
        let samples = 1.0 + self.averaged_for / REPORT_INTERVAL.as_secs_f64();
        self.deviation() / samples.sqrt()
    }

    /// Without any noise this is always true, so the estimate equals the last sample.
    pub(super) fn is_outlier(&self, residual: f64) -> bool {
        residual.abs() >= OUTLIER_DEVIATIONS * self.deviation() || self.ends_burst(residual)
    }

    /// Whether a residual takes back most of a recent step. An estimate that has followed a burst
    /// up must follow it down, although the burst has raised the noise.
    fn ends_burst(&self, residual: f64) -> bool {
        self.recent_step
            .is_some_and(|step| (0.5..1.5).contains(&(-residual / step)))
    }

    pub(super) fn assume_at_least(&mut self, deviation: f64) {
        self.variance = self.variance.max(deviation * deviation);
    }

    /// Limits the standard deviation to the load. Otherwise a few absurd reports, or load that has
    /// long gone, would stop all moves for days.
    pub(super) fn limit_to(&mut self, load: f64) {
        self.variance = self.variance.min(load.powi(2));
    }

    /// Records the residual of a sample before and after it entered the estimate.
    pub(super) fn record(&mut self, residual: f64, remainder: f64, smoothing: Smoothing) {
        if self.has_drifted() {
            self.drift = Drift::default();
            self.averaged_for = 0.0;
        }
        let is_outlier = self.is_outlier(residual);
        let was_followed = remainder.abs() < residual.abs() / 2.0;
        let is_drifting = residual.abs() > DRIFT_DEVIATIONS * self.deviation();
        if !is_drifting || residual * self.remainder < 0.0 {
            self.variance += std::mem::take(&mut self.drift).variance;
        }
        if self.ends_burst(residual) {
            if was_followed {
                self.recent_step = None;
            }
        } else if is_outlier {
            // One step is not noise, but recurring ones are. So an outlier counts only up to the
            // size of an earlier one, and a burst that is being ignored counts only once.
            let square = residual.powi(2).min((residual - self.remainder).powi(2));
            let limit = self
                .outlier
                .max((OUTLIER_DEVIATIONS * self.deviation()).powi(2));
            self.variance += square.min(limit) * REPORT_INTERVAL.div_duration_f64(MEMORY);
            self.outlier = self.outlier.max(square);
            if was_followed {
                self.recent_step = Some(residual);
                self.averaged_for = 0.0;
            }
        } else {
            let change = (residual.powi(2) - self.variance) * smoothing.weight / MEMORY_FACTOR;
            if is_drifting {
                self.drift.seconds += smoothing.elapsed;
                self.drift.variance += change.max(0.0);
            } else {
                self.variance += change;
            }
            self.averaged_for += smoothing.elapsed;
        }
        if self.averaged_for > MEMORY.as_secs_f64() / 2.0 {
            self.recent_step = None;
        }
        if smoothing.follows_pause() {
            self.averaged_for = 0.0;
        }
        self.outlier *= 1.0 - smoothing.weight;
        self.remainder = remainder;
    }
}
