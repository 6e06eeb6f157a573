//! Measures how even the loads of all brokers are.

use super::config::Config;
use super::reason::Uneven;
use crate::planner::input::score;

/// How even the loads of all brokers are; 1.0 is a fully used resource.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Statistics {
    /// The average load of the brokers; 1.0 is a fully used resource.
    pub average: f64,
    /// The standard deviation of the brokers' loads; 1.0 is a fully used resource.
    pub deviation: f64,
}

/// The load of the most or the least loaded broker.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Extreme {
    /// The broker's resource usage; 1.0 is a fully used resource.
    pub(super) usage: f64,
    /// The broker's traffic, in bytes per second.
    pub(super) throughput: f64,
}

impl Statistics {
    /// Computes the statistics in exact arithmetic, independent of the order of the loads.
    pub(super) fn from_loads(loads: impl Iterator<Item = f64> + Clone) -> Self {
        let average = score::average(loads.clone());
        let squares = loads.map(|load| (load - average) * (load - average));
        let deviation = score::average(squares).sqrt();
        Self { average, deviation }
    }

    /// Computes the statistics from the sum of the loads and the sum of their squares, as Apache
    /// Pulsar does.
    pub(super) fn from_sums(sum: f64, squares: f64, count: f64) -> Self {
        let average = sum / count;
        let deviation = (squares / count - average * average).sqrt();
        Self { average, deviation }
    }

    /// Returns why bundles should move from the most loaded broker to the least loaded one; `None`
    /// if the cluster is even.
    pub(super) fn uneven(&self, top: Extreme, bottom: Extreme, config: &Config) -> Option<Uneven> {
        let share = config.underloaded_share();
        let underloaded =
            bottom.usage < self.average * share || bottom.throughput < top.throughput * share;
        let overloaded = top.usage > config.limit_points / 100.0
            && top.usage > self.average + config.deviation_target;
        if self.deviation > config.deviation_target {
            Some(Uneven::Deviation)
        } else if underloaded {
            Some(Uneven::Underloaded)
        } else if overloaded {
            Some(Uneven::Overloaded)
        } else {
            None
        }
    }
}
