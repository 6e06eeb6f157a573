//! Applies the common growth of the cluster to one broker.
//!
//! The same factor for all would misjudge a broker that is late, or has no part in a jump
//! (`steady_broker_is_not_taken_for_noisy_when_all_others_jump`).

use super::trend::{Growth, Trend};

/// How far a broker's growth may differ from the cluster's through timing alone, as a multiple of
/// the cluster's change. Brokers measure at different times, so one report can show a whole jump
/// while the average report shows only a quarter. The difference is then three times the average
/// change.
const TIMING_FACTOR_MAX: f64 = 3.0;

/// Tracks how a broker's estimates in one resource or metric have been scaled to follow
/// cluster-wide changes of load.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scaling {
    /// The factor by which the broker's growth fell behind the cluster's in the last round; below 1
    /// if it got ahead.
    lag: Option<f64>,
    /// The factor by which the broker's load has grown in the current cluster-wide burst; `None`
    /// outside a burst.
    burst_growth: Option<f64>,
}

impl Scaling {
    /// Returns the relative error of the estimate, if the broker has merely reported a cluster-wide
    /// change earlier or later than the others.
    pub(super) fn timing_error(&self) -> f64 {
        self.lag.map_or(0.0, |lag| (lag - 1.0).abs())
    }

    /// Returns the growth factor that the estimates include, but that may still be a burst. It is 1
    /// outside a burst.
    pub(super) fn burst_growth(&self) -> f64 {
        self.burst_growth.unwrap_or(1.0)
    }

    /// Compares the broker's `own` growth with the cluster's, and returns the factor by which to
    /// scale the estimates of its bundles in this round.
    pub(super) fn observe(&mut self, own: Option<Growth>, trend: &Trend) -> f64 {
        let lag = self.lag.take().unwrap_or(1.0);
        let factor = match own {
            Some(own) if trend.is_volatile() => self.choose_factor(own, trend.growth, lag),
            _ => trend.growth,
        };

        // Catching up with an earlier round is no part of a burst that begins now.
        let at_start = if self.lag.is_some() {
            factor
        } else {
            trend.growth
        };
        let growth = match self.burst_growth {
            Some(so_far) => so_far * factor,
            // If the broker appears during a burst, its bundles have already grown with the rest.
            None => trend.earlier_burst_growth() * at_start,
        };
        self.burst_growth = trend.may_be_burst().then_some(growth);
        factor
    }

    /// Records a round in which the broker sent no report, by adding the cluster's growth to its
    /// lag. The broker's next report shows whether its load has kept up with that growth.
    pub(super) fn miss_round(&mut self, trend: &Trend) {
        self.lag = Some(self.lag.unwrap_or(1.0) * trend.growth);
        self.burst_growth = trend.may_be_burst().then_some(self.burst_growth());
    }

    fn choose_factor(&mut self, own: Growth, common: f64, lag: f64) -> f64 {
        // The broker is in step with the cluster, or is so again.
        if own.matches(common * lag) {
            return common * lag;
        }
        let factor = own.uniform_factor();
        // A broker that lags may also show the change of earlier rounds.
        let change = (common - 1.0).abs().max((common * lag - 1.0).abs());
        // The cluster has changed too little to explain the difference, which is a step.
        if own.matches(common) || (factor - common).abs() >= TIMING_FACTOR_MAX * change {
            return common;
        }
        // Only the next report shows whether the broker is late, or has no part in the jump.
        self.lag = Some(common * lag / factor);
        factor
    }
}
