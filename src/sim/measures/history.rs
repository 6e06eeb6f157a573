//! The record of a run, round by round.

use crate::ids::{BrokerId, BundleId};
use std::iter::Sum;
use std::time::Duration;

/// The history of a run, round by round.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// All brokers of the scenario, sorted by name.
    pub brokers: Vec<BrokerId>,
    /// The brokers' scores and the cost of each round, in order.
    pub moments: Vec<Moment>,
    /// The completed moves that the strategy planned, in order. Bundles that change owner because
    /// their broker leaves are not included.
    pub moves: Vec<Moved>,
    /// A description of each event, with the number of the round before which it happened.
    pub events: Vec<(u32, String)>,
}

/// The record of one balancing round: the brokers' scores before its moves, and its cost.
#[derive(Clone, Debug, PartialEq)]
pub struct Moment {
    /// The number of the round, counted from 1.
    pub round: u32,
    /// When the round began, since the start of the scenario.
    pub at: Duration,
    /// The score of each broker, in the order of [`History::brokers`]. A score is `None` if the
    /// broker is not alive, or its resource usage is unknown.
    pub standings: Vec<Option<BrokerScore>>,
    /// The unavailability, log entries and compactions from the start of this round to the next.
    pub cost: Cost,
}

/// The cost of one or more balancing rounds, in unavailability, log entries and compactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// For how long bundles were unavailable, added up over all bundles.
    pub unavailable: Duration,
    /// How many entries were written to the log.
    pub entries: u64,
    /// How often the default policy would have compacted the log.
    pub compactions: u64,
}

/// How loaded one broker is in a round: its usage, and its number of bundles.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BrokerScore {
    /// The use of the broker's fullest resource or metric, in percent.
    pub points: f32,
    /// How many bundles the broker serves.
    pub bundles: u32,
}

/// A completed move of a bundle from one broker to another.
#[derive(Clone, Debug, PartialEq)]
pub struct Moved {
    /// The number of the round in which the move completed, counted from 1.
    pub round: u32,
    /// The bundle that moved.
    pub bundle: BundleId,
    /// The bundle's owner before the move.
    pub from: BrokerId,
    /// The bundle's owner after the move.
    pub to: BrokerId,
    /// The moved bundle's share of the cluster's traffic, from 0 to 1: the average of messages and
    /// bytes.
    pub share: f64,
    /// The strategy's reason for the move, as text. It is empty if the plan gave no reason.
    pub because: String,
    /// Whether the move returned the bundle to a broker that had shed it within the scenario's
    /// `undone_within`.
    pub is_back: bool,
    /// Whether the destination's score after all moves of the round was higher than the source's
    /// score before them.
    pub is_wrong: bool,
}

impl History {
    /// Returns the total cost of all rounds.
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

    /// Shortens the history to its first `rounds` rounds, with their moves and events, so that it
    /// can be compared with a shorter one.
    pub fn truncate(&mut self, rounds: usize) {
        self.moments.truncate(rounds);
        let last = self.moments.last().map_or(0, |moment| moment.round);
        self.moves.retain(|made| made.round <= last);
        self.events.retain(|(round, _)| *round <= last);
    }

    /// Pads the history to `rounds` rounds by repeating the last one, `interval` apart and without
    /// cost. Use this to compare a run that ended early, because nothing changed any more, with a
    /// longer run.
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
