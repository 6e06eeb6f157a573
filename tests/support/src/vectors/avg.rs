//! The avg strategy: rounds of shedding, and placement requests.

use super::InvalidLine;
use super::cluster::{Cluster, RoundInput};
use super::decision::Shed;
use super::line::{Compare, Differences, Line, Player};
use super::names::{Names, brokers};
use super::summary::Agreement;
use super::weights::WeightSettings;
use deedbook::planner::avg::{AvgShedder, Config};
use deedbook::planner::{Constraints, Mode, Placement, Plan, Shedder, Sticky};
use serde::Deserialize;
use serde_json::Value;

/// The seed of placement. Any seed works: where Pulsar draws at random, every candidate counts as a
/// match.
const SEED: u64 = 1;

/// Returns whether a scenario was recorded with the avg strategy.
pub(super) fn fits(line: &Line) -> bool {
    line.has_setting("loadBalancerAvgShedderLowThreshold")
}

/// Judges all rounds of a scenario.
pub(super) fn judge(line: &Line) -> Result<Vec<Agreement>, InvalidLine> {
    let knobs = RecordedSettings::deserialize(&line.config)?;
    line.judge(Scene {
        avg: Avg::new(&knobs)?,
        cluster: Cluster::default(),
        choices: Vec::new(),
    })
}

/// The state of a scenario during its replay.
struct Scene {
    avg: Avg,
    cluster: Cluster,
    /// Our placement in each round; `None` for rounds without a request.
    choices: Vec<Option<String>>,
}

/// A placement request.
#[derive(Clone, Debug, Deserialize)]
struct Question {
    select: String,
    candidates: Vec<String>,
}

/// Our decision in a round.
enum Decided<'a> {
    Shed(Box<Shed>),
    Choice(Choice<'a>),
}

/// Our answer to a placement request.
struct Choice<'a> {
    question: Question,
    ours: Option<String>,
    /// All choices so far, by round.
    choices: &'a [Option<String>],
}

/// The recorded answer to a placement request.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum RecordedChoice {
    /// Pulsar chose this broker.
    Pick(String),
    /// Pulsar chose a random candidate, and remembers it.
    Random(bool),
    /// Pulsar repeated its choice from the round with this index. If that broker is no candidate,
    /// it chose a random one, and remembers it.
    StickyOrRandom(usize),
}

impl Player for Scene {
    fn play(&mut self, round: &Value) -> Result<impl Compare, InvalidLine> {
        if round.get("select").is_none() {
            self.choices.push(None);
            self.cluster.show(RoundInput::deserialize(round)?);
            let shed = self.avg.shed(&self.cluster)?;
            return Ok(Decided::Shed(Box::new(shed)));
        }
        let question = Question::deserialize(round)?;
        let ours = self.avg.place(&question.select, &question.candidates)?;
        self.choices.push(ours.clone());
        Ok(Decided::Choice(Choice {
            question,
            ours,
            choices: &self.choices,
        }))
    }
}

impl Compare for Decided<'_> {
    fn compare(&self, recorded: &Value) -> Result<Differences, InvalidLine> {
        match self {
            Self::Shed(shed) => shed.compare(recorded),
            Self::Choice(choice) => choice.compare(recorded),
        }
    }
}

impl Compare for Choice<'_> {
    fn compare(&self, recorded: &Value) -> Result<Differences, InvalidLine> {
        let recorded = RecordedChoice::deserialize(recorded)?;
        let Question { select, candidates } = &self.question;
        // Whatever was decided before, our choice must be one of the candidates.
        let Some(ours) = self.ours.as_ref().filter(|ours| candidates.contains(ours)) else {
            return Ok(Differences {
                figures: Some(format!("{select} goes to none of the candidates")),
                ..Differences::default()
            });
        };
        let only = match &recorded {
            RecordedChoice::Pick(broker) => Some(broker),
            RecordedChoice::Random(_) => None,
            RecordedChoice::StickyOrRandom(earlier) => self
                .choices
                .get(*earlier)
                .and_then(Option::as_ref)
                .filter(|earlier| candidates.contains(earlier)),
        };
        let agrees = only.is_none_or(|only| only == ours);
        let difference = || format!("{select} goes to {ours}, recorded {recorded:?}");
        Ok(Differences {
            decision: (!agrees).then(difference),
            ..Differences::default()
        })
    }
}

/// The settings of the avg strategy, under Pulsar's names. The defaults are those of Pulsar's
/// releases 3 and 4.
#[derive(Clone, Debug, Deserialize)]
#[serde(default)]
pub struct RecordedSettings {
    #[serde(rename = "loadBalancerAvgShedderLowThreshold")]
    pub low_threshold: f64,
    #[serde(rename = "loadBalancerAvgShedderHighThreshold")]
    pub high_threshold: f64,
    #[serde(rename = "loadBalancerAvgShedderHitCountLowThreshold")]
    pub hit_count_low: i32,
    #[serde(rename = "loadBalancerAvgShedderHitCountHighThreshold")]
    pub hit_count_high: i32,
    /// The share of a pair's difference in traffic to unload. It is a ratio, although Pulsar calls
    /// it a percentage.
    #[serde(rename = "maxUnloadPercentage")]
    pub max_unload_ratio: f64,
    #[serde(rename = "minUnloadMessage")]
    pub min_unload_messages: f64,
    #[serde(rename = "minUnloadMessageThroughput")]
    pub min_unload_throughput: f64,
    #[serde(flatten)]
    pub weights: WeightSettings,
}

impl Default for RecordedSettings {
    fn default() -> Self {
        Self {
            low_threshold: 15.0,
            high_threshold: 40.0,
            hit_count_low: 8,
            hit_count_high: 2,
            max_unload_ratio: 0.2,
            min_unload_messages: 1000.0,
            min_unload_throughput: 1_048_576.0,
            weights: WeightSettings::default(),
        }
    }
}

impl RecordedSettings {
    fn config(&self) -> Config {
        // Differences and counts are never negative, so a bound below zero is as good as zero.
        let count = |bound: i32| u32::try_from(bound).unwrap_or(0);
        Config {
            mode: Mode::Reference,
            low_threshold_points: self.low_threshold.max(0.0),
            high_threshold_points: self.high_threshold.max(0.0),
            low_hits: count(self.hit_count_low),
            high_hits: count(self.hit_count_high),
            unload_ratio_max: self.max_unload_ratio,
            message_rate_min: self.min_unload_messages,
            throughput_min: self.min_unload_throughput,
            weights: self.weights.into(),
            ..Config::default()
        }
    }
}

/// The avg strategy in reference mode, for both shedding and placement.
#[derive(Debug)]
pub struct Avg {
    shedder: AvgShedder,
    placement: Sticky,
    names: Names,
}

impl Avg {
    pub fn new(knobs: &RecordedSettings) -> Result<Self, InvalidLine> {
        Ok(Self {
            shedder: AvgShedder::new(knobs.config())?,
            placement: Sticky::new(SEED),
            names: Names::default(),
        })
    }

    /// Plans one round of shedding, and passes its destinations to the placement.
    pub fn shed(&mut self, cluster: &Cluster) -> Result<Shed, InvalidLine> {
        let load = self.names.load(cluster)?;
        let plan = self.shedder.plan(&load, &Constraints::default());
        self.placement.adopt(&plan);
        let mut shed = self.decision(&plan)?;
        shed.check_order(cluster);
        Ok(shed)
    }

    fn decision(&self, plan: &Plan) -> Result<Shed, InvalidLine> {
        let mut shed = Shed::default();
        for planned in &plan.moves {
            let bundle = self.names.name(&planned.bundle)?;
            let destination = planned.to.to_string();
            shed.placement.insert(bundle.clone(), destination);
            let unloaded = shed.unload.entry(planned.from.to_string());
            unloaded.or_default().push(bundle.clone());
        }
        for (broker, counts) in self.shedder.hits() {
            let maps = [
                (&mut shed.hits_low, counts.low),
                (&mut shed.hits_high, counts.high),
            ];
            for (map, count) in maps.into_iter().filter(|(_, count)| *count > 0) {
                map.insert(broker.to_string(), count.into());
            }
        }
        for (broker, verdict) in &plan.brokers {
            if let Some(score) = &verdict.score {
                shed.scores.insert(broker.to_string(), score.points);
            }
        }
        Ok(shed)
    }

    /// Answers a placement request.
    pub fn place(
        &mut self,
        bundle: &str,
        candidates: &[String],
    ) -> Result<Option<String>, InvalidLine> {
        let bundle = self.names.bundle(bundle)?;
        let brokers = brokers(candidates)?;
        let chosen = self.placement.place(&bundle, &brokers);
        Ok(chosen.map(|broker| broker.to_string()))
    }
}
