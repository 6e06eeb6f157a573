//! The brokers that can still get a partner in a round.

use super::pair::RankedBroker;
use crate::planner::engine::guard::BrokerState;
use crate::planner::{Mode, ResourceKind, Weights, score};
use std::collections::VecDeque;

/// What a broker has done in a round. None both sheds and receives, which would move load twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Unpaired,
    Source,
    Destination,
}

/// A broker that can still get a partner.
#[derive(Clone, Copy, Debug)]
pub(super) struct FreeBroker<'a> {
    /// As at the start of the round, which decides whether a pair is due.
    pub(super) ranked: RankedBroker<'a>,
    /// After the moves so far, which decides how much moves.
    pub(super) state: BrokerState<'a>,
    pub(super) role: Role,
}

/// The free brokers, coldest first by their scores after the moves so far.
pub(super) struct FreeBrokers<'a>(VecDeque<FreeBroker<'a>>);

impl<'a> FreeBroker<'a> {
    pub(super) fn new(ranked: RankedBroker<'a>, weights: Weights) -> Self {
        Self {
            ranked,
            state: BrokerState::new(ranked.id, ranked.load, weights),
            role: Role::Unpaired,
        }
    }

    /// Returns the resource that makes its score.
    pub(super) fn fullest(&self, weights: Weights) -> Option<ResourceKind> {
        score(self.ranked.load, weights, Mode::Safe)?.resource
    }

    /// Returns its limit of a resource, or 0 if it reports no valid one.
    pub(super) fn capacity(&self, kind: Option<ResourceKind>) -> f64 {
        let resource = kind.and_then(|kind| self.ranked.load.resource(kind));
        let valid = resource.filter(|resource| resource.ratio().is_some());
        valid.map_or(0.0, |resource| resource.limit)
    }
}

impl<'a> FreeBrokers<'a> {
    pub(super) fn new(ranking: &[RankedBroker<'a>], weights: Weights) -> Self {
        let brokers = ranking
            .iter()
            .map(|&ranked| FreeBroker::new(ranked, weights));
        Self(brokers.collect())
    }

    pub(super) fn coldest_first(&self) -> std::collections::vec_deque::Iter<'_, FreeBroker<'a>> {
        self.0.iter()
    }

    /// Returns the score of `hot` and of the free brokers from the index `first` on, if they shared
    /// their load evenly.
    ///
    /// Brokers that have had their turn do not count. So a bundle that is too large to move does
    /// not raise the level of the others, and later pairs make up for what did not fit earlier.
    pub(super) fn level(&self, hot: &FreeBroker<'a>, first: usize, weights: Weights) -> f64 {
        let resource = hot.fullest(weights);
        let mut load = 0.0;
        let mut all_capacity = 0.0;
        for broker in self.0.iter().skip(first).chain([hot]) {
            let capacity = broker.capacity(resource);
            load += broker.state.score() * capacity;
            all_capacity += capacity;
        }
        load / all_capacity
    }

    /// Removes the hottest broker that may shed. The coldest one that is left may receive.
    pub(super) fn take_hottest(&mut self) -> Option<FreeBroker<'a>> {
        let mut hottest_first = std::iter::from_fn(|| self.0.pop_back());
        let hottest = hottest_first.find(|broker| broker.role != Role::Destination);
        while self.0.front().is_some_and(|cold| cold.role == Role::Source) {
            self.0.pop_front();
        }
        hottest
    }

    pub(super) fn remove(&mut self, index: usize) {
        self.0.remove(index);
    }

    pub(super) fn insert(&mut self, broker: FreeBroker<'a>) {
        let points = broker.state.score();
        let index = self
            .0
            .partition_point(|other| other.state.score() <= points);
        self.0.insert(index, broker);
    }
}
