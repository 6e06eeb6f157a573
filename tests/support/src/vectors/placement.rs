//! Placement by load, and round robin.

use super::InvalidLine;
use super::cluster::{Broker, Cluster, RoundInput};
use super::decision::{Figures, first, near};
use super::line::{Compare, Differences, Line, Player};
use super::names::{Names, brokers};
use super::summary::Agreement;
use super::unload::OverloadSettings;
use super::weights::WeightSettings;
use deedbook::ids::BrokerId;
use deedbook::planner::{
    BrokerLoad, ClusterLoad, LeastLongTermMessageRate, LeastReportedUsage, LeastResourceUsage,
    Placement, RoundRobin, Smoothed, UsageConfig,
};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// The seed of placement. Any seed works, because only the set from which Pulsar draws is compared.
const SEED: u64 = 1;
/// The name of the bundle to place, which does not affect the result.
const BUNDLE: &str = "u0";

/// The settings of placement by usage, under Pulsar's names.
#[derive(Clone, Debug, Deserialize)]
#[serde(default)]
pub struct UsageSettings {
    #[serde(rename = "loadBalancerAverageResourceUsageDifferenceThresholdPercentage")]
    pub difference: f64,
    /// The weight of history in the smoothed usage. It is a ratio, although Pulsar calls it a
    /// percentage.
    #[serde(rename = "loadBalancerHistoryResourcePercentage")]
    pub history: f64,
    #[serde(flatten)]
    pub weights: WeightSettings,
}

impl Default for UsageSettings {
    fn default() -> Self {
        Self {
            difference: 10.0,
            history: 0.9,
            weights: WeightSettings::default(),
        }
    }
}

impl UsageSettings {
    pub fn config(&self) -> UsageConfig {
        UsageConfig {
            difference_points: self.difference,
            history_ratio: self.history,
            weights: self.weights.into(),
        }
    }
}

/// A request for the best brokers.
#[derive(Clone, Debug, Deserialize)]
struct Question {
    candidates: Vec<String>,
    #[serde(default)]
    brokers: BTreeMap<String, Broker>,
    /// The brokers that are active from this request on.
    active: Option<Vec<String>>,
    /// The load as the brokers smoothed it; `None` if they have not reported.
    #[serde(default)]
    loads: BTreeMap<String, Option<f64>>,
}

/// The best candidates, and the usage history of all brokers.
#[derive(Debug)]
struct Best {
    best: Vec<String>,
    usage: Figures,
}

#[derive(Debug, Deserialize)]
struct RecordedBest {
    best: Vec<String>,
    usage: Option<Figures>,
}

impl Compare for Best {
    fn compare(&self, recorded: &Value) -> Result<Differences, InvalidLine> {
        let recorded = RecordedBest::deserialize(recorded)?;
        let agrees = self.best == recorded.best;
        let difference = || format!("best is {:?}, recorded {:?}", self.best, recorded.best);
        Ok(Differences {
            figures: first("usage", &self.usage, recorded.usage.as_ref(), near),
            decision: (!agrees).then(difference),
            ..Differences::default()
        })
    }
}

fn best(brokers: &[BrokerId], usage: &BTreeMap<BrokerId, f64>) -> Best {
    let usage = usage
        .iter()
        .map(|(broker, usage)| (broker.to_string(), *usage));
    Best {
        best: brokers.iter().map(ToString::to_string).collect(),
        usage: usage.collect(),
    }
}

pub(super) fn fits_long_term(line: &Line) -> bool {
    line.has_setting("loadBalancerBrokerOverloadedThresholdPercentage") && line.decides("best")
}

pub(super) fn fits_usage(line: &Line) -> bool {
    line.has_setting("loadBalancerAverageResourceUsageDifferenceThresholdPercentage")
        && line.shows("brokers")
}

pub(super) fn fits_reported(line: &Line) -> bool {
    line.has_setting("loadBalancerAverageResourceUsageDifferenceThresholdPercentage")
        && line.shows("loads")
}

pub(super) fn fits_turns(line: &Line) -> bool {
    line.decides("pick") && line.shows("candidates") && !line.shows("select")
}

pub(super) fn judge_long_term(line: &Line) -> Result<Vec<Agreement>, InvalidLine> {
    let limit = OverloadSettings::deserialize(&line.config)?.limit;
    let weights = WeightSettings::deserialize(&line.config)?.into();
    line.judge(LongTerm {
        placement: LeastLongTermMessageRate::with_limit(SEED, limit, weights),
        cluster: Cluster::default(),
        names: Names::default(),
    })
}

pub(super) fn judge_usage(line: &Line) -> Result<Vec<Agreement>, InvalidLine> {
    line.judge(Usage::new(&UsageSettings::deserialize(&line.config)?)?)
}

pub(super) fn judge_reported(line: &Line) -> Result<Vec<Agreement>, InvalidLine> {
    line.judge(Reported::new(&UsageSettings::deserialize(&line.config)?)?)
}

pub(super) fn judge_turns(line: &Line) -> Result<Vec<Agreement>, InvalidLine> {
    line.judge(Turns::after(line.initial_count)?)
}

struct LongTerm {
    placement: LeastLongTermMessageRate,
    cluster: Cluster,
    names: Names,
}

impl Player for LongTerm {
    fn play(&mut self, round: &Value) -> Result<impl Compare, InvalidLine> {
        let candidates = brokers(&Question::deserialize(round)?.candidates)?;
        self.cluster.show(RoundInput::deserialize(round)?);
        self.placement.observe(&self.names.load(&self.cluster)?);
        Ok(best(&self.placement.best(&candidates), &BTreeMap::new()))
    }
}

/// Placement by usage. A departed broker stays until the active ones are given.
pub struct Usage {
    pub placement: LeastResourceUsage,
    cluster: Cluster,
    listed: BTreeMap<String, Broker>,
    names: Names,
}

impl Usage {
    pub fn new(knobs: &UsageSettings) -> Result<Self, InvalidLine> {
        Ok(Self {
            placement: LeastResourceUsage::new(SEED, knobs.config())?,
            cluster: Cluster::default(),
            listed: BTreeMap::new(),
            names: Names::default(),
        })
    }

    fn observe(&mut self) -> Result<(), InvalidLine> {
        let cluster = Cluster {
            brokers: self.listed.clone(),
            ..self.cluster.clone()
        };
        self.placement.observe(&self.names.load(&cluster)?);
        Ok(())
    }
}

impl Player for Usage {
    fn play(&mut self, round: &Value) -> Result<impl Compare, InvalidLine> {
        let question = Question::deserialize(round)?;
        if let Some(active) = &question.active {
            self.listed.retain(|broker, _| active.contains(broker));
            self.observe()?;
        }
        self.cluster.show(RoundInput::deserialize(round)?);
        self.listed.extend(self.cluster.brokers.clone());
        self.observe()?;
        let chosen = self.placement.best(&brokers(&question.candidates)?);
        Ok(best(&chosen, self.placement.usage()))
    }
}

/// Placement by the load that the brokers smooth themselves.
pub struct Reported {
    placement: LeastReportedUsage,
}

impl Reported {
    pub fn new(knobs: &UsageSettings) -> Result<Self, InvalidLine> {
        let placement = LeastReportedUsage::new(SEED, knobs.config())?;
        Ok(Self { placement })
    }

    /// The best of these candidates.
    pub fn best(
        &mut self,
        loads: &BTreeMap<String, Option<f64>>,
        candidates: &[String],
    ) -> Result<Vec<BrokerId>, InvalidLine> {
        let mut load = ClusterLoad::default();
        for (broker, usage) in loads {
            let smoothed = usage.map(|usage| Smoothed {
                usage,
                ..Smoothed::default()
            });
            let report = BrokerLoad {
                smoothed,
                ..BrokerLoad::default()
            };
            load.brokers.insert(BrokerId::new(broker)?, report);
        }
        self.placement.observe(&load);
        Ok(self.placement.best(&brokers(candidates)?))
    }
}

impl Player for Reported {
    fn play(&mut self, round: &Value) -> Result<impl Compare, InvalidLine> {
        let question = Question::deserialize(round)?;
        let chosen = self.best(&question.loads, &question.candidates)?;
        Ok(best(&chosen, &BTreeMap::new()))
    }
}

/// Round-robin placement.
pub struct Turns {
    pub placement: RoundRobin,
    names: Names,
}

impl Turns {
    pub fn after(turns: u32) -> Result<Self, InvalidLine> {
        Ok(Self {
            placement: RoundRobin::after(turns),
            names: Names::default(),
        })
    }

    /// The next of these candidates in round-robin order.
    pub fn next(&mut self, candidates: &[String]) -> Result<Option<String>, InvalidLine> {
        let candidates: Result<Vec<_>, _> = candidates.iter().map(BrokerId::new).collect();
        let chosen = self
            .placement
            .place(&self.names.bundle(BUNDLE)?, &candidates?);
        Ok(chosen.map(|broker| broker.to_string()))
    }
}

struct Pick(Option<String>);

#[derive(Debug, Deserialize)]
struct RecordedPick {
    pick: Option<String>,
}

impl Player for Turns {
    fn play(&mut self, round: &Value) -> Result<impl Compare, InvalidLine> {
        self.next(&Question::deserialize(round)?.candidates)
            .map(Pick)
    }
}

impl Compare for Pick {
    fn compare(&self, recorded: &Value) -> Result<Differences, InvalidLine> {
        let RecordedPick { pick } = RecordedPick::deserialize(recorded)?;
        let difference = || format!("it goes to {:?}, recorded {pick:?}", self.0);
        Ok(Differences {
            decision: (self.0 != pick).then(difference),
            ..Differences::default()
        })
    }
}
