//! The cost of a move, and whether it is repaid in time.

use super::config::Config;
use crate::ids::{BundleId, Namespace};
use crate::planner::common::model::Report;
use crate::planner::{Context, KeepReason};
use std::collections::BTreeMap;

/// The smallest gain that counts, in points. A smaller one may be a rounding error.
const GAIN_MIN: f64 = 1e-3;

/// Estimates the cost of moves in one round, in seconds of disruption.
#[derive(Debug)]
pub(super) struct Prices<'a> {
    config: &'a Config,
    context: &'a Context,
    /// For each namespace, the total duration of the measured handovers in seconds, and their
    /// number.
    measured: BTreeMap<&'a Namespace, (f64, f64)>,
}

impl<'a> Prices<'a> {
    pub(super) fn new(config: &'a Config, context: &'a Context) -> Self {
        let mut measured = BTreeMap::new();
        for (bundle, took) in &context.hand_overs {
            let (sum, count) = measured.entry(bundle.namespace()).or_default();
            *sum += took.as_secs_f64();
            *count += 1.0;
        }
        Self {
            config,
            context,
            measured,
        }
    }

    /// Returns for how many seconds a move disrupts a bundle, and at least `move_seconds_min`. Uses
    /// the cost that the owner reports, or else the duration of the bundle's last handover, or else
    /// the average of its namespace.
    pub(super) fn seconds(&self, owner: &Report<'_>, bundle: &BundleId) -> f64 {
        let reported = owner
            .profile
            .and_then(|profile| profile.move_seconds.get(bundle).copied());
        let seconds = reported
            .filter(|seconds| *seconds >= 0.0)
            .or_else(|| Some(self.context.hand_overs.get(bundle)?.as_secs_f64()))
            .or_else(|| {
                self.measured
                    .get(bundle.namespace())
                    .map(|(sum, count)| sum / count)
            });
        seconds.unwrap_or(0.0).max(self.config.move_seconds_min)
    }

    /// Checks that a move that disrupts a bundle for `seconds` is repaid within the payback time.
    /// Each point of `gain` repays 10 ms of disruption per second.
    pub(super) fn check(&self, seconds: f64, gain: f64) -> Result<(), KeepReason> {
        let payback = self.config.payback.as_secs_f64();
        if gain.is_nan() || gain < GAIN_MIN {
            Err(KeepReason::WouldNotGain)
        } else if seconds * 100.0 > gain * payback {
            Err(KeepReason::TooExpensive {
                seconds,
                gain,
                payback,
            })
        } else {
            Ok(())
        }
    }
}
