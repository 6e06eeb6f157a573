//! The lasting part of one amount: a moving average that restarts at a step.

use super::dimension::AMOUNT_MAX;
use crate::planner::input::context::REPORT_INTERVAL;
use std::time::Duration;

/// The time constant of the moving averages of load and noise.
pub(super) const MEMORY: Duration = Duration::from_secs(20 * 60);

/// The time constant of the second average, which reveals steps that single samples hide.
/// Without it, a step in heavy noise would take about [`MEMORY`] to show.
pub(super) const SHORT_MEMORY: Duration = Duration::from_secs(3 * 60);

/// Levels have single precision. An estimate within this share of a report is that report.
pub(super) const ROUNDING: f64 = 1e-5;

/// An amount that changes by more than this factor has jumped.
const JUMP_FACTOR: f64 = 1.6;

pub(super) fn is_jump(before: f64, after: f64) -> bool {
    after > before * JUMP_FACTOR || after * JUMP_FACTOR < before
}

/// How the samples of one round enter the estimate.
#[derive(Clone, Copy, Debug)]
pub(in crate::planner) struct Smoothing {
    /// The seconds since the previous round.
    pub(in crate::planner) elapsed: f64,
    /// The share of [`MEMORY`] that this round replaces.
    pub(super) weight: f64,
    /// The same for [`SHORT_MEMORY`].
    pub(super) short_weight: f64,
    /// Whether a bundle has changed its broker since the previous round.
    pub(super) follows_moves: bool,
    /// A configured weight of history in each round. It replaces [`MEMORY`].
    pub(in crate::planner) history_ratio: Option<f64>,
    /// For how many rounds the jump of a bundle is ignored as a possible burst.
    pub(in crate::planner) burst_rounds: u16,
    /// The same for the load of other programs.
    pub(in crate::planner) background_rounds: u16,
}

impl Smoothing {
    /// Averages over [`MEMORY`], and follows steps at once.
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

    /// Whether the previous round was so long ago that this one dominates the average. The time
    /// between them was not observed, so it must not make the estimate seem reliable.
    pub(super) const fn follows_pause(&self) -> bool {
        self.elapsed > MEMORY.as_secs_f64() / 2.0
    }
}

/// The lasting part of an amount. Small, because each bundle has one in each dimension.
#[derive(Clone, Copy, Debug)]
pub(super) struct Level {
    /// Not a number before the first sample.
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

    /// Multiplies it by a factor, up to the largest valid amount. The factor may come from other
    /// bundles that were almost idle, so the product could otherwise be infinite.
    pub(super) fn scale(&mut self, factor: f64) {
        // Unlike `min`, `clamp` leaves an unknown level unknown.
        let scaled = |amount: f32| (f64::from(amount) * factor).clamp(0.0, AMOUNT_MAX) as f32;
        self.value = scaled(self.value);
        self.recent = scaled(self.recent);
    }

    /// Returns by how much the last few minutes exceed the average.
    pub(super) fn drift(self) -> f64 {
        f64::from(self.recent - self.value)
    }

    /// Forgets all but the last few minutes.
    pub(super) const fn catch_up(&mut self) {
        self.value = self.recent;
        self.age = self.age.min(SHORT_MEMORY.as_secs_f32());
    }

    /// Adds a sample to the average. A young average weighs all its samples equally, or the first
    /// one would dominate it for the whole memory.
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

    /// Adds a jump that does not stand out from the noise, as when bursts recur. A configured ratio
    /// may be too low to filter bursts, so they are averaged over at least [`MEMORY`].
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

    /// Restarts the average at a sample, once the change has outlasted a burst.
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
