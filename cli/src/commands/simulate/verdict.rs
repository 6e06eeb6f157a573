//! The verdict of a simulation, in two or three sentences.

use super::output::{Output, RoundOutput, spread};
use crate::text::count;
use deedbook::sim::measures::EVEN_POINTS;

impl Output {
    /// Describes what moved, and how even the cluster became.
    pub(super) fn describe_verdict(&self) -> String {
        let differs = self.end.as_ref().is_some_and(|end| !end.agree);
        let differs = differs.then(|| {
            "Ownership DIFFERS between the whole history and the compacted log: please report it."
                .to_owned()
        });
        let sentences = differs.into_iter().chain([self.describe_moves()]);
        Vec::from_iter(sentences.chain(self.describe_balance())).join(" ")
    }

    fn describe_moves(&self) -> String {
        let strategy = self.strategy;
        let moves = self.moves;
        let rounds = count(self.rounds.len(), "round");
        let splits = match self.splits {
            0 => String::new(),
            splits => format!(" and splits {}", count(splits, "bundle")),
        };
        if moves == 0 {
            return format!("The {strategy} strategy moves nothing{splits} in {rounds}.");
        }
        let moved = |round: &&RoundOutput| round.moves.iter().any(|made| made.done);
        let sheddings = self.rounds.iter().filter(moved).count();
        let moves = count(moves, "bundle");
        format!("The {strategy} strategy moves {moves}{splits}, in {sheddings} of {rounds}.")
    }

    fn describe_balance(&self) -> Option<String> {
        let first = spread(&self.rounds.first()?.brokers)?;
        let last = match &self.end {
            Some(end) => end.spread?,
            None => self.rounds.last()?.spread?,
        };
        let even = self
            .measures
            .iter()
            .find(|figure| figure.name == "even")?
            .value?;
        Some(format!(
            "The hottest and the coldest broker are {first:.0} points apart at first, {last:.0} at \
             the end, and at most {EVEN_POINTS} in {even:.0} % of the rounds."
        ))
    }
}
