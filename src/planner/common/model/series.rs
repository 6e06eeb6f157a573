//! The history of one broker in one dimension.

use super::background::Background;
use super::dimension::{Dimension, Report};
use super::level::{Level, MEMORY, Smoothing};
use super::node::Gauge;
use super::noise::Noise;
use super::scaling::Scaling;
use super::trend::Trend;
use crate::planner::common::thresholds::is_saturated;
use crate::planner::common::worth::Uncertainty;
use std::time::Duration;

/// The maximum usage that is assumed to move with a bundle, as a multiple of the load inferred from
/// its traffic.
pub(in crate::planner) const INFERENCE_FACTOR_MAX: f64 = 2.0;

/// An estimate is discarded if it stays above the reported load by this factor. That happens after
/// absurd reports or when noisy load ends: the drop then looks like noise, and the average would
/// take hours to follow it.
const OUTDATED_FACTOR: f64 = 100.0;

/// Limits the initial guess of a broker's noise. After the first minutes, the guess is capped at
/// this multiple of the largest deviation that was actually seen.
const GUESS_FACTOR_MAX: f64 = 4.0;

/// The reported amount of a bundle, with its estimate.
pub(super) struct Sample<'a> {
    pub(super) amount: f64,
    pub(super) level: &'a mut Level,
}

/// The history of one broker in one resource or metric: its noise, and the usage that its bundles
/// do not explain. The estimates of the bundles are kept separately.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Series {
    /// The noise in the total load of the broker's bundles.
    noise: Noise,
    background: Background,
    /// For how many seconds the broker has had bundles.
    observed_for: f64,
    /// The largest deviation of the bundles' total load from its estimate while the noise was being
    /// guessed.
    early_residual_max: f64,
    /// For how many seconds the estimate has exceeded the reports by [`OUTDATED_FACTOR`].
    outdated_for: f64,
    /// Whether the broker seemed throttled in the last round: both its reported usage and the usage
    /// inferred from its bundles were close to its limit.
    pub(super) is_throttled: bool,
    pub(super) scaling: Scaling,
    sums: Sums,
}

/// The totals of the reported and estimated loads of a broker's bundles in the last round.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    samples: f64,
    levels: f64,
    /// The part of the samples that is ignored as a burst.
    burst: f64,
    /// The estimated load of the biggest bundle.
    biggest: f64,
    drift: f64,
}

impl Sums {
    fn of(samples: &[Sample<'_>]) -> Self {
        let mut sums = Self::default();
        for Sample { amount, level } in samples {
            sums.samples += amount;
            sums.levels += level.value();
            sums.drift += level.drift();
            if level.value() > sums.biggest {
                sums.biggest = level.value();
            }
            if level.is_held() {
                sums.burst += amount - level.value();
            }
        }
        sums
    }
}

/// How the reported loads of a broker's bundles differ from their estimates.
#[derive(Default)]
struct Residuals {
    /// The sum of the estimates that the samples were compared with.
    levels: f64,
    total: f64,
    /// The part of `total` that comes from bundles whose load has changed only gradually.
    gradual: f64,
    squared_rises: f64,
    squared_falls: f64,
}

impl Residuals {
    fn of(samples: &[Sample<'_>]) -> Self {
        let mut residuals = Self::default();
        for Sample { amount, level } in samples.iter().filter(|sample| sample.level.is_known()) {
            let residual = amount - level.value();
            residuals.levels += level.value();
            residuals.total += residual;
            if !level.is_jump(*amount) {
                residuals.gradual += residual;
            }
            residuals.squared_rises += residual.max(0.0).powi(2);
            residuals.squared_falls += residual.min(0.0).powi(2);
        }
        residuals
    }

    /// Estimates the standard deviation of the noise from one round, using the bundles' rises or
    /// their falls, whichever are smaller. Noise causes both, while a real change of load goes in
    /// one direction.
    fn scatter(&self) -> f64 {
        (2.0 * self.squared_rises.min(self.squared_falls)).sqrt()
    }
}

impl Series {
    /// Returns the measured variance per unit of load; `None` without load.
    pub(super) fn variance_per_unit(&self) -> Option<f64> {
        (self.sums.levels > 0.0).then(|| self.noise.variance() / self.sums.levels)
    }

    /// Returns how far the total load of the broker's bundles may be from its estimate and still
    /// count as noise.
    pub(super) fn tolerance(&self) -> f64 {
        self.noise.tolerance()
    }

    /// Updates the estimates of the broker's bundles, which have already been scaled by `growth`.
    ///
    /// Steps are detected in the sum. A single bundle often changes severalfold by chance, and a
    /// step that is spread over many bundles stands out in none of them.
    pub(super) fn observe_bundles(
        &mut self,
        samples: &mut [Sample<'_>],
        growth: f64,
        trend: &Trend,
        smoothing: Smoothing,
    ) {
        if self.outdated_for >= MEMORY.as_secs_f64() / 2.0 {
            *self = Self::default();
            for sample in &mut *samples {
                *sample.level = Level::default();
            }
        }
        // Levels could not be scaled back from 0. So while all load pauses, they keep their values
        // and only do not count.
        if trend.is_idle && self.noise.deviation() > 0.0 && smoothing.history_ratio.is_none() {
            self.sums = Sums::default();
            return;
        }
        let residuals = Residuals::of(samples);
        self.noise.floor = trend.variance_per_unit * residuals.levels;
        // The measured noise keeps up with a gradual change by itself.
        if trend.is_volatile() {
            // Like the rest of the noise, the floor is scaled from the load before the change.
            self.noise.floor /= growth;
            self.noise.scale(growth);
            self.early_residual_max *= growth;
        }
        if !samples.is_empty() && self.is_learning() {
            self.guess_noise(&residuals, smoothing);
        }
        let is_outlier = self.noise.is_outlier(residuals.total);
        let is_step = match smoothing.history_ratio {
            // A configured memory has no drift that would reveal a smaller step later.
            Some(_) => is_outlier,
            None => self.noise.is_step(residuals.total),
        };
        // Bundles that have not jumped keep their history, unless they make much of the step.
        let is_broad_step = is_step && self.noise.is_outlier(residuals.gradual * 2.0);

        for Sample { amount, level } in &mut *samples {
            let amount = *amount;
            let may_be_burst = is_outlier && level.may_hold(smoothing);
            if !level.is_known() {
                **level = Level::new(amount);
            } else if level.is_jump(amount) && (is_step || may_be_burst) {
                level.step(amount, smoothing.burst_rounds, smoothing);
            } else if level.is_jump(amount) {
                level.average_jump(amount, smoothing);
            } else if is_broad_step {
                level.step(amount, 0, smoothing);
            } else {
                level.average(amount, smoothing);
            }
        }

        let mut sums = Sums::of(samples);
        let remainder = sums.samples - sums.levels;
        self.noise.record(residuals.total, remainder, smoothing);
        // A configured memory is never cut short.
        if smoothing.history_ratio.is_none() && self.noise.record_drift(sums.drift, smoothing) {
            for sample in &mut *samples {
                sample.level.catch_up();
            }
            sums = Sums::of(samples);
        }
        // A few absurd reports, or load that has long gone, would otherwise stop moves for days.
        self.noise.limit_to(sums.levels);
        self.sums = sums;
    }

    fn is_learning(&self) -> bool {
        self.observed_for < MEMORY.as_secs_f64() / 2.0
    }

    /// Guesses the noise from single rounds. Until it has been measured, every change would
    /// otherwise look like a step
    /// (`new_leader_moves_less_than_a_tenth_of_the_load_while_it_learns`).
    fn guess_noise(&mut self, residuals: &Residuals, smoothing: Smoothing) {
        self.noise.assume_at_least(residuals.scatter());
        self.early_residual_max = self.early_residual_max.max(residuals.total.abs());
        if !smoothing.follows_pause() {
            self.observed_for += smoothing.elapsed;
        }
        // Load that shifts between the bundles of a broker looks like noise, but leaves their sum
        // unchanged. Such a wrong guess would prevent moves for hours.
        if !self.is_learning() {
            self.noise
                .limit_to(GUESS_FACTOR_MAX * self.early_residual_max);
        }
    }

    /// Records the usage that the bundles of this round do not explain.
    pub(super) fn observe_background(
        &mut self,
        report: &Report<'_>,
        dimension: &Dimension,
        smoothing: Smoothing,
    ) {
        // A report from before a move still counts the usage of the bundle that left.
        if report.load.since_unload != Some(Duration::ZERO) {
            let slope = dimension.slope(report);
            let usage = dimension.usage(report).unwrap_or(self.sums.samples);
            let mut rest = usage - self.sums.samples;
            // At the limit, growing traffic is unmet demand, not a fall in the load of other
            // programs. A first report is trusted, because the broker's messages may just be cheap.
            let is_at_limit = dimension.resource().is_some() && is_saturated(usage * slope);
            if is_at_limit && self.background.is_known() {
                rest = rest.max(self.background.value());
            }
            self.is_throttled = is_at_limit && is_saturated((self.sums.samples + rest) * slope);
            self.background.observe(rest, slope, smoothing);
            let estimate = self.sums.levels + self.background.value().abs();
            self.background.noise.limit_to(estimate);

            let reported = self.sums.samples + rest.abs();
            let is_outdated = estimate > OUTDATED_FACTOR * reported;
            // Settings decide how long a configured memory or a burst lasts.
            if is_outdated && smoothing.history_ratio.is_none() && self.sums.burst == 0.0 {
                self.outdated_for += smoothing.elapsed;
            } else {
                self.outdated_for = 0.0;
            }
        }
    }

    pub(super) fn gauge(&self, report: &Report<'_>, dimension: &Dimension) -> Gauge {
        let Self {
            noise,
            background,
            sums,
            ..
        } = self;
        let lasting_share = self.scaling.burst_growth().recip();
        let lasting = sums.levels * lasting_share + background.value();
        // What looks like background may be bundles that cost more than others. At worst this
        // assumption moves too little, which the next round corrects. It does not apply to a
        // background that bursts.
        let factor_max = if dimension.is_inferred() && background.burst_height() == 0.0 {
            INFERENCE_FACTOR_MAX
        } else {
            1.0
        };
        let factor = if sums.levels > 0.0 {
            (lasting / sums.levels).clamp(0.0, factor_max * lasting_share)
        } else {
            0.0
        };
        let error = noise.error().max(self.scaling.timing_error() * sums.levels);
        let slope = dimension.slope(report);
        Gauge {
            slope,
            usage: lasting,
            surplus: dimension.usage(report).unwrap_or(lasting) - lasting,
            fixed: lasting - sums.levels * factor,
            factor,
            burst: sums.burst,
            burst_height: background.burst_height(),
            reserve: 0.0,
            biggest: sums.biggest * lasting_share,
            average: sums.levels / report.load.bundles.len().max(1) as f64,
            uncertainty: Uncertainty {
                // The background does not move, so its noise only makes the estimate less certain.
                noise: slope * lasting_share * noise.deviation(),
                error: slope * (lasting_share * error).hypot(background.noise.error()),
                ..Uncertainty::default()
            },
        }
    }
}
