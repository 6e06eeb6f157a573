//! Holds load back from the search, so that the result can be validated on it.
//!
//! Another seed gives a described cluster another load. A recorded history is the same with every
//! seed, so its last third is held back instead.

use crate::judge::Outcome;
use crate::scenario::Loaded;
use deedbook::sim::measures::History;
use std::ops::Range;

/// The minimum number of rounds in one period of the validation.
const PERIOD_ROUNDS_MIN: u32 = 5;

/// The division of a recorded history into rounds for the search and rounds for the validation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Holdout {
    /// The number of rounds at the start of the history that the search uses.
    pub(super) search_rounds: u32,
    /// The last round of the validation, which begins after `search_rounds`.
    pub(super) last_round: u32,
    /// The maximum number of periods into which the rounds of the validation can be divided.
    periods_max: u32,
}

/// The kind of load on which the best settings were compared with the current ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Basis {
    Seeds,
    LaterHistory,
    /// Some scenarios used other seeds, and the rest used their later history.
    SeedsAndLaterHistory,
    /// Some scenario has no load that the search did not see.
    SameLoad,
}

/// The outcomes of the same runs, or periods, with the current and with the best settings.
#[derive(Debug)]
pub(super) struct Validation {
    pub(super) current: Vec<Outcome>,
    pub(super) best: Vec<Outcome>,
    pub(super) basis: Basis,
}

impl Holdout {
    /// Divides a scenario's recorded history. Returns `None` if there is none, or if its last third
    /// is too short for two periods.
    pub(super) fn of(loaded: &Loaded) -> Option<Self> {
        let recorded = loaded.recorded_rounds()?;
        // After the end of a history, its last load only repeats.
        let last_round = recorded.total.min(loaded.scenario.rounds.max);
        let held_back = last_round / 3;
        let periods_max = held_back / recorded.per_sample.max(PERIOD_ROUNDS_MIN);
        (periods_max >= 2).then_some(Self {
            search_rounds: last_round - held_back,
            last_round,
            periods_max,
        })
    }

    /// Measures the held-back rounds of a run in up to `periods` parts, whose variation shows
    /// whether a gain is more than luck.
    pub(super) fn outcomes(self, history: &History, periods: usize) -> Vec<Outcome> {
        let periods = periods.min(self.periods_max as usize);
        let start = self.search_rounds as usize;
        let length = self.last_round as usize - start;
        let whole = Outcome::new(&part(history, start..start + length));
        let boundary = |period: usize| start + length * period / periods;
        let outcomes = (0..periods).map(|period| {
            let rounds = boundary(period)..boundary(period + 1);
            // Deviation is an average, but moves add up. They must weigh as much as in the search.
            let weight = start as f64 / rounds.len() as f64;
            let outcome = Outcome::new(&part(history, rounds));
            Outcome {
                deviation: outcome.deviation,
                moved: outcome.moved * weight,
                summary: whole.summary,
            }
        });
        outcomes.collect()
    }
}

/// How many rounds of a scenario the search sees.
pub(super) fn search_rounds(loaded: &Loaded) -> u32 {
    Holdout::of(loaded).map_or(loaded.scenario.rounds.max, |holdout| holdout.search_rounds)
}

/// Returns the part of a history in a range of rounds, which are counted from 0.
fn part(history: &History, rounds: Range<usize>) -> History {
    let is_within = |round: u32| rounds.contains(&(round as usize - 1));
    let moves = history.moves.iter().filter(|made| is_within(made.round));
    let events = history.events.iter().filter(|(round, _)| is_within(*round));
    History {
        brokers: history.brokers.clone(),
        moments: history
            .moments
            .get(rounds.clone())
            .unwrap_or_default()
            .to_vec(),
        moves: moves.cloned().collect(),
        events: events.cloned().collect(),
    }
}

impl Basis {
    /// Combines the kinds of validation load of two scenarios into one that describes both.
    pub(super) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::SameLoad, _) | (_, Self::SameLoad) => Self::SameLoad,
            _ if self == other => self,
            _ => Self::SeedsAndLaterHistory,
        }
    }

    /// Returns the plural noun by which the output refers to the validation's runs, such as
    /// "held-back seeds".
    pub(super) const fn noun(self) -> &'static str {
        match self {
            Self::Seeds => "held-back seeds",
            Self::LaterHistory => "later periods of the history",
            Self::SeedsAndLaterHistory => "held-back seeds and later periods",
            Self::SameLoad => "repeated runs",
        }
    }

    /// Returns the sentence of the verdict that says what a clear gain on this basis proves.
    pub(super) const fn claim(self) -> &'static str {
        match self {
            Self::Seeds => "Held-back seeds confirm the gain.",
            Self::LaterHistory => {
                "Those figures are for the first two thirds of the history. The last third, which \
                 the search did not see, confirms a gain."
            }
            Self::SeedsAndLaterHistory => {
                "Held-back seeds and the last third of each history together confirm a gain."
            }
            Self::SameLoad => {
                "This was measured on load that the search has seen, so nothing confirms it for \
                 other load. For that, tune on a longer history."
            }
        }
    }
}
