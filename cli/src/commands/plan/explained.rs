//! The output of `plan --explain`: everything about one bundle or broker.

use super::names::Subject;
use super::output::{BrokerOutput, score_after};
use super::splits::Splits;
use super::{details, text};
use crate::text::count;
use deedbook::ids::{BrokerId, BundleId};
use deedbook::planner::{
    BundleOutcome, ClusterLoad, DryRunResult, Mode, Move, PairVerdict, StopReason, Strategy, Unload,
};
use serde::Serialize;
use std::fmt::{self, Display, Formatter};

/// The output of `plan --explain`. cli/JSON.md describes its keys.
#[derive(Debug, Serialize)]
pub(super) struct Explained {
    explained: Vec<Explanation>,
    /// The bundles that are too big. Splits do not depend on the strategy.
    splits: Splits,
}

#[derive(Debug, Serialize)]
struct Explanation {
    strategy: Strategy,
    mode: Mode,
    rounds: u32,
    bundle: Option<BundleExplanation>,
    broker: Option<BrokerExplanation>,
}

#[derive(Debug, Serialize)]
struct BundleExplanation {
    bundle: BundleId,
    message_rate: Option<f64>,
    throughput: Option<f64>,
    topics: Option<u64>,
    rule: &'static str,
    text: String,
}

#[derive(Debug, Serialize)]
struct BrokerExplanation {
    verdict: BrokerOutput,
    pairs: Vec<PairVerdict>,
    gives: Vec<Move>,
    gets: Vec<Move>,
    unloads: Vec<Unload>,
}

impl Explained {
    pub(super) fn new(
        subject: &Subject,
        strategies: &[DryRunResult],
        splits: Splits,
        load: &ClusterLoad,
    ) -> Self {
        let explained = strategies.iter().map(|result| Explanation {
            strategy: result.settings.strategy(),
            mode: result.settings.mode(),
            rounds: result.rounds,
            bundle: match subject {
                Subject::Bundle(bundle) => Some(BundleExplanation::new(bundle, result, load)),
                Subject::Broker(_) => None,
            },
            broker: match subject {
                Subject::Bundle(_) => None,
                Subject::Broker(broker) => BrokerExplanation::new(broker, result, load),
            },
        });
        let concerned = |bundle: &BundleId| match subject {
            Subject::Bundle(asked) => asked == bundle,
            Subject::Broker(broker) => {
                let report = load.brokers.get(broker);
                report.is_some_and(|report| report.bundles.contains_key(bundle))
            }
        };
        Self {
            explained: explained.collect(),
            splits: splits.only(concerned),
        }
    }
}

impl BundleExplanation {
    fn new(bundle: &BundleId, result: &DryRunResult, load: &ClusterLoad) -> Self {
        let outcome = result.plan.outcome(bundle, load);
        let brokers = load.brokers.values();
        let mut owned = brokers.filter_map(|report| report.bundles.get(bundle));
        let known = owned.next().and_then(Option::as_ref);
        let because = match outcome {
            BundleOutcome::Moves { planned, .. } => {
                let verdict = result.plan.brokers.get(&planned.from);
                let stopped = verdict.and_then(|verdict| verdict.stopped.as_ref());
                let is_drained = stopped == Some(&StopReason::Drained);
                is_drained.then(|| format!(", because {} is drained", planned.from))
            }
            _ => None,
        };
        let because = because.unwrap_or_default();
        Self {
            bundle: bundle.clone(),
            message_rate: known.map(|known| known.short_term.messages()),
            throughput: known.map(|known| known.short_term.bytes()),
            topics: known.map(|known| known.topics),
            rule: outcome.rule(),
            text: format!("{outcome}{because}"),
        }
    }
}

impl BrokerExplanation {
    fn new(broker: &BrokerId, result: &DryRunResult, load: &ClusterLoad) -> Option<Self> {
        let plan = &result.plan;
        let verdict = plan.brokers.get(broker)?;
        let after = score_after(broker, verdict, &plan.moves, &plan.unloads);
        let pairs = plan.pairs.iter();
        let pairs = pairs.filter(|pair| pair.hot == *broker || pair.cold == *broker);
        let gives = plan.moves.iter().filter(|planned| planned.from == *broker);
        let gets = plan.moves.iter().filter(|planned| planned.to == *broker);
        let unloads = plan
            .unloads
            .iter()
            .filter(|planned| planned.from == *broker);
        Some(Self {
            verdict: BrokerOutput::new(broker.clone(), verdict.clone(), after, load),
            pairs: pairs.cloned().collect(),
            gives: gives.cloned().collect(),
            gets: gets.cloned().collect(),
            unloads: unloads.cloned().collect(),
        })
    }
}

impl Display for Explained {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (index, explanation) in self.explained.iter().enumerate() {
            if index > 0 {
                f.write_str("\n")?;
            }
            explanation.fmt(f)?;
        }
        if self.splits.is_empty() {
            return f.write_str("\nNo bundle exceeds the split thresholds\n");
        }
        self.splits.fmt(f)
    }
}

impl Display for Explanation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let strategy = self.strategy;
        let mode = self.mode;
        let rounds = self.rounds;
        writeln!(f, "strategy {strategy}, mode {mode}, round {rounds}\n")?;
        if let Some(explained) = &self.bundle {
            let mut line = |label, text: &str| details::statement(f, label, text);
            line("bundle", &explained.bundle.to_string())?;
            match (
                explained.message_rate,
                explained.throughput,
                explained.topics,
            ) {
                (Some(messages), Some(bytes), Some(topics)) => {
                    let rates = details::rates(messages, bytes);
                    let topics = count(topics, "topic");
                    line("load", &format!("{rates}, {topics}"))?;
                }
                _ => line("load", "unknown")?,
            }
            line("result", &explained.text)?;
        }
        if let Some(explained) = &self.broker {
            explained.fmt(f)?;
        }
        Ok(())
    }
}

impl Display for BrokerExplanation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        details::broker(f, &self.verdict, &self.pairs, &self.gives)?;
        text::moves(&self.gives).section(f, "Bundles that it sheds, in this order")?;
        text::moves(&self.gets).section(f, "Bundles that it receives, in this order")?;
        let title = "What it unloads; placement chooses the destinations";
        text::unloads(&self.unloads).section(f, title)?;
        details::kept(f, &self.verdict)
    }
}
