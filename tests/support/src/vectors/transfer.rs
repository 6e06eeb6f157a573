//! The transfer strategy.

use super::InvalidLine;
use super::decision::near;
use super::line::{Compare, Differences, Line, Player};
use super::names::{Names, traffic};
use super::summary::Agreement;
use deedbook::ids::BrokerId;
use deedbook::planner::transfer::{Config, Skip, Statistics, TransferShedder, Uneven};
use deedbook::planner::{
    BrokerLoad, BundleLoad, ClusterLoad, Constraints, Mode, Plan, Shedder, Smoothed, Trigger,
};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The settings of the transfer strategy, under Pulsar's names.
#[derive(Clone, Debug, Deserialize)]
#[serde(default)]
pub struct RecordedSettings {
    #[serde(rename = "loadBalancerBrokerLoadTargetStd")]
    pub target_std: f64,
    #[serde(rename = "loadBalancerSheddingConditionHitCountThreshold")]
    pub hit_count: u32,
    #[serde(rename = "loadBalancerTransferEnabled")]
    pub transfer: bool,
    #[serde(rename = "loadBalancerMaxNumberOfBrokerSheddingPerCycle")]
    pub max_brokers: usize,
    #[serde(rename = "loadBalanceSheddingDelayInSeconds")]
    pub delay_s: u64,
    #[serde(rename = "loadBalancerBrokerLoadDataTTLInSeconds")]
    pub ttl_s: u64,
    /// The usage above which a broker is overloaded, in percent.
    #[serde(rename = "loadBalancerBrokerOverloadedThresholdPercentage")]
    pub overloaded: f64,
    #[serde(rename = "loadBalancerDebugModeEnabled")]
    pub debug: bool,
}

impl Default for RecordedSettings {
    fn default() -> Self {
        Self {
            target_std: 0.25,
            hit_count: 3,
            transfer: true,
            max_brokers: 3,
            delay_s: 180,
            ttl_s: 1800,
            overloaded: 85.0,
            debug: false,
        }
    }
}

impl RecordedSettings {
    pub fn config(&self) -> Config {
        Config {
            mode: Mode::Reference,
            deviation_target: self.target_std,
            rounds_exceeded: self.hit_count,
            transfer: self.transfer,
            brokers_max: self.max_brokers,
            delay: Duration::from_secs(self.delay_s),
            report_age_max: Duration::from_secs(self.ttl_s),
            limit_points: self.overloaded,
            count_swaps: self.debug,
            ..Config::default()
        }
    }
}

/// A broker's report in a round.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Broker {
    /// The broker's smoothed usage, or `None` if it has not reported.
    pub load: Option<f64>,
    /// Bytes in and out, per second.
    pub thr: [f64; 2],
    /// Smoothed bytes per second, in and out together.
    pub thr_ema: f64,
    pub age_s: f64,
    pub since_unload_s: Option<f64>,
    /// The broker's top bundles with their bytes in and out per second, in the order of the report.
    /// `None` if it has not reported them.
    pub top: Option<Vec<(String, f64, f64)>>,
}

/// The complete input of a round.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct RoundInput {
    pub brokers: BTreeMap<String, Broker>,
    #[serde(default)]
    pub recent: Vec<String>,
}

/// A move or unload: the source, the bundle, the destination if there is one, and the reason.
pub type Decision = (String, String, Option<String>, String);

/// Our decisions in a round.
#[derive(Clone, Debug, Default)]
pub struct Decided {
    pub decisions: BTreeSet<Decision>,
    /// Why the round was skipped, under Pulsar's name for the reason.
    pub skipped: Option<&'static str>,
    pub statistics: Option<Statistics>,
    hits: u32,
    /// Brokers that are still in their cool-down after shedding.
    cooling: BTreeSet<String>,
    /// Brokers that have shed recently.
    marked: BTreeSet<String>,
}

/// A round as it was recorded. What is not recorded is not compared.
#[derive(Debug, Deserialize)]
struct Recorded {
    decisions: BTreeSet<Decision>,
    reason: Option<String>,
    avg: Option<f64>,
    std: Option<f64>,
    hit_count: Option<u32>,
    recent_brokers_left: Option<BTreeSet<String>>,
}

/// Returns whether a scenario was recorded with the transfer strategy.
pub(super) fn fits(line: &Line) -> bool {
    line.has_setting("loadBalancerBrokerLoadTargetStd")
}

/// Judges all rounds of a scenario.
pub(super) fn judge(line: &Line) -> Result<Vec<Agreement>, InvalidLine> {
    line.judge(Scene::new(&RecordedSettings::deserialize(&line.config)?)?)
}

/// The strategy in reference mode.
#[derive(Debug)]
pub struct Scene {
    shedder: TransferShedder,
    names: Names,
}

impl Scene {
    pub fn new(knobs: &RecordedSettings) -> Result<Self, InvalidLine> {
        Ok(Self {
            shedder: TransferShedder::new(knobs.config())?,
            names: Names::default(),
        })
    }

    /// Plans one round, and returns its decisions under Pulsar's names.
    pub fn decide(&mut self, shown: &RoundInput) -> Result<Decided, InvalidLine> {
        let load = self.load(shown)?;
        let plan = self.shedder.plan(&load, &Constraints::default());
        let verdicts = plan.brokers.iter();
        let cooling = verdicts.filter(|(_, verdict)| {
            let stopped = verdict.stopped.as_ref();
            stopped.is_some_and(|stopped| stopped.rule() == "cool_down")
        });
        let brokers = shown.brokers.iter();
        let marked = brokers.filter(|(_, broker)| broker.since_unload_s.is_some());
        Ok(Decided {
            decisions: self.decisions(&plan)?,
            skipped: self.shedder.skipped().map(word),
            statistics: self.shedder.statistics(),
            hits: self.shedder.hits(),
            cooling: cooling.map(|(broker, _)| broker.to_string()).collect(),
            marked: marked.map(|(broker, _)| broker.clone()).collect(),
        })
    }

    fn decisions(&self, plan: &Plan) -> Result<BTreeSet<Decision>, InvalidLine> {
        let mut decisions = BTreeSet::new();
        let moves = plan.moves.iter();
        let moves = moves.map(|moved| (&moved.bundle, &moved.from, Some(&moved.to)));
        let unloads = plan.unloads.iter().map(|un| (&un.bundle, &un.from, None));
        for (bundle, from, to) in moves.chain(unloads) {
            let reason = why(plan, from, to);
            let bundle = self.names.name(bundle)?.clone();
            let to = to.map(ToString::to_string);
            decisions.insert((from.to_string(), bundle, to, reason.to_owned()));
        }
        Ok(decisions)
    }

    fn load(&mut self, shown: &RoundInput) -> Result<ClusterLoad, InvalidLine> {
        let mut load = ClusterLoad::default();
        for (name, broker) in &shown.brokers {
            let mut reported = BrokerLoad {
                traffic: traffic([0.0, 0.0, broker.thr[0], broker.thr[1]]),
                ..BrokerLoad::default()
            };
            let mut top = Vec::new();
            for (bundle, bytes_in, bytes_out) in broker.top.iter().flatten() {
                let bundle = self.names.bundle(bundle)?;
                let short_term = traffic([0.0, 0.0, *bytes_in, *bytes_out]);
                let of_bundle = BundleLoad {
                    short_term,
                    ..BundleLoad::default()
                };
                reported.bundles.insert(bundle.clone(), Some(of_bundle));
                top.push(bundle);
            }
            reported.age = Duration::from_secs_f64(broker.age_s);
            reported.since_unload = broker.since_unload_s.map(Duration::from_secs_f64);
            reported.smoothed = broker.load.map(|usage| Smoothed {
                usage,
                throughput: broker.thr_ema,
                top_bundles: broker.top.is_some().then_some(top),
            });
            load.brokers.insert(BrokerId::new(name)?, reported);
        }
        for bundle in &shown.recent {
            load.recently_moved.insert(self.names.bundle(bundle)?);
        }
        Ok(load)
    }
}

impl Player for Scene {
    fn play(&mut self, round: &Value) -> Result<impl Compare, InvalidLine> {
        self.decide(&RoundInput::deserialize(round)?)
    }
}

impl Compare for Decided {
    fn compare(&self, recorded: &Value) -> Result<Differences, InvalidLine> {
        let recorded = Recorded::deserialize(recorded)?;
        let statistics = [
            (
                "avg",
                self.statistics.map(|found| found.average),
                recorded.avg,
            ),
            (
                "std",
                self.statistics.map(|found| found.deviation),
                recorded.std,
            ),
        ];
        let figures = statistics.into_iter().find_map(|(what, ours, theirs)| {
            let (Some(ours), Some(theirs)) = (ours, theirs) else {
                return (theirs.is_some())
                    .then(|| format!("{what} is {ours:?}, recorded {theirs:?}"));
            };
            (!near(&ours, &theirs)).then(|| format!("{what} is {ours}, recorded {theirs}"))
        });
        Ok(Differences {
            figures,
            decision: self.difference(&recorded),
            ..Differences::default()
        })
    }
}

impl Decided {
    fn difference(&self, recorded: &Recorded) -> Option<String> {
        if self.decisions != recorded.decisions {
            let ours = self.decisions.difference(&recorded.decisions);
            let ours: Vec<_> = ours.collect();
            let theirs = recorded.decisions.difference(&self.decisions);
            let theirs: Vec<_> = theirs.collect();
            return Some(format!(
                "decisions: ours alone {ours:?}, recorded alone {theirs:?}"
            ));
        }
        if self.skipped != recorded.reason.as_deref() {
            let ours = self.skipped;
            let theirs = &recorded.reason;
            return Some(format!("reason is {ours:?}, recorded {theirs:?}"));
        }
        if recorded.hit_count.is_some_and(|count| count != self.hits) {
            let ours = self.hits;
            let theirs = recorded.hit_count;
            return Some(format!("hit_count is {ours}, recorded {theirs:?}"));
        }
        // Which marks were cleared before the scan stopped depends on the order. Those of brokers
        // in their cool-down never are.
        let left = recorded.recent_brokers_left.as_ref()?;
        let agrees = self.cooling.is_subset(left) && left.is_subset(&self.marked);
        let ours = &self.cooling;
        (!agrees).then(|| format!("recent_brokers_left has {ours:?}, recorded {left:?}"))
    }
}

/// Pulsar's name for the reason of a move.
pub fn why(plan: &Plan, from: &BrokerId, to: Option<&BrokerId>) -> &'static str {
    let uneven = |broker: &BrokerId| match plan.brokers.get(broker)?.triggered {
        Some(Trigger::Uneven(why)) => Some(why),
        _ => None,
    };
    // The second move of a swap has the reason of the first.
    match uneven(from).or_else(|| uneven(to?)) {
        Some(Uneven::Underloaded) => "Underloaded",
        Some(_) => "Overloaded",
        None => "none",
    }
}

/// Pulsar's name for the reason of a skipped round.
pub const fn word(skip: Skip) -> &'static str {
    match skip {
        Skip::NoReports => "NoBrokers",
        Skip::OldReports => "OutDatedData",
        Skip::ReportMissing | Skip::BundlesUnknown => "NoLoadData",
        Skip::CoolDown => "CoolDown",
        Skip::NotForLong => "HitCount",
        Skip::NoBundles => "NoBundles",
        _ => "Unknown",
    }
}
