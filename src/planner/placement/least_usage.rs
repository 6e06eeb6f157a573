//! Placement by the fullest resource of each broker.

use super::below_average::well_below_average;
use super::{AtRandom, Placement};
use crate::ids::{BrokerId, BundleId};
use crate::planner::error::check_numbers;
use crate::planner::input::score;
use crate::planner::{BrokerLoad, ClusterLoad, Error, Mode, Weights};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The settings of placement by load. The defaults are those of Apache Pulsar 5.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UsageConfig {
    /// A broker is a good destination if it is this many points below the average. Default: 10.
    pub difference_points: f64,
    /// The weight of the history in a broker's load. Default: 0.9.
    pub history_ratio: f64,
    /// The weight of each resource in a broker's load. Default: [`Weights::default()`].
    pub weights: Weights,
}

impl UsageConfig {
    fn best(&self, candidates: &[BrokerId], usage: &BTreeMap<BrokerId, f64>) -> Vec<BrokerId> {
        let difference = self.difference_points / 100.0;
        well_below_average(candidates, |broker| usage.get(broker).copied(), difference)
    }
}

impl Default for UsageConfig {
    fn default() -> Self {
        Self {
            difference_points: 10.0,
            history_ratio: 0.9,
            weights: Weights::default(),
        }
    }
}

check_numbers!(UsageConfig: difference_points, history_ratio; weights);

/// Returns a random one of the candidates whose load is well below their average; any candidate if
/// there are none.
///
/// Smooths the load of the candidates with each placement, so the history is one of placements, not
/// of time. A broker without bundles or messages has just started and has no history. Like Apache
/// Pulsar's `LeastResourceUsageWithWeight` of the modular load manager.
///
/// Like Pulsar, it computes loads in single precision, so a broker exactly at the threshold may be
/// left out: of the loads 10, 30 and 80, only the first qualifies.
/// [`LeastLoaded::pool`](crate::planner::LeastLoaded::pool) is exact.
#[derive(Clone, Debug, Default)]
pub struct LeastResourceUsage {
    config: UsageConfig,
    random: AtRandom,
    reported: BTreeMap<BrokerId, Reported>,
    usage: BTreeMap<BrokerId, f64>,
}

/// The parts of a broker's load report that `LeastResourceUsage` needs.
#[derive(Clone, Copy, Debug)]
struct Reported {
    /// The weighted usage of the broker's most used resource, where 1.0 is fully used.
    usage: f64,
    /// Whether the broker has no bundles or no messages, so that its history is ignored.
    is_new: bool,
}

impl LeastResourceUsage {
    /// Creates the placement without any load. The random seed breaks ties.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if a setting is out of range.
    pub fn new(seed: u64, config: UsageConfig) -> Result<Self, Error> {
        config.check()?;
        Ok(Self {
            config,
            random: AtRandom::new(seed),
            ..Self::default()
        })
    }

    /// Returns the smoothed load of every broker that was a candidate; 1.0 is a fully used
    /// resource.
    #[must_use]
    pub const fn usage(&self) -> &BTreeMap<BrokerId, f64> {
        &self.usage
    }

    /// Updates the moving average of each candidate's load, and returns the candidates among which
    /// the placement chooses: those well below the average, or all if there are none.
    pub fn best(&mut self, candidates: &[BrokerId]) -> Vec<BrokerId> {
        let history = self.config.history_ratio;
        for broker in candidates {
            let Some(reported) = self.reported.get(broker) else {
                continue;
            };
            let now = reported.usage;
            let before = self.usage.get(broker).filter(|_| !reported.is_new);
            let usage = before.map_or(now, |before| before * history + (1.0 - history) * now);
            self.usage.insert(broker.clone(), usage);
        }
        self.config.best(candidates, &self.usage)
    }
}

impl Placement for LeastResourceUsage {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let best = self.best(candidates);
        self.random.place(bundle, &best)
    }

    fn observe(&mut self, load: &ClusterLoad) {
        let weights = self.config.weights;
        let reported = |report: &BrokerLoad| Reported {
            usage: score::score(report, weights, Mode::Reference)
                .map_or(0.0, |score| score.ratio()),
            is_new: report.bundles.is_empty()
                || (report.traffic.message_rate_in == 0.0
                    && report.traffic.message_rate_out == 0.0),
        };
        let brokers = load.brokers.iter();
        self.reported = brokers
            .map(|(id, report)| (id.clone(), reported(report)))
            .collect();
        self.usage
            .retain(|broker, _| load.brokers.contains_key(broker));
    }
}

/// Places a bundle on a random candidate whose load is well below the average, or on any candidate
/// if there is none. Unlike [`LeastResourceUsage`], it uses the load that brokers smooth
/// themselves. A candidate without a report never counts as below the average.
///
/// Like Apache Pulsar's `LeastResourceUsageWithWeight` of the extensible load manager.
#[derive(Clone, Debug, Default)]
pub struct LeastReportedUsage {
    config: UsageConfig,
    random: AtRandom,
    usage: BTreeMap<BrokerId, f64>,
}

impl LeastReportedUsage {
    /// Creates the placement without any load. The random seed breaks ties. Ignores the history and
    /// the weights: the brokers have smoothed their reports already.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if a setting is out of range.
    pub fn new(seed: u64, config: UsageConfig) -> Result<Self, Error> {
        config.check()?;
        Ok(Self {
            config,
            random: AtRandom::new(seed),
            usage: BTreeMap::new(),
        })
    }

    /// Returns the candidates among which the placement chooses: those whose load is well below the
    /// average, or all if there are none.
    #[must_use]
    pub fn best(&self, candidates: &[BrokerId]) -> Vec<BrokerId> {
        self.config.best(candidates, &self.usage)
    }
}

impl Placement for LeastReportedUsage {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        self.random.place(bundle, &self.best(candidates))
    }

    fn observe(&mut self, load: &ClusterLoad) {
        let reported = load.brokers.iter().filter_map(|(broker, report)| {
            let smoothed = report.smoothed.as_ref()?;
            Some((broker.clone(), smoothed.usage))
        });
        self.usage = reported.collect();
    }
}
