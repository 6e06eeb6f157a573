//! The strategies that only unload: threshold, overload and uniform.

use super::InvalidLine;
use super::cluster::{Cluster, RoundInput};
use super::decision::Shed;
use super::line::{Compare, Line, Player};
use super::names::Names;
use super::summary::Agreement;
use super::weights::WeightSettings;
use deedbook::planner::{
    Constraints, Mode, Settings, Shedder, Weights, overload, threshold, uniform,
};
use serde::Deserialize;
use serde_json::Value;

const MIB: f64 = 1_048_576.0;

const EQUAL: Weights = Weights {
    cpu: 1.0,
    direct_memory: 1.0,
    bandwidth_in: 1.0,
    bandwidth_out: 1.0,
};

/// The settings of the threshold strategy, under Pulsar's names.
#[derive(Clone, Debug, Deserialize)]
#[serde(default)]
pub struct ThresholdSettings {
    #[serde(rename = "loadBalancerBrokerThresholdShedderPercentage")]
    pub threshold: f64,
    /// The weight of history in the smoothed usage. It is a ratio, although Pulsar calls it a
    /// percentage.
    #[serde(rename = "loadBalancerHistoryResourcePercentage")]
    pub history: f64,
    /// The least throughput that is worth unloading, in MiB per second.
    #[serde(rename = "loadBalancerBundleUnloadMinThroughputThreshold")]
    pub min_throughput: f64,
    #[serde(rename = "lowerBoundarySheddingEnabled")]
    pub lower_boundary: bool,
    #[serde(flatten)]
    pub weights: WeightSettings,
}

impl Default for ThresholdSettings {
    fn default() -> Self {
        Self {
            threshold: 10.0,
            history: 0.9,
            min_throughput: 10.0,
            lower_boundary: false,
            weights: WeightSettings::default(),
        }
    }
}

impl From<ThresholdSettings> for Settings {
    fn from(knobs: ThresholdSettings) -> Self {
        Self::Threshold(threshold::Config {
            mode: Mode::Reference,
            threshold_points: knobs.threshold,
            history_ratio: knobs.history,
            throughput_min: knobs.min_throughput * MIB,
            lower_boundary: knobs.lower_boundary,
            weights: knobs.weights.into(),
            ..threshold::Config::default()
        })
    }
}

/// The settings of the overload strategy, under Pulsar's names.
#[derive(Clone, Debug, Deserialize)]
#[serde(default)]
pub struct OverloadSettings {
    #[serde(rename = "loadBalancerBrokerOverloadedThresholdPercentage")]
    pub limit: f64,
}

impl Default for OverloadSettings {
    fn default() -> Self {
        Self { limit: 85.0 }
    }
}

impl From<OverloadSettings> for Settings {
    fn from(knobs: OverloadSettings) -> Self {
        Self::Overload(overload::Config {
            mode: Mode::Reference,
            limit_points: knobs.limit,
            // The recorded releases have no weights here: every resource counts alike.
            weights: EQUAL,
            ..overload::Config::default()
        })
    }
}

/// The settings of the uniform strategy, under Pulsar's names.
#[derive(Clone, Debug, Deserialize)]
#[serde(default)]
pub struct UniformSettings {
    /// The difference between brokers' message rates above which bundles are unloaded, in percent.
    #[serde(rename = "loadBalancerMsgRateDifferenceShedderThreshold")]
    pub rate_difference: f64,
    #[serde(rename = "loadBalancerMsgThroughputMultiplierDifferenceShedderThreshold")]
    pub throughput_factor: f64,
    /// The share of the difference in traffic to unload. It is a ratio, although Pulsar calls it a
    /// percentage.
    #[serde(rename = "maxUnloadPercentage")]
    pub max_unload_ratio: f64,
    #[serde(rename = "minUnloadMessage")]
    pub min_messages: f64,
    #[serde(rename = "minUnloadMessageThroughput")]
    pub min_throughput: f64,
    /// The most bundles to unload in a round, or -1 for no limit.
    #[serde(rename = "maxUnloadBundleNumPerShedding")]
    pub max_bundles: i64,
}

impl Default for UniformSettings {
    fn default() -> Self {
        Self {
            rate_difference: 50.0,
            throughput_factor: 4.0,
            max_unload_ratio: 0.5,
            min_messages: 1000.0,
            min_throughput: MIB,
            max_bundles: -1,
        }
    }
}

impl From<UniformSettings> for Settings {
    fn from(knobs: UniformSettings) -> Self {
        let no_limit = knobs.max_bundles == -1;
        let bundles_max = usize::try_from(knobs.max_bundles).unwrap_or(0);
        // Anything that is not above zero switches a rule off.
        Self::Uniform(uniform::Config {
            mode: Mode::Reference,
            messages_percent: knobs.rate_difference.max(0.0),
            bytes_factor: knobs.throughput_factor.max(0.0),
            unload_ratio_max: knobs.max_unload_ratio,
            message_rate_min: knobs.min_messages,
            throughput_min: knobs.min_throughput,
            bundles_max: (!no_limit).then_some(bundles_max),
            ..uniform::Config::default()
        })
    }
}

/// Whether a scenario is one of the threshold strategy.
pub(super) fn fits_threshold(line: &Line) -> bool {
    line.has_setting("loadBalancerBrokerThresholdShedderPercentage")
}

/// Whether a scenario is one of the overload strategy.
pub(super) fn fits_overload(line: &Line) -> bool {
    line.has_setting("loadBalancerBrokerOverloadedThresholdPercentage") && line.decides("unload")
}

/// Whether a scenario is one of the uniform strategy.
pub(super) fn fits_uniform(line: &Line) -> bool {
    line.has_setting("loadBalancerMsgRateDifferenceShedderThreshold")
}

pub(super) fn judge_threshold(line: &Line) -> Result<Vec<Agreement>, InvalidLine> {
    line.judge(Scene::new(ThresholdSettings::deserialize(&line.config)?)?)
}

pub(super) fn judge_overload(line: &Line) -> Result<Vec<Agreement>, InvalidLine> {
    line.judge(Scene::new(OverloadSettings::deserialize(&line.config)?)?)
}

pub(super) fn judge_uniform(line: &Line) -> Result<Vec<Agreement>, InvalidLine> {
    line.judge(Scene::new(UniformSettings::deserialize(&line.config)?)?)
}

/// A strategy in reference mode, and the state of its cluster.
#[derive(Debug)]
pub struct Scene {
    shedder: Box<dyn Shedder>,
    cluster: Cluster,
    names: Names,
}

impl Scene {
    pub fn new(knobs: impl Into<Settings>) -> Result<Self, InvalidLine> {
        Ok(Self {
            shedder: knobs.into().build()?,
            cluster: Cluster::default(),
            names: Names::default(),
        })
    }

    /// Plans one round of shedding.
    pub fn shed(&mut self, shown: RoundInput) -> Result<Shed, InvalidLine> {
        self.cluster.show(shown);
        let load = self.names.load(&self.cluster)?;
        let plan = self.shedder.plan(&load, &Constraints::default());
        let mut shed = Shed::default();
        for unload in &plan.unloads {
            let bundle = self.names.name(&unload.bundle)?.clone();
            let list = shed.unload.entry(unload.from.to_string());
            list.or_default().push(bundle);
        }
        for (broker, verdict) in &plan.brokers {
            if let Some(points) = verdict.smoothed {
                shed.usage.insert(broker.to_string(), points / 100.0);
            }
        }
        shed.check_order(&self.cluster);
        Ok(shed)
    }
}

impl Player for Scene {
    fn play(&mut self, round: &Value) -> Result<impl Compare, InvalidLine> {
        self.shed(RoundInput::deserialize(round)?)
    }
}
