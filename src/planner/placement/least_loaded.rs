//! Safe placement by load: always on the least loaded broker, never at random.

use super::below_average::well_below_average;
use super::expected_loads::ExpectedLoads;
use super::least_long_term::long_term_messages;
use super::{Placement, UsageConfig};
use crate::ids::{BrokerId, BundleId};
use crate::planner::input::score;
use crate::planner::{BrokerLoad, ClusterLoad, Error, Mode, Weights};
use std::collections::BTreeMap;

/// Returns the least loaded candidate, in exact arithmetic. A bundle placed since the last report
/// counts as an average one; ties are broken by name.
///
/// Loads are smoothed with each report, not with each placement. Brokers without a report come
/// last.
#[derive(Clone, Debug)]
pub struct LeastLoaded {
    measure: Measure,
    smoothed: BTreeMap<BrokerId, f64>,
    expected_loads: ExpectedLoads,
}

#[derive(Clone, Copy, Debug)]
enum Measure {
    /// The weighted points of the fullest resource, smoothed by this placement.
    Usage(UsageConfig),
    /// The usage that each broker has smoothed itself, in points.
    Reported(UsageConfig),
    /// Messages per second in the long term; overloaded brokers come last.
    Messages { limit_points: f64, weights: Weights },
}

impl LeastLoaded {
    /// Creates a placement that compares brokers by their most used resource.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if a setting is out of range.
    pub fn by_usage(config: UsageConfig) -> Result<Self, Error> {
        config.check()?;
        Ok(Self::by(Measure::Usage(config)))
    }

    /// Creates a placement that compares brokers by the smoothed usage in their reports.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if a setting is out of range.
    pub fn by_reported_usage(config: UsageConfig) -> Result<Self, Error> {
        config.check()?;
        Ok(Self::by(Measure::Reported(config)))
    }

    /// Creates a placement that compares brokers by their long-term message rate. Brokers whose
    /// score exceeds `limit_points` come last.
    #[must_use]
    pub fn by_messages(limit_points: f64, weights: Weights) -> Self {
        Self::by(Measure::Messages {
            limit_points,
            weights,
        })
    }

    fn by(measure: Measure) -> Self {
        Self {
            measure,
            smoothed: BTreeMap::new(),
            expected_loads: ExpectedLoads::default(),
        }
    }

    /// Returns the candidates whose reported load is well below the average, or all if there are
    /// none. The result includes the least loaded candidate. Apache Pulsar chooses at random among
    /// these; here the arithmetic is exact.
    #[must_use]
    pub fn pool(&self, candidates: &[BrokerId]) -> Vec<BrokerId> {
        let difference = match &self.measure {
            Measure::Usage(config) | Measure::Reported(config) => config.difference_points,
            Measure::Messages { .. } => 0.0,
        };
        well_below_average(
            candidates,
            |broker| self.expected_loads.reported(broker),
            difference,
        )
    }

    /// Returns a broker's load by this placement's measure, or `None` if its report has no valid
    /// value for that measure. With `Measure::Usage`, the load is smoothed with the broker's
    /// earlier reports, unless the broker has no bundles or no messages.
    fn load(&mut self, broker: &BrokerId, broker_load: &BrokerLoad) -> Option<f64> {
        match self.measure {
            Measure::Usage(config) => {
                let now = score::score(broker_load, config.weights, Mode::Safe)?.points;
                let idle = broker_load.bundles.is_empty() || broker_load.traffic.messages() == 0.0;
                let before = self.smoothed.get(broker).filter(|_| !idle);
                let history = config.history_ratio;
                Some(before.map_or(now, |before| before * history + (1.0 - history) * now))
            }
            Measure::Reported(_) => {
                let usage = broker_load.smoothed.as_ref()?.usage;
                (usage.is_finite() && usage >= 0.0).then_some(usage * 100.0)
            }
            Measure::Messages {
                limit_points,
                weights,
            } => {
                let score = score::score(broker_load, weights, Mode::Safe);
                let overloaded = score.is_some_and(|score| score.points > limit_points);
                let messages = long_term_messages(broker_load);
                let usable = messages.is_finite() && messages >= 0.0;
                usable.then_some(if overloaded { f64::INFINITY } else { messages })
            }
        }
    }
}

impl Placement for LeastLoaded {
    fn place(&mut self, _: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let chosen = self.expected_loads.least(candidates.iter())?.clone();
        self.expected_loads.place(&chosen);
        Some(chosen)
    }

    fn observe(&mut self, load: &ClusterLoad) {
        let mut smoothed = BTreeMap::new();
        let mut reports = Vec::new();
        for (broker, broker_load) in &load.brokers {
            let points = self.load(broker, broker_load);
            smoothed.extend(points.map(|points| (broker.clone(), points)));
            reports.push((broker.clone(), points, broker_load.bundles.len()));
        }
        self.smoothed = smoothed;
        self.expected_loads.renew(reports);
    }
}
