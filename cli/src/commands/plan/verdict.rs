//! The verdict of a plan, in one or two sentences: who is hot, what moves, and the scores after it.

use super::output::{BrokerOutput, Output};
use super::scoring::{has_resources, weights};
use crate::text::count;
use deedbook::ids::BrokerId;
use deedbook::planner::{ClusterLoad, Settings, StopReason, Weights};
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// The unit of a strategy's scores. A score is the percentage of the fullest resource, unless its
/// resources are weighted, or the brokers report none.
pub(super) fn unit(settings: &Settings, load: &ClusterLoad) -> &'static str {
    if weights(settings) == Weights::default() && has_resources(load) {
        "%"
    } else {
        "points"
    }
}

impl Output {
    /// Adds the verdict, with scores in this unit, and sentences on what the plan leaves out.
    pub(super) fn with_verdict(mut self, unit: &str, gaps: Vec<String>) -> Self {
        let splits = match self.splits.planned.len() {
            0 => None,
            1 => Some("1 bundle is too big and should be split".to_owned()),
            many => Some(format!("{many} bundles are too big and should be split")),
        };
        let moves = self.moves.len() + self.unloads.len();
        let drained = self.describe_drains(unit);
        let nothing = match &drained {
            Some(drained) => format!("{drained} Nothing else moves"),
            None => "Nothing moves".to_owned(),
        };
        self.verdict = match (moves, splits) {
            (0, None) => format!("{nothing}. {}", self.why_nothing_moves(unit)),
            (0, Some(splits)) => {
                let why = self.why_nothing_moves(unit);
                format!("{nothing}, but {splits}. {why}")
            }
            (_, splits) => {
                let splits = splits.map(|splits| format!("{splits}."));
                let sentences = drained.into_iter().chain([self.describe_moves(unit)]);
                Vec::from_iter(sentences.chain(splits)).join(" ")
            }
        };
        self.verdict.extend(gaps.iter().flat_map(|gap| [" ", gap]));
        self
    }

    fn describe_drains(&self, unit: &str) -> Option<String> {
        let moves = &self.drained.moves;
        if moves.is_empty() {
            return None;
        }
        let sources: BTreeSet<&BrokerId> = moves.iter().map(|planned| &planned.from).collect();
        let names = Vec::from_iter(sources.iter().map(ToString::to_string)).join(" and ");
        let targets: BTreeSet<&BrokerId> = moves.iter().map(|planned| &planned.to).collect();
        let bundles = count(moves.len(), "bundle");
        let targets = count(targets.len(), "broker");
        let highest = self.highest_after(unit);
        let what = format!("Draining {names} moves {bundles} to {targets}");
        Some(format!("{what}; the highest score is then {highest}."))
    }

    fn highest_after(&self, unit: &str) -> String {
        let after = self.brokers.iter().filter_map(|broker| broker.score_after);
        rounded(after.max_by(f64::total_cmp), unit)
    }

    fn why_nothing_moves(&self, unit: &str) -> String {
        let drained = |broker: &&BrokerOutput| broker.stopped == Some(StopReason::Drained);
        let others = self.brokers.iter().filter(|broker| !drained(broker));
        let scored = others.filter(|broker| broker.score.is_some());
        let Some(hottest) = scored.max_by(|a, b| by_score(a, b)) else {
            let all_drained = self.brokers.iter().all(|broker| drained(&broker));
            let text = if all_drained {
                "All brokers are drained."
            } else {
                "No report has a usable resource usage."
            };
            return text.to_owned();
        };
        let broker = &hottest.broker;
        let score = score_of(hottest, unit);
        if self.brokers.len() == 1 {
            return format!("The reports name only one broker, {broker} at {score}.");
        }
        // A broker without a score may be the hottest of all.
        let is_unknown = |broker: &&BrokerOutput| broker.score.is_none() && !drained(broker);
        let unknown = match Vec::from_iter(self.brokers.iter().filter(is_unknown)).as_slice() {
            [] => None,
            [one] => Some(one.broker.to_string()),
            many => Some(count(many.len(), "broker")),
        };
        let who = match unknown {
            Some(unknown) => format!("The load of {unknown} is unknown. The hottest of the others"),
            None => "The hottest broker".to_owned(),
        };
        match &hottest.stopped {
            Some(rule) => {
                format!("{who}, {broker} at {score}, sheds nothing: {rule}.")
            }
            None => format!("{who} is {broker} at {score}."),
        }
    }

    fn describe_moves(&self, unit: &str) -> String {
        let sources = self.moves.iter().map(|planned| &planned.from);
        let sources = sources.chain(self.unloads.iter().map(|planned| &planned.from));
        let sources: BTreeSet<&BrokerId> = sources.collect();
        let targets: BTreeSet<&BrokerId> = self.moves.iter().map(|planned| &planned.to).collect();
        let hot = self
            .brokers
            .iter()
            .filter(|broker| sources.contains(&broker.broker));
        let Some(hottest) = hot.max_by(|a, b| by_score(a, b)) else {
            return String::new();
        };
        let broker = &hottest.broker;
        let score = score_of(hottest, unit);
        let bundles = match self.moves.len() + self.unloads.len() {
            1 => "1 bundle moves".to_owned(),
            many => format!("{many} bundles move"),
        };
        let who = match sources.len() {
            1 => format!("{broker} is at {score}"),
            many => format!("{many} brokers are hot, the hottest is {broker} at {score}"),
        };
        if !self.unloads.is_empty() {
            return format!("{who}: {bundles}, and placement chooses the destinations.");
        }
        let mut others = self.brokers.iter();
        let target = others.find(|broker| targets.contains(&broker.broker));
        if let (1, 1, Some(target)) = (sources.len(), targets.len(), target) {
            let scores = [target.score, hottest.score_after, target.score_after];
            let [before, from, to] = scores.map(|score| rounded(score, unit));
            let cold = &target.broker;
            return format!("{who}, {cold} at {before}: {bundles}, then {from} and {to}.");
        }
        let targets = count(targets.len(), "broker");
        let after = self.highest_after(unit);
        format!("{who}: {bundles} to {targets}, then the highest score is {after}.")
    }
}

/// Compares brokers by their scores. An unknown score is the lowest.
pub(super) fn by_score(a: &BrokerOutput, b: &BrokerOutput) -> Ordering {
    let score = |broker: &BrokerOutput| broker.score.unwrap_or(-1.0);
    score(a).total_cmp(&score(b))
}

/// Formats a broker's score with the resource that determines it, as in `90 % (cpu)`.
fn score_of(broker: &BrokerOutput, unit: &str) -> String {
    let score = rounded(broker.score, unit);
    match &broker.resource {
        Some(resource) => format!("{score} ({resource})"),
        None => score,
    }
}

fn rounded(score: Option<f64>, unit: &str) -> String {
    score.map_or_else(
        || "an unknown score".to_owned(),
        // Adding zero turns negative zero into zero.
        |score| format!("{:.0} {unit}", score.round() + 0.0),
    )
}
