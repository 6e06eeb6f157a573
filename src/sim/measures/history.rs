//! The record of a run, round by round.

use crate::ids::{BrokerId, BundleId};
use std::iter::Sum;
use std::time::Duration;

/// The history of a run, round by round.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// All brokers of the scenario, by name.
    pub brokers: Vec<BrokerId>,
    /// The beginning of each round.
    pub moments: Vec<Moment>,
    /// All moves, in order.
    pub moves: Vec<Moved>,
    /// The events, each with the round before which it happened.
    pub events: Vec<(u32, String)>,
}

/// A cluster at the beginning of a round, and the cost of that round.
#[derive(Clone, Debug, PartialEq)]
pub struct Moment {
    /// The round, from 1.
    pub round: u32,
    /// The time since the scenario began.
    pub at: Duration,
    /// The score of each broker, in the order of their names; `None` if it is not alive.
    pub standings: Vec<Option<BrokerScore>>,
    /// The cost until the next round.
    pub cost: Cost,
}

/// The cost of one or more rounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// For how long bundles were unavailable, added up over all bundles.
    pub unavailable: Duration,
    /// How many entries were written to the log.
    pub entries: u64,
    /// How often the default policy would have compacted the log.
    pub compactions: u64,
}

/// The score of one broker.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BrokerScore {
    /// The use of the broker's fullest resource or metric, in percent.
    pub points: f32,
    /// How many bundles the broker serves.
    pub bundles: u32,
}

/// A move that was made.
#[derive(Clone, Debug, PartialEq)]
pub struct Moved {
    /// The round.
    pub round: u32,
    /// The bundle.
    pub bundle: BundleId,
    /// The owner before.
    pub from: BrokerId,
    /// The owner after.
    pub to: BrokerId,
    /// The moved bundle's share of the cluster's traffic, from 0 to 1: the average of messages and
    /// bytes.
    pub share: f64,
    /// The reason, as text.
    pub because: String,
    /// Whether the bundle returned to a broker that shed it shortly before.
    pub is_back: bool,
    /// Whether the moves of that round left the destination hotter than the source had been.
    pub is_wrong: bool,
}

impl History {
    /// The cost of all rounds.
    #[must_use]
    pub fn cost(&self) -> Cost {
        self.moments.iter().map(|moment| moment.cost).sum()
    }

    /// Returns a separate history for each round, so that rounds can be measured individually.
    pub fn rounds(&self) -> impl Iterator<Item = Self> + '_ {
        self.moments.iter().map(|moment| {
            let from = self.moves.partition_point(|made| made.round < moment.round);
            let moves = self.moves.iter().skip(from);
            let moves = moves.take_while(|made| made.round == moment.round);
            Self {
                moments: vec![moment.clone()],
                moves: moves.cloned().collect(),
                ..Self::default()
            }
        })
    }

    /// Keeps only the first rounds, to compare it with a shorter history.
    pub fn truncate(&mut self, rounds: usize) {
        self.moments.truncate(rounds);
        let last = self.moments.last().map_or(0, |moment| moment.round);
        self.moves.retain(|made| made.round <= last);
        self.events.retain(|(round, _)| *round <= last);
    }

    /// Repeats the last round, without cost, until there are as many as in a longer history. This
    /// is for a run that ended because its cluster had come to rest.
    pub fn extend_to(&mut self, rounds: usize, interval: Duration) {
        while let Some(last) = self.moments.last().filter(|_| self.moments.len() < rounds) {
            self.moments.push(Moment {
                round: last.round + 1,
                at: last.at + interval,
                standings: last.standings.clone(),
                cost: Cost::default(),
            });
        }
    }
}

impl Sum for Cost {
    fn sum<I: Iterator<Item = Self>>(costs: I) -> Self {
        costs.fold(Self::default(), |sum, cost| Self {
            unavailable: sum.unavailable + cost.unavailable,
            entries: sum.entries + cost.entries,
            compactions: sum.compactions + cost.compactions,
        })
    }
}
