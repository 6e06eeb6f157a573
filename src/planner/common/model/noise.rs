//! Measures how far samples stray from their estimate, in order to tell steps from noise.

use super::background::BURST_MEMORY;
use super::level::{MEMORY, SHORT_MEMORY, Smoothing, is_jump};
use crate::planner::input::context::REPORT_INTERVAL;

/// How many standard deviations a sample or the short-term average must be from the estimate to
/// count as an outlier.
const OUTLIER_DEVIATIONS: f64 = 4.0;

/// How many standard deviations a sample must be from the estimate to count as a step, which
/// restarts the average. On real traces most smaller outliers are bursts. An outlier that lasts
/// shows in the drift within a few rounds.
const STEP_DEVIATIONS: f64 = 8.0;

/// The standard deviation of the drift (the short-term average minus the long-term one), relative
/// to that of the samples, if each sample is independent of the one before. It follows from the two
/// time constants and the report interval.
const DRIFT_SHARE_MIN: f64 = 0.3;

/// Noise is remembered this many times as long as load, because rare bursts make most of it.
const MEMORY_FACTOR: f64 = 3.0;

/// The random variation of a broker's load in one resource or metric, on two time scales.
///
/// A *residual* is one sample minus the estimate. The *drift* is the average of the last few
/// minutes minus the estimate. A large step stands out in the first, and a small one in the second.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Noise {
    variance: f64,
    /// A lower bound for the variance, derived from the noise of the other brokers.
    pub(super) floor: f64,
    /// The highest recent value of `variance`. The peak decays exponentially, with `BURST_MEMORY`
    /// as its time constant.
    peak_variance: f64,
    drift_variance: f64,
    /// The square of the largest recent outlier. It fades with time.
    outlier: f64,
    /// The previous round's sample minus the estimate after that sample was added.
    remainder: f64,
    /// The size of the estimate's last sudden change, while that change may still turn out to be a
    /// burst.
    recent_step: Option<f64>,
    /// The seconds since the estimate last restarted.
    averaged_for: f64,
    /// The seconds between the last two rounds. A round sees one report, however long it takes.
    interval: f64,
}

impl Noise {
    /// Returns the variance that was measured, without the floor.
    pub(super) const fn variance(&self) -> f64 {
        self.variance
    }

    /// Returns the standard deviation of a sample.
    pub(super) fn deviation(&self) -> f64 {
        self.variance.max(self.floor).sqrt()
    }

    /// Returns the effective number of reports in the estimate. However old a moving average is, it
    /// is only as exact as a plain average over twice its time constant.
    fn samples(&self) -> f64 {
        let seconds = self.averaged_for.min(2.0 * MEMORY.as_secs_f64());
        1.0 + seconds / self.interval.max(REPORT_INTERVAL.as_secs_f64())
    }

    /// Returns the standard error of the estimate.
    pub(super) fn error(&self) -> f64 {
        self.deviation() / self.samples().sqrt()
    }

    /// Whether a sample that is `residual` away from the estimate should restart the average.
    /// Without any noise this is always true, so the estimate equals the last sample.
    pub(super) fn is_step(&self, residual: f64) -> bool {
        residual.abs() >= STEP_DEVIATIONS * self.deviation() || self.ends_burst(residual)
    }

    pub(super) fn is_outlier(&self, residual: f64) -> bool {
        residual.abs() >= self.tolerance() || self.ends_burst(residual)
    }

    /// Returns how far a sample may be from the estimate and still count as noise.
    pub(super) fn tolerance(&self) -> f64 {
        OUTLIER_DEVIATIONS * self.deviation()
    }

    /// Whether a sample reverses most of a recent sudden change of the estimate. An estimate that
    /// has followed a burst up must follow it down, although the burst has raised the noise.
    fn ends_burst(&self, residual: f64) -> bool {
        self.recent_step
            .is_some_and(|step| (0.5..1.5).contains(&(-residual / step)))
    }

    pub(super) fn assume_at_least(&mut self, deviation: f64) {
        self.variance = self.variance.max(deviation * deviation);
    }

    /// Rescales the noise after the load has changed by `factor`.
    ///
    /// The variance normally scales with the square of `factor`. After a sharp rise, it is capped
    /// at its earlier peak or at `factor` times its old value, whichever is higher. The load of
    /// many independent clients varies less, relative to its size, than that of a few.
    pub(super) fn scale(&mut self, factor: f64) {
        let mut square = factor.powi(2);
        if is_jump(1.0, factor) {
            square = square.min(factor.max(self.peak_variance / self.variance));
        }
        self.floor *= square;
        self.variance *= square;
        self.drift_variance *= square;
        self.outlier *= square;
        self.remainder *= factor;
        self.recent_step = self.recent_step.map(|step| step * factor);
    }

    /// Caps the measured standard deviations at `limit`.
    pub(super) fn limit_to(&mut self, limit: f64) {
        self.variance = self.variance.min(limit.powi(2));
        self.drift_variance = self.drift_variance.min(limit.powi(2));
    }

    /// Records this round's drift: the short-term average minus the estimate. Returns `true` if the
    /// drift is too large to be noise.
    ///
    /// The drift has its own variance, because some load wanders for minutes and then returns.
    /// `step_within_heavy_noise_typically_takes_at_most_twice_as_long` needs this second detector.
    pub(super) fn record_drift(&mut self, drift: f64, smoothing: Smoothing) -> bool {
        // With long rounds, a single sample makes most of the short average.
        let share = DRIFT_SHARE_MIN.max(smoothing.short_weight - smoothing.weight);
        let deviation = self.drift_variance.sqrt().max(share * self.deviation());
        let is_step = drift.abs() > OUTLIER_DEVIATIONS * deviation;
        if is_step {
            self.averaged_for = self.averaged_for.min(SHORT_MEMORY.as_secs_f64());
        }
        self.drift_variance +=
            (drift.powi(2) - self.drift_variance) * smoothing.weight / MEMORY_FACTOR;
        is_step
    }

    /// Updates the noise with one sample. `residual` is the sample minus the estimate before the
    /// sample was added, and `remainder` is that difference afterwards.
    pub(super) fn record(&mut self, residual: f64, remainder: f64, smoothing: Smoothing) {
        let is_outlier = self.is_outlier(residual);
        let was_followed = remainder.abs() < residual.abs() / 2.0;
        if self.ends_burst(residual) {
            if was_followed {
                self.recent_step = None;
            }
        } else if is_outlier {
            // One step is not noise, but recurring ones are. So an outlier counts only up to the
            // size of an earlier one, and a burst that is being ignored counts only once.
            let square = residual.powi(2).min((residual - self.remainder).powi(2));
            let limit = self.outlier.max(self.tolerance().powi(2));
            self.variance += square.min(limit) * REPORT_INTERVAL.div_duration_f64(MEMORY);
            self.outlier = self.outlier.max(square);
            if was_followed {
                self.recent_step = Some(residual);
                self.averaged_for = 0.0;
            }
        } else {
            self.variance += (residual.powi(2) - self.variance) * smoothing.weight / MEMORY_FACTOR;
            self.averaged_for += smoothing.elapsed;
        }
        if self.averaged_for > MEMORY.as_secs_f64() / 2.0 {
            self.recent_step = None;
        }
        if smoothing.follows_pause() {
            self.averaged_for = 0.0;
        }
        self.peak_variance *= (-smoothing.elapsed / BURST_MEMORY).exp();
        self.peak_variance = self.peak_variance.max(self.variance);
        self.outlier *= 1.0 - smoothing.weight;
        self.remainder = remainder;
        self.interval = smoothing.elapsed;
    }
}
