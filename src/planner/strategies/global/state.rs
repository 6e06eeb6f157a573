//! The state of the search: the cluster after the moves made so far.

use super::Config;
use super::source::{Item, SourceBundles};
use crate::ids::BrokerId;
use crate::planner::common::guard::{BrokerState, Guard};
use crate::planner::common::projection::{Imbalance, Projection};
use crate::planner::{ClusterLoad, Constraints, Traffic};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// The search tries this many of the coldest brokers as a destination, and as many of those with
/// the most room.
const DESTINATIONS_TRIED: usize = 6;

/// A broker that may shed or receive bundles in the search.
#[derive(Clone, Copy, Debug)]
pub(super) struct SearchBroker<'a> {
    pub(super) state: BrokerState<'a>,
    /// The size of the broker: its share of the cluster's capacity, summed over the scored
    /// resources.
    capacity: f64,
}

/// A move of one bundle in the search. `from` and `to` are indexes of brokers, and `item` is the
/// bundle's index among the source's movable bundles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SearchMove {
    pub(super) from: usize,
    pub(super) item: usize,
    pub(super) to: usize,
}

/// The result of a sequence of moves.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Outcome {
    pub(super) imbalance: Imbalance,
    /// The points by which each broker exceeds the highest tolerated score, squared and added up.
    pub(super) excess: f64,
    /// The number of brokers above the highest tolerated score.
    pub(super) above: usize,
    /// The share of the cluster's traffic that moves, averaged over messages and bytes.
    pub(super) moved: f64,
}

/// A move that was made, with the state before it.
#[derive(Clone, Copy, Debug)]
pub(super) struct MadeMove {
    pub(super) candidate: SearchMove,
    pub(super) from: Projection,
    pub(super) to: Projection,
    outcome: Outcome,
}

/// The cluster after the moves made so far.
#[derive(Debug)]
pub(super) struct SearchState<'a> {
    pub(super) config: &'a Config,
    pub(super) guard: Guard<'a>,
    pub(super) brokers: Vec<SearchBroker<'a>>,
    pub(super) sources: BTreeMap<usize, SourceBundles<'a>>,
    /// All brokers as `(bits of the score, index)`, lowest score first. Scores are never negative,
    /// so their bits sort correctly.
    order: BTreeSet<(u64, usize)>,
    /// The brokers below the highest tolerated score, as `(bits of the spare capacity, index)`.
    room: BTreeSet<(u64, usize)>,
    pub(super) made: Vec<MadeMove>,
    pub(super) outcome: Outcome,
    /// The score of every broker if all resources were used evenly.
    pub(super) level: f64,
    traffic: Traffic,
    pub(super) steps_left: u64,
}

impl<'a> SearchState<'a> {
    pub(super) fn new(
        config: &'a Config,
        constraints: &'a Constraints,
        load: &'a ClusterLoad,
        taking_part: impl Iterator<Item = &'a BrokerId>,
    ) -> Self {
        let mut brokers: Vec<_> = taking_part
            .filter_map(|id| load.brokers.get_key_value(id))
            .map(|(id, load)| SearchBroker {
                state: BrokerState::new(id, load, config.avg.weights),
                capacity: 0.0,
            })
            .collect();
        // Sort by load: sums must not depend on names, not even in the last digit.
        brokers.sort_by(|a, b| {
            let key = |broker: &SearchBroker<'_>| {
                let traffic = &broker.state.load.traffic;
                [broker.state.score(), traffic.messages(), traffic.bytes()]
            };
            let a = key(a);
            let b = key(b);
            let ordered = a.iter().zip(&b).map(|(a, b)| a.total_cmp(b));
            ordered.fold(Ordering::Equal, Ordering::then)
        });
        measure_capacity(&mut brokers, config);
        let mut search = Self {
            config,
            guard: Guard::new(constraints, load),
            sources: BTreeMap::new(),
            order: BTreeSet::new(),
            room: BTreeSet::new(),
            made: Vec::new(),
            outcome: Outcome {
                imbalance: Imbalance::default(),
                excess: 0.0,
                above: 0,
                moved: 0.0,
            },
            level: level(&brokers, config),
            traffic: brokers.iter().map(|broker| broker.state.load.traffic).sum(),
            steps_left: config.steps_max,
            brokers,
        };
        for index in 0..search.brokers.len() {
            search.enter(index);
        }
        search.outcome = search.compute_outcome();
        search
    }

    /// Whether a move is allowed, lowers the imbalance, and leaves no broker hotter than its source
    /// was. Counts as one step of the search.
    pub(super) fn improves(&mut self, candidate: SearchMove) -> bool {
        self.steps_left = self.steps_left.saturating_sub(1);
        match (self.item(candidate).copied(), self.endpoints(candidate)) {
            (Some(item), Some((from, to))) => {
                !item.is_moved && self.guard.check(&item.movable, &from, &to).is_ok()
            }
            _ => false,
        }
    }

    /// Returns the source and the destination of a move.
    pub(super) fn endpoints(
        &self,
        candidate: SearchMove,
    ) -> Option<(BrokerState<'a>, BrokerState<'a>)> {
        let state = |index: usize| self.brokers.get(index).map(|broker| broker.state);
        state(candidate.from).zip(state(candidate.to))
    }

    pub(super) fn make(&mut self, candidate: SearchMove) {
        let (Some(item), Some((from, to))) =
            (self.item(candidate).copied(), self.endpoints(candidate))
        else {
            return;
        };
        self.made.push(MadeMove {
            candidate,
            from: from.projection,
            to: to.projection,
            outcome: self.outcome,
        });
        self.mark(candidate, true);
        self.guard.record_move(&item.movable, from.id, to.id);
        self.set(
            candidate.from,
            from.projection.without(&item.movable.load_share),
        );
        self.set(candidate.to, to.projection.with(&item.movable.load_share));
        self.outcome.moved += item.weight;
    }

    fn mark(&mut self, candidate: SearchMove, is_moved: bool) {
        let source = self.sources.get_mut(&candidate.from);
        if let Some(item) = source.and_then(|source| source.items.get_mut(candidate.item)) {
            item.is_moved = is_moved;
        }
    }

    /// Undoes all but the first `keep` moves, and returns the undone ones.
    pub(super) fn undo(&mut self, keep: usize) -> Vec<SearchMove> {
        let mut moves = Vec::new();
        while self.made.len() > keep {
            let Some(made) = self.made.pop() else { break };
            self.set(made.candidate.to, made.to);
            self.set(made.candidate.from, made.from);
            self.outcome = made.outcome;
            self.mark(made.candidate, false);
            if let (Some(item), Some((from, to))) = (
                self.item(made.candidate).copied(),
                self.endpoints(made.candidate),
            ) {
                self.guard.undo(&item.movable, from.id, to.id);
            }
            moves.push(made.candidate);
        }
        moves.reverse();
        moves
    }

    /// Whether the plan has reached its move limit.
    pub(super) fn is_full(&self) -> bool {
        self.made.len() >= self.config.moves_max
    }

    pub(super) fn item(&self, candidate: SearchMove) -> Option<&Item<'a>> {
        self.sources.get(&candidate.from)?.items.get(candidate.item)
    }

    pub(super) fn score(&self, index: usize) -> f64 {
        let broker = self.brokers.get(index);
        broker.map_or(0.0, |broker| broker.state.score())
    }

    /// Returns the score and index of each broker, highest score first.
    pub(super) fn hottest_first(&self) -> impl DoubleEndedIterator<Item = (f64, usize)> {
        let order = self.order.iter().rev();
        order.map(|&(key, index)| (f64::from_bits(key), index))
    }

    /// Returns the score and index of the next broker in [`hottest_first`](Self::hottest_first).
    pub(super) fn next_colder(&self, (score, index): (f64, usize)) -> Option<(f64, usize)> {
        let next = self.order.range(..(score.to_bits(), index)).next_back();
        next.map(|&(key, index)| (f64::from_bits(key), index))
    }

    /// Returns the highest score within the tolerance.
    pub(super) fn tolerated_score(&self) -> f64 {
        self.level + self.config.tolerance_points
    }

    /// Returns the destinations to try: the coldest brokers and those with the most room. With
    /// constraints, returns all colder brokers.
    pub(super) fn destinations(&self, from: usize) -> Vec<usize> {
        if !self.guard.legality.is_unrestricted() {
            let colder = self.order.range(..(self.score(from).to_bits(), 0));
            return colder.map(|&(_, index)| index).collect();
        }
        let first_brokers = |order: &mut dyn Iterator<Item = &(u64, usize)>| -> Vec<usize> {
            let others = order
                .map(|&(_, index)| index)
                .filter(|index| *index != from);
            others.take(DESTINATIONS_TRIED).collect()
        };
        let mut destinations = first_brokers(&mut self.order.iter());
        let roomy = first_brokers(&mut self.room.iter().rev());
        for index in roomy {
            if !destinations.contains(&index) {
                destinations.push(index);
            }
        }
        destinations
    }

    pub(super) fn collect_bundles(&mut self, index: usize) {
        if let (false, Some(broker)) = (self.sources.contains_key(&index), self.brokers.get(index))
        {
            // A bundle takes along its share of the reported load, not of the projected one.
            let reported = Projection::new(broker.state.load, self.config.avg.weights);
            let source =
                SourceBundles::new(broker.state.load, &reported, &self.guard, &self.traffic);
            self.sources.insert(index, source);
        }
    }

    /// Estimates the outcome of the plan if the move at `index` were replaced by `instead`, which
    /// has the same source, or were left out if `instead` is `None`.
    pub(super) fn estimate(&self, index: usize, instead: Option<SearchMove>) -> Option<Outcome> {
        let candidate = self.made.get(index)?.candidate;
        let item = self.item(candidate)?;
        let projection = |index: usize| {
            self.brokers
                .get(index)
                .map(|broker| broker.state.projection)
        };
        let mut from = projection(candidate.from)?.with(&item.movable.load_share);
        let mut to = projection(candidate.to)?.without(&item.movable.load_share);
        let mut outcome = self.outcome;
        outcome.moved -= item.weight;
        if let Some(other) = instead {
            let item = self.item(other)?;
            outcome.moved += item.weight;
            from = from.without(&item.movable.load_share);
            if other.to == candidate.to {
                to = to.with(&item.movable.load_share);
            } else {
                let before = projection(other.to)?;
                self.account(
                    &mut outcome,
                    &before,
                    &before.with(&item.movable.load_share),
                );
            }
        }
        self.account(&mut outcome, &projection(candidate.from)?, &from);
        self.account(&mut outcome, &projection(candidate.to)?, &to);
        Some(outcome)
    }

    fn set(&mut self, index: usize, projection: Projection) {
        self.leave(index);
        let Some(broker) = self.brokers.get_mut(index) else {
            return;
        };
        let old = std::mem::replace(&mut broker.state.projection, projection);
        self.enter(index);
        let mut outcome = self.outcome;
        self.account(&mut outcome, &old, &projection);
        self.outcome = outcome;
    }

    /// Updates `outcome` for a broker whose load changes from `old` to `new`.
    fn account(&self, outcome: &mut Outcome, old: &Projection, new: &Projection) {
        let was = self.squared_excess(old);
        let is = self.squared_excess(new);
        outcome.imbalance = outcome
            .imbalance
            .minus(old.scores().squared())
            .plus(new.scores().squared());
        outcome.above -= usize::from(was > 0.0);
        outcome.above += usize::from(is > 0.0);
        outcome.excess = if outcome.above == 0 {
            0.0
        } else {
            outcome.excess - was + is
        };
    }

    /// Adds a broker to the rankings.
    fn enter(&mut self, index: usize) {
        self.order.insert((self.score(index).to_bits(), index));
        self.room.extend(self.room_of(index));
    }

    fn leave(&mut self, index: usize) {
        self.order.remove(&(self.score(index).to_bits(), index));
        if let Some(room) = self.room_of(index) {
            self.room.remove(&room);
        }
    }

    fn room_of(&self, index: usize) -> Option<(u64, usize)> {
        let below = self.tolerated_score() - self.score(index);
        let capacity = self
            .brokers
            .get(index)
            .map_or(0.0, |broker| broker.capacity);
        (below > 0.0).then(|| ((below * capacity).to_bits(), index))
    }

    /// Returns the square of the points by which a broker exceeds the highest tolerated score.
    fn squared_excess(&self, projection: &Projection) -> f64 {
        let beyond = (projection.scores().worst() - self.tolerated_score()).max(0.0);
        beyond * beyond
    }

    fn compute_outcome(&self) -> Outcome {
        let mut outcome = Outcome {
            imbalance: Imbalance::default(),
            excess: 0.0,
            above: 0,
            moved: 0.0,
        };
        for broker in &self.brokers {
            let beyond = self.squared_excess(&broker.state.projection);
            outcome.imbalance = outcome
                .imbalance
                .plus(broker.state.projection.scores().squared());
            outcome.excess += beyond;
            outcome.above += usize::from(beyond > 0.0);
        }
        outcome
    }
}

impl Outcome {
    /// Whether this outcome leaves less load above the tolerance than `other` or, if that is equal,
    /// moves less traffic.
    pub(super) fn is_better_than(&self, other: &Self) -> bool {
        const ROUNDING: f64 = 1e-9;
        let less = |a: f64, b: f64| a < b * (1.0 - ROUNDING);
        less(self.excess, other.excess)
            || !less(other.excess, self.excess) && less(self.moved, other.moved)
    }
}

/// Adds to each broker's `capacity` its share of the cluster's total limit of each counted
/// resource.
fn measure_capacity(brokers: &mut [SearchBroker<'_>], config: &Config) {
    for (kind, _) in config.avg.weights.counted() {
        let limit = |broker: &SearchBroker<'_>| {
            let resource = broker.state.load.resource(kind);
            let usable = resource.filter(|resource| resource.ratio().is_some());
            usable.map_or(0.0, |resource| resource.limit)
        };
        let all: f64 = brokers.iter().map(limit).sum();
        for broker in brokers.iter_mut().filter(|_| all > 0.0) {
            broker.capacity += limit(broker) / all;
        }
    }
}

/// Returns the score of every broker if all resources were used evenly.
fn level(brokers: &[SearchBroker<'_>], config: &Config) -> f64 {
    let resource_level = |(kind, weight)| {
        let mut usage = 0.0;
        let mut limit = 0.0;
        for broker in brokers {
            let resource = broker.state.load.resource(kind);
            if let Some(resource) = resource.filter(|resource| resource.ratio().is_some()) {
                usage += resource.usage;
                limit += resource.limit;
            }
        }
        if limit > 0.0 {
            usage * 100.0 / limit * weight
        } else {
            0.0
        }
    };
    let levels = config.avg.weights.counted().map(resource_level);
    levels.fold(0.0, f64::max)
}
