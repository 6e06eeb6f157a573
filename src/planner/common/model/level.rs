//! The estimate of one sustained load: a moving average that restarts at a *step*, which is a
//! change too large to be noise.

use super::dimension::AMOUNT_MAX;
use crate::planner::input::context::REPORT_INTERVAL;
use std::time::Duration;

/// The time constant of the moving averages of load and noise.
pub(super) const MEMORY: Duration = Duration::from_secs(20 * 60);

/// The time constant of the second average, which reveals steps that single samples hide.
/// Without it, a step in heavy noise would take about [`MEMORY`] to show.
pub(super) const SHORT_MEMORY: Duration = Duration::from_secs(3 * 60);

/// The relative difference up to which an estimate counts as equal to the reported value. Estimates
/// have only single precision.
pub(super) const ROUNDING: f64 = 1e-5;

/// The factor by which a load must rise or fall for the change to count as a *jump*.
const JUMP_FACTOR: f64 = 1.6;

pub(super) fn is_jump(before: f64, after: f64) -> bool {
    after > before * JUMP_FACTOR || after * JUMP_FACTOR < before
}

/// The weights and burst filters with which one round's samples enter the moving averages.
#[derive(Clone, Copy, Debug)]
pub(in crate::planner) struct Smoothing {
    /// The seconds since the previous round.
    pub(in crate::planner) elapsed: f64,
    /// The weight of this round's sample in the moving average over [`MEMORY`].
    pub(super) weight: f64,
    /// The weight of this round's sample in the moving average over [`SHORT_MEMORY`].
    pub(super) short_weight: f64,
    /// Whether a bundle has changed its broker since the previous round.
    pub(super) follows_moves: bool,
    /// The configured weight that each round gives to the previous average. If it is set, it is
    /// used instead of the time constant [`MEMORY`].
    pub(in crate::planner) history_ratio: Option<f64>,
    /// For how many rounds the jump of a bundle is ignored as a possible burst.
    pub(in crate::planner) burst_rounds: u16,
    /// For how many rounds a sharp rise in the load of other programs is ignored as a possible
    /// burst.
    pub(in crate::planner) background_rounds: u16,
}

impl Smoothing {
    /// Returns the default smoothing for a round `elapsed` after the previous one. It averages over
    /// [`MEMORY`], and follows large changes at once.
    pub(in crate::planner) fn after(elapsed: Option<Duration>) -> Self {
        let elapsed = elapsed
            .unwrap_or(REPORT_INTERVAL)
            .max(Duration::from_millis(1));
        Self {
            elapsed: elapsed.as_secs_f64(),
            weight: 1.0 - (-elapsed.div_duration_f64(MEMORY)).exp(),
            short_weight: 1.0 - (-elapsed.div_duration_f64(SHORT_MEMORY)).exp(),
            follows_moves: false,
            history_ratio: None,
            burst_rounds: 0,
            background_rounds: 0,
        }
    }

    /// Returns whether more than half of `MEMORY` has passed since the previous round. Nothing was
    /// observed during such a pause, so it must not count towards the age of an estimate.
    pub(super) const fn follows_pause(&self) -> bool {
        self.elapsed > MEMORY.as_secs_f64() / 2.0
    }
}

/// A moving average that estimates a sustained load. The struct is kept small, because each bundle
/// has one for each resource or metric.
#[derive(Clone, Copy, Debug)]
pub(super) struct Level {
    /// The long-term average, or NaN before the first sample.
    value: f32,
    /// The average over [`SHORT_MEMORY`].
    recent: f32,
    /// The seconds since the first sample of the average.
    age: f32,
    /// For how many rounds in a row samples were ignored as a burst.
    held_rounds: u16,
}

impl Default for Level {
    fn default() -> Self {
        Self::new(f64::NAN)
    }
}

impl Level {
    pub(super) const fn new(sample: f64) -> Self {
        Self {
            value: sample as f32,
            recent: sample as f32,
            age: 0.0,
            held_rounds: 0,
        }
    }

    pub(super) const fn is_known(self) -> bool {
        !self.value.is_nan()
    }

    pub(super) fn value(self) -> f64 {
        if self.is_known() {
            self.value.into()
        } else {
            0.0
        }
    }

    /// Whether the last sample was ignored as a burst.
    pub(super) const fn is_held(self) -> bool {
        self.held_rounds > 0
    }

    /// Whether a jump in this round would still be ignored as a burst.
    pub(super) const fn may_hold(self, smoothing: Smoothing) -> bool {
        self.held_rounds < smoothing.burst_rounds
    }

    pub(super) fn is_jump(self, sample: f64) -> bool {
        is_jump(self.value(), sample)
    }

    /// Multiplies the estimate by a factor, up to the largest valid amount. The factor may come
    /// from other bundles that were almost idle, so the product could otherwise be infinite.
    pub(super) fn scale(&mut self, factor: f64) {
        // Unlike `min`, `clamp` leaves an unknown level unknown.
        let scaled = |amount: f32| (f64::from(amount) * factor).clamp(0.0, AMOUNT_MAX) as f32;
        self.value = scaled(self.value);
        self.recent = scaled(self.recent);
    }

    /// Returns the short-term average minus the long-term one.
    pub(super) fn drift(self) -> f64 {
        f64::from(self.recent - self.value)
    }

    /// Replaces the long-term average with the short-term one, which forgets all but the last few
    /// minutes.
    pub(super) const fn catch_up(&mut self) {
        self.value = self.recent;
        self.age = self.age.min(SHORT_MEMORY.as_secs_f32());
    }

    /// Adds a sample to the average. At first all samples get equal weight, because exponential
    /// weights would let the first one dominate for a long time.
    pub(super) fn average(&mut self, sample: f64, smoothing: Smoothing) {
        let age = f64::from(self.age) + smoothing.elapsed;
        let weight = match smoothing.history_ratio {
            Some(ratio) => 1.0 - ratio,
            None => smoothing
                .weight
                .max(smoothing.elapsed / (age + smoothing.elapsed)),
        };
        self.value = (self.value() + (sample - self.value()) * weight) as f32;
        self.recent += (sample as f32 - self.recent) * weight.max(smoothing.short_weight) as f32;
        self.age = if smoothing.follows_pause() {
            0.0
        } else {
            age as f32
        };
        self.held_rounds = 0;
    }

    /// Adds a sample that differs sharply from the estimate but is within the noise, as with
    /// recurring bursts. A configured `history_ratio` can be too low to filter bursts, so such
    /// samples are averaged over at least [`MEMORY`].
    pub(super) fn average_jump(&mut self, sample: f64, mut smoothing: Smoothing) {
        let held_rounds = self.held_rounds;
        if smoothing.history_ratio.is_none() || smoothing.burst_rounds == 0 {
            self.average(sample, smoothing);
        } else if held_rounds < smoothing.burst_rounds {
            let long_memory = 1.0 - smoothing.weight;
            smoothing.history_ratio = smoothing.history_ratio.map(|ratio| ratio.max(long_memory));
            self.average(sample, smoothing);
            self.held_rounds = held_rounds + 1;
        } else {
            *self = Self::new(sample);
        }
    }

    /// Handles a sample that differs too much to be noise. Ignores it as a possible burst for
    /// `burst_rounds` rounds, and then restarts the average at it.
    pub(super) fn step(&mut self, sample: f64, burst_rounds: u16, smoothing: Smoothing) {
        if self.held_rounds < burst_rounds {
            self.held_rounds += 1;
        } else if burst_rounds == 0 && smoothing.history_ratio.is_some() {
            // A configured ratio applies to everything but a jump that has outlasted a burst.
            self.average(sample, smoothing);
        } else {
            *self = Self::new(sample);
        }
    }
}
