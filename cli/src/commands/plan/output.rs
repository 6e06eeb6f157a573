//! The output of `plan`.

use super::drained::{Drained, last_score};
use super::splits::{Splits, Staying};
use crate::text::Details;
use deedbook::ids::BrokerId;
use deedbook::planner::{
    Amount, BrokerVerdict, ClusterLoad, DryRunResult, Findings, KeepReason, Mode, Move,
    PairVerdict, SearchVerdict, StopReason, Strategy, Trigger, Unload,
};
use deedbook::pulsar::reports::Note;
use serde::Serialize;

/// The output of `plan`. cli/JSON.md describes its keys.
#[derive(Debug, Serialize)]
pub(super) struct Output {
    /// The plan in one or two sentences.
    pub(super) verdict: String,
    pub(super) strategy: Strategy,
    pub(super) mode: Mode,
    /// The number of rounds that were planned until bundles moved, or until it was clear that none
    /// would.
    pub(super) rounds: u32,
    pub(super) brokers: Vec<BrokerOutput>,
    pub(super) pairs: Vec<PairVerdict>,
    pub(super) moves: Vec<Move>,
    pub(super) unloads: Vec<Unload>,
    pub(super) drained: Drained,
    pub(super) search: Option<SearchVerdict>,
    pub(super) findings: Option<Findings>,
    pub(super) splits: Splits,
    pub(super) notes: Vec<Note>,
    /// How closely the plan matches Pulsar's decisions.
    #[serde(skip)]
    pub(super) accuracy: Option<&'static str>,
    /// Whether scores are percentages of resources.
    #[serde(skip)]
    pub(super) has_resources: bool,
    #[serde(skip)]
    pub(super) details: Details,
}

/// A broker with its load and the verdict about it.
#[derive(Debug, Serialize)]
pub(super) struct BrokerOutput {
    pub(super) broker: BrokerId,
    pub(super) score: Option<f64>,
    /// The expected score after all moves.
    pub(super) score_after: Option<f64>,
    /// The score smoothed over earlier rounds, if the strategy uses that.
    pub(super) smoothed: Option<f64>,
    pub(super) resource: Option<String>,
    pub(super) unknown_resources: Vec<String>,
    pub(super) message_rate: f64,
    pub(super) throughput: f64,
    pub(super) bundles: usize,
    pub(super) triggered: Option<Trigger>,
    pub(super) amount: Option<Amount>,
    pub(super) stopped: Option<StopReason>,
    pub(super) kept: Vec<Staying<KeepReason>>,
}

impl Output {
    /// Creates the output, still without its verdict.
    pub(super) fn new(
        load: &ClusterLoad,
        result: DryRunResult,
        drained: Drained,
        splits: Splits,
        notes: Vec<Note>,
        details: Details,
    ) -> Self {
        let settings = result.settings;
        let rounds = result.rounds;
        let plan = result.plan;
        let brokers = plan.brokers.into_iter().map(|(broker, verdict)| {
            let after = drained
                .score_after(&broker)
                .or_else(|| score_after(&broker, &verdict, &plan.moves, &plan.unloads));
            BrokerOutput::new(broker, verdict, after, load)
        });
        Self {
            verdict: String::new(),
            strategy: settings.strategy(),
            mode: settings.mode(),
            rounds,
            brokers: brokers.collect(),
            pairs: plan.pairs,
            moves: plan.moves,
            unloads: plan.unloads,
            drained,
            search: plan.search,
            findings: None,
            splits,
            notes,
            accuracy: None,
            has_resources: super::scoring::has_resources(load),
            details,
        }
    }

    /// Adds the findings, and names the metric of each score that does not come from a resource.
    pub(super) fn with_findings(mut self, findings: Option<Findings>) -> Self {
        for broker in self
            .brokers
            .iter_mut()
            .filter(|broker| broker.resource.is_none())
        {
            let scores = findings
                .iter()
                .filter_map(|findings| findings.scores.get(&broker.broker))
                .flatten();
            let fullest = scores
                .filter(|score| *score.1 > 0.0)
                .max_by(|a, b| a.1.total_cmp(b.1));
            broker.resource = fullest.map(|(name, _)| name.clone());
        }
        self.findings = findings;
        self
    }
}

impl BrokerOutput {
    pub(super) fn new(
        broker: BrokerId,
        verdict: BrokerVerdict,
        score_after: Option<f64>,
        load: &ClusterLoad,
    ) -> Self {
        let traffic = load.brokers.get(&broker).map(|load| load.traffic);
        let traffic = traffic.unwrap_or_default();
        let score = verdict.score.as_ref();
        let unknown = score.into_iter().flat_map(|score| &score.unknown);
        let resource = score.and_then(|score| score.resource);
        let kept = verdict.kept.into_iter();
        Self {
            broker,
            score: score.map(|score| score.points),
            score_after,
            smoothed: verdict.smoothed,
            resource: resource.map(|resource| resource.to_string()),
            unknown_resources: unknown.map(ToString::to_string).collect(),
            message_rate: traffic.messages(),
            throughput: traffic.bytes(),
            bundles: verdict.bundles,
            triggered: verdict.triggered,
            amount: verdict.amount,
            stopped: verdict.stopped,
            kept: kept.map(Staying::from).collect(),
        }
    }
}

/// Returns the expected score of a broker after all moves, or `None` if it is unknown.
pub(super) fn score_after(
    broker: &BrokerId,
    verdict: &BrokerVerdict,
    moves: &[Move],
    unloads: &[Unload],
) -> Option<f64> {
    // The score after an unload depends on the destinations.
    if unloads.iter().any(|unload| unload.from == *broker) {
        return None;
    }
    last_score(broker, moves).or_else(|| verdict.score.as_ref().map(|score| score.points))
}
