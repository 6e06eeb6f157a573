//! One scenario: a line of a file.

use super::InvalidLine;
use super::summary::Agreement;
use serde::Deserialize;
use serde_json::{Map, Value};

/// The number of distinct outcomes from which a recording may have missed others. Each scenario was
/// run with 100 random names.
const MANY_ALTERNATIVES: usize = 8;

/// The reason given when our decision lists tied bundles in another order.
const OTHER_ORDER: &str = "a list in another order of what ties";

/// The reason given when our decision is one of the recorded alternatives.
const OTHER_OUTCOME: &str = "another outcome of those recorded for other orders of hash maps";

/// The reason given for the rounds after an order-dependent decision, which cannot be compared.
const DIVERGED: &str = "after a round whose outcome hangs on the order of hash maps";

/// The reason given when our decision may be a possible outcome that was not recorded.
const UNRECORDED: &str = "an outcome of many that ties allow, of which only some are recorded";

/// A recorded scenario; rounds count from 0. The types of its settings, rounds and decisions depend
/// on the strategy.
#[derive(Debug, Deserialize)]
pub(crate) struct Line {
    pub(crate) name: String,
    pub(crate) config: Map<String, Value>,
    pub(crate) rounds: Vec<Value>,
    pub(crate) expected: Vec<Value>,
    /// The first round in which Pulsar's decision depends on the iteration order of its hash
    /// maps.
    order_dependent_from: Option<usize>,
    /// The decisions seen in the round `order_dependent_from`. If there were many, only some are
    /// listed.
    #[serde(default)]
    alternatives: Vec<Value>,
    /// How many distinct decisions were seen in the round `order_dependent_from`.
    #[serde(default)]
    alternatives_seen: usize,
    /// From this round on, tied bundles may come in any order.
    list_order_dependent_from: Option<usize>,
    /// For round robin: the initial value of the counter.
    #[serde(default)]
    pub(crate) initial_count: u32,
    /// The first round in which double precision gives another decision.
    float_sensitive_from: Option<usize>,
    /// The decision that double precision gives in the round `float_sensitive_from`.
    float_alternative: Option<Value>,
}

/// How strictly a round can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Certainty {
    /// One outcome, with lists in a fixed order.
    Exact,
    /// One outcome, with tied bundles in any order.
    AnyListOrder,
    /// Several outcomes are possible, depending on the order of Pulsar's hash maps.
    Alternatives,
    /// Pulsar's state has diverged from ours.
    Diverged,
}

/// How our decision differs from a recorded one.
#[derive(Debug, Default)]
pub(crate) struct Differences {
    /// A difference in the numbers that do not depend on earlier decisions, and so stay comparable
    /// to the end.
    pub(crate) figures: Option<String>,
    /// A difference in what was decided, ignoring the order inside lists.
    pub(crate) decision: Option<String>,
    /// A difference in the order inside lists, which counts only if all else is the same.
    pub(crate) order: Option<String>,
    /// Set if one of our lists is not sorted by load. Even where the order may vary, only tied
    /// bundles may change places.
    pub(crate) out_of_order: Option<String>,
}

/// One of our strategies, which replays the rounds of a scenario.
pub(crate) trait Player {
    /// Decides one round. The result can be compared with any recorded decision.
    fn play(&mut self, round: &Value) -> Result<impl Compare, InvalidLine>;
}

/// Our decision in a round.
pub(crate) trait Compare {
    /// Returns how this decision differs from a recorded one.
    fn compare(&self, recorded: &Value) -> Result<Differences, InvalidLine>;
}

impl Line {
    /// Whether a setting is present.
    pub(crate) fn has_setting(&self, name: &str) -> bool {
        self.config.contains_key(name)
    }

    /// Whether decisions of this name were recorded.
    pub(crate) fn decides(&self, what: &str) -> bool {
        self.expected
            .iter()
            .any(|recorded| recorded.get(what).is_some())
    }

    /// Whether the rounds have a field of this name.
    pub(crate) fn shows(&self, what: &str) -> bool {
        self.rounds.iter().any(|round| round.get(what).is_some())
    }

    /// Compares all rounds, with one instance of the strategy.
    pub(crate) fn judge(&self, mut player: impl Player) -> Result<Vec<Agreement>, InvalidLine> {
        let mut agreements = Vec::with_capacity(self.rounds.len());
        for (index, (round, recorded)) in self.rounds.iter().zip(&self.expected).enumerate() {
            let agreement = player
                .play(round)
                .and_then(|ours| self.agreement(index, &ours, recorded))
                .map_err(|wrong| format!("round {index}: {wrong}"))?;
            agreements.push(agreement);
        }
        Ok(agreements)
    }

    fn agreement(
        &self,
        round: usize,
        ours: &impl Compare,
        recorded: &Value,
    ) -> Result<Agreement, InvalidLine> {
        let found = ours.compare(recorded)?;
        if let Some(difference) = found.figures {
            return Ok(Agreement::Different(difference));
        }
        let certainty = self.certainty(round);
        if certainty == Certainty::Diverged {
            return Ok(Agreement::NotComparable(DIVERGED));
        }
        let Some(difference) = found.decision else {
            return Ok(match (found.order, found.out_of_order) {
                (None, _) => Agreement::Exact,
                (Some(_), None) if certainty != Certainty::Exact => {
                    Agreement::Alternative(OTHER_ORDER)
                }
                (Some(difference), _) => Agreement::Different(difference),
            });
        };
        if certainty == Certainty::Alternatives {
            return Ok(match (self.is_listed(ours)?, found.out_of_order) {
                (true, None) => Agreement::Alternative(OTHER_OUTCOME),
                (true, Some(difference)) => Agreement::Different(difference),
                (false, _) => self.judge_unrecorded(difference),
            });
        }
        let note = self.note_on_floats(round, ours)?;
        Ok(Agreement::Different(difference + note))
    }

    /// Whether one of the alternatives is ours.
    fn is_listed(&self, ours: &impl Compare) -> Result<bool, InvalidLine> {
        for alternative in &self.alternatives {
            if ours.compare(alternative)?.decision.is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Judges a decision that is none of the alternatives.
    fn judge_unrecorded(&self, difference: String) -> Agreement {
        let seen = self.alternatives_seen;
        if seen > self.alternatives.len() || seen >= MANY_ALTERNATIVES {
            return Agreement::NotComparable(UNRECORDED);
        }
        Agreement::Different(format!("{difference}, nor any of {seen} alternatives"))
    }

    /// A remark to append if double precision explains a difference.
    fn note_on_floats(
        &self,
        round: usize,
        ours: &impl Compare,
    ) -> Result<&'static str, InvalidLine> {
        if let (Some(from), Some(other)) = (self.float_sensitive_from, &self.float_alternative)
            && from == round
            && ours.compare(other)?.decision.is_none()
        {
            return Ok(", as double precision decides");
        }
        Ok("")
    }

    /// Reads a line; there must be a decision for each round.
    pub(crate) fn parse(text: &str) -> Result<Self, InvalidLine> {
        let line: Self = serde_json::from_str(text)?;
        let rounds = line.rounds.len();
        let decisions = line.expected.len();
        if rounds != decisions {
            return Err(format!("{rounds} rounds, {decisions} decisions").into());
        }
        Ok(line)
    }

    /// How strictly this round can be compared.
    fn certainty(&self, round: usize) -> Certainty {
        match (self.order_dependent_from, self.list_order_dependent_from) {
            (Some(from), _) if round > from => Certainty::Diverged,
            (Some(from), _) if round == from => Certainty::Alternatives,
            (_, Some(from)) if round >= from => Certainty::AnyListOrder,
            _ => Certainty::Exact,
        }
    }
}
