//! Judges which strategy, or which settings of one, do better.

use crate::measures::SUMMARY;
use deedbook::sim::measures::{History, Measure};

/// The price of moving all traffic once, in points of the standard deviation.
pub(crate) const MOVE_PRICE: f64 = 1.0;

/// The smallest gain that matters in practice, in points.
const GAIN_MIN: f64 = 0.5;

/// The result of one run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Outcome {
    /// Standard deviation of the scores, in points.
    pub(crate) deviation: f64,
    /// The traffic that moved; 1 is all traffic.
    pub(crate) moved: f64,
    /// The value of each measure in `SUMMARY`, in the same order.
    pub(crate) summary: [Option<f64>; SUMMARY.len()],
}

/// The reduction in cost that one strategy or set of settings achieves over another, on the same
/// runs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Gain {
    pub(crate) runs: usize,
    /// The number of runs in which the new choice costs less.
    pub(crate) better: usize,
    /// The average reduction of the cost, in points.
    pub(crate) mean: f64,
    /// The standard error of `mean`, in points.
    pub(crate) error: f64,
}

impl Outcome {
    pub(crate) fn new(history: &History) -> Self {
        let value = |name| Measure::named(name)?.of(history);
        Self {
            deviation: value("deviation").unwrap_or(0.0),
            moved: value("moved").unwrap_or(0.0) / 100.0,
            summary: SUMMARY.map(value),
        }
    }

    /// The cost to minimise: the deviation, plus the price of the traffic that moved.
    pub(crate) fn cost(&self, move_price: f64) -> f64 {
        self.deviation + move_price * self.moved
    }
}

impl Gain {
    /// Compares the costs of the same runs.
    pub(crate) fn new(before: &[f64], after: &[f64]) -> Self {
        let gains = before
            .iter()
            .zip(after)
            .map(|(before, after)| before - after);
        let gains: Vec<f64> = gains.collect();
        let runs = gains.len().max(1) as f64;
        let mean = gains.iter().sum::<f64>() / runs;
        let squares: f64 = gains.iter().map(|gain| (gain - mean).powi(2)).sum();
        Self {
            runs: gains.len(),
            better: gains.iter().filter(|gain| **gain > 0.0).count(),
            mean,
            error: (squares / (runs - 1.0).max(1.0) / runs).sqrt(),
        }
    }

    /// Returns whether the gain is more than twice its standard error.
    pub(crate) fn is_significant(&self) -> bool {
        self.mean > 2.0 * self.error
    }

    /// Returns whether the gain is statistically significant, and at least [`GAIN_MIN`].
    pub(crate) fn is_clear(&self) -> bool {
        self.is_significant() && self.mean >= GAIN_MIN
    }

    /// Returns whether the difference is below [`GAIN_MIN`], even after adding twice its standard
    /// error.
    pub(crate) fn is_negligible(&self) -> bool {
        self.mean.abs() + 2.0 * self.error < GAIN_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gain_is_significant_only_beyond_noise() {
        let sure = Gain::new(&[5.0, 6.0, 7.0], &[3.0, 4.5, 4.5]);
        assert_eq!((sure.runs, sure.better, sure.mean), (3, 3, 2.0));
        // The squares are 0, 0.25 and 0.25; divided by 2 and by 3 runs.
        assert!((sure.error - (0.5_f64 / 6.0).sqrt()).abs() < 1e-12);
        assert!(sure.is_significant() && sure.is_clear());
        let small = Gain::new(&[5.0, 5.0], &[4.6, 4.6]);
        assert!(small.is_significant() && !small.is_clear());
        assert!(!Gain::new(&[5.0, 6.0, 7.0], &[3.0, 8.0, 7.0]).is_significant());
        assert!(!Gain::new(&[5.0], &[5.0]).is_significant());
        assert!(!Gain::new(&[], &[]).is_significant());
    }
}
