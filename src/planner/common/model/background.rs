//! A broker's usage apart from its bundles: other programs, and the error of inferred amounts.

use super::level::{Level, Smoothing};
use super::noise::Noise;

/// A rise of a broker's unexplained usage by more than this many points may be a burst.
const BURST_POINTS: f64 = 9.0;

/// For about how many seconds a burst is expected to recur.
pub(in crate::planner) const BURST_MEMORY: f64 = 8.0 * 3600.0;

/// A broker's *background* in one resource or metric: the usage that its bundles do not explain.
/// Tracks both the sustained part and the bursts.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Background {
    level: Level,
    pub(super) noise: Noise,
    /// How far the current burst has risen above the sustained usage; 0 outside a burst.
    burst: f64,
    /// The typical height of past bursts.
    bursts: f64,
}

impl Background {
    pub(super) const fn is_known(&self) -> bool {
        self.level.is_known()
    }

    pub(super) fn value(&self) -> f64 {
        self.level.value()
    }

    /// Returns the typical height of the background's bursts, or that of the current burst if it is
    /// more than twice as high.
    pub(super) fn burst_height(&self) -> f64 {
        if self.bursts < self.burst / 2.0 {
            self.burst
        } else {
            self.bursts
        }
    }

    /// Records a sample of the background usage. `slope` is the broker's points per unit of usage.
    pub(super) fn observe(&mut self, sample: f64, slope: f64, smoothing: Smoothing) {
        if !self.level.is_known() {
            self.level = Level::new(sample);
            return;
        }
        let rise = sample - self.value();
        let is_high = rise * slope > BURST_POINTS;
        // Moves change the error of the inferred amounts on every broker. A strategy that filters
        // the background predicts by those amounts, and would oscillate if it followed each error.
        let is_filtered = smoothing.background_rounds > 0;
        let is_slight = is_filtered && (rise * slope).abs() <= BURST_POINTS;
        let stands_out = self.noise.is_outlier(rise) || is_high && self.level.is_held();
        if is_slight || !stands_out {
            self.level.average(sample, smoothing);
        } else if is_high {
            self.level
                .step(sample, smoothing.background_rounds, smoothing);
        } else {
            // A fall counts at once, or the broker would keep shedding after its load has left.
            self.level.step(sample, 0, smoothing);
        }
        // The other strategies use only the total, in which that error cancels out.
        if is_filtered || !smoothing.follows_moves {
            self.noise.record(rise, sample - self.value(), smoothing);
        }

        if self.level.is_held() {
            self.burst = self.burst.max(rise);
            return;
        }
        self.bursts = match std::mem::take(&mut self.burst) {
            // The rise has lasted, so it was no burst.
            _ if is_high => self.bursts,
            0.0 => self.bursts * (-smoothing.elapsed / BURST_MEMORY).exp(),
            burst if self.bursts < burst / 2.0 => burst,
            burst => f64::midpoint(self.bursts, burst),
        };
    }
}
