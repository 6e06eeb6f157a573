//! Searches for the moves that even out a cluster.

use super::source::Item;
use super::state::{Outcome, SearchMove, SearchState};
use crate::ids::BundleId;
use crate::planner::Move;
use crate::planner::common::projection::Imbalance;
use std::collections::{BTreeMap, BTreeSet};

/// How many bundles the search tries on each side of the ideal size.
const ITEMS_TRIED: usize = 8;

/// The search prefers one bundle of up to this many times the needed size to several smaller ones.
const SURPLUS: f64 = 1.5;

/// How much load one move should carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MoveSize {
    /// Move no more than necessary: only until one of the two brokers reaches the highest tolerated
    /// score.
    Sufficient,
    /// Move enough to equalize the two brokers, which takes the fewest moves.
    Even,
}

impl<'a> SearchState<'a> {
    /// Searches for a plan that is at least as good as the `given` moves, and leaves it in this
    /// state. Returns the outcome of the `given` moves, for comparison.
    pub(super) fn run(&mut self, given: &[Move]) -> Outcome {
        self.follow(given);
        let of_given = self.outcome;
        let bound = of_given.imbalance;
        let mut best = (self.outcome, self.undo(0));
        for move_size in [MoveSize::Sufficient, MoveSize::Even] {
            self.extend(move_size, bound);
            let found = self.outcome;
            let moves = self.undo(0);
            if found.imbalance.is_no_worse_than(bound) && found.is_better_than(&best.0) {
                best = (found, moves);
            }
        }
        for candidate in best.1 {
            self.make(candidate);
        }
        loop {
            let before = self.outcome;
            self.extend(MoveSize::Sufficient, bound);
            self.refine(bound);
            if self.steps_left == 0 || !self.outcome.is_better_than(&before) {
                return of_given;
            }
        }
    }

    /// Applies the `given` moves to the search state, up to the move limit. Skips each move that is
    /// not allowed or is no improvement.
    fn follow(&mut self, given: &[Move]) {
        let index_of: BTreeMap<_, _> = self
            .brokers
            .iter()
            .enumerate()
            .map(|(i, s)| (s.state.id, i))
            .collect();
        let mut items: BTreeMap<usize, BTreeMap<&'a BundleId, usize>> = BTreeMap::new();
        for planned in given.iter().take(self.config.moves_max) {
            let (Some(&from), Some(&to)) = (index_of.get(&planned.from), index_of.get(&planned.to))
            else {
                continue;
            };
            self.collect_bundles(from);
            let sources = &self.sources;
            let known = items.entry(from).or_insert_with(|| {
                let items = sources.get(&from).map_or(&[][..], |source| &source.items);
                items
                    .iter()
                    .enumerate()
                    .map(|(i, item)| (item.movable.bundle, i))
                    .collect()
            });
            let Some(&item) = known.get(&planned.bundle) else {
                continue;
            };
            let candidate = SearchMove { from, item, to };
            if self.improves(candidate) {
                self.make(candidate);
            }
        }
    }

    /// Makes one move after the other, each from the hottest broker that can shed to the coldest
    /// one that can receive, until the cluster is even, no move helps, or the plan is full. Then
    /// undoes the moves that came after the best outcome.
    fn extend(&mut self, move_size: MoveSize, bound: Imbalance) {
        let mut best = (self.outcome, self.made.len());
        let mut stuck = BTreeSet::new();
        let mut moved_since = false;
        while self.steps_left > 0 && !self.is_full() && !self.is_balanced(bound) {
            if let Some(candidate) = self.next(move_size, bound, &mut stuck) {
                self.make(candidate);
                moved_since = true;
                if self.has_better_outcome(best.0, bound) {
                    best = (self.outcome, self.made.len());
                }
            } else if std::mem::take(&mut moved_since) {
                // After other moves, a broker that could not shed may have new destinations.
                stuck.clear();
            } else {
                break;
            }
        }
        self.undo(best.1);
    }

    /// Whether the current outcome is better than `best`. An outcome whose imbalance is within
    /// `bound` beats one whose imbalance is not.
    fn has_better_outcome(&self, best: Outcome, bound: Imbalance) -> bool {
        let within = |outcome: Outcome| outcome.imbalance.is_no_worse_than(bound);
        match (within(self.outcome), within(best)) {
            (true, false) => true,
            (false, true) => false,
            (false, false) => self.outcome.imbalance.improves_on(best.imbalance),
            (true, true) => self.outcome.is_better_than(&best),
        }
    }

    fn is_balanced(&self, bound: Imbalance) -> bool {
        self.outcome.above == 0 && self.outcome.imbalance.is_no_worse_than(bound)
    }

    fn next(
        &mut self,
        move_size: MoveSize,
        bound: Imbalance,
        stuck: &mut BTreeSet<usize>,
    ) -> Option<SearchMove> {
        let beyond_bound = !self.outcome.imbalance.is_no_worse_than(bound);
        let coldest = self.hottest_first().next_back().map_or(0.0, |last| last.0);
        let mut next = self.hottest_first().next();
        while let Some((hotness, from)) = next {
            next = self.next_colder((hotness, from));
            if hotness <= coldest || self.steps_left == 0 {
                return None;
            }
            if hotness <= self.tolerated_score() && !beyond_bound {
                return None;
            }
            if stuck.contains(&from) {
                continue;
            }
            self.collect_bundles(from);
            for to in self.destinations(from) {
                if self.score(to) < hotness
                    && let Some(candidate) = self.fit(from, to, move_size)
                {
                    return Some(candidate);
                }
            }
            stuck.insert(from);
        }
        None
    }

    /// Finds a bundle whose move from `from` to `to` is an improvement, trying those near the
    /// wanted size first.
    fn fit(&mut self, from: usize, to: usize, move_size: MoveSize) -> Option<SearchMove> {
        let hot = self.score(from);
        let cold = self.score(to);
        let top = self.tolerated_score();
        let items = &self.sources.get(&from)?.items;
        let stands = |item: &usize| items.get(*item).is_some_and(|item| !item.is_moved);
        // Biggest first: items before the middle are bigger than `size`, the nearest one last.
        let around = |size: f64| {
            let middle = items.partition_point(|item| item.size > size);
            let smaller: Vec<_> = (middle..items.len())
                .filter(stands)
                .take(ITEMS_TRIED)
                .collect();
            let bigger: Vec<_> = (0..middle).rev().filter(stands).take(ITEMS_TRIED).collect();
            (smaller, bigger)
        };
        let need = hot - top;
        let tried = if move_size == MoveSize::Sufficient && need > 0.0 && cold < top {
            // The bundle that just suffices is best, unless it is much bigger than needed.
            let (smaller, bigger) = around(need.min(top - cold));
            let suffices = |item: &usize| {
                let size = items.get(*item).map_or(f64::INFINITY, |item| item.size);
                size <= (need * SURPLUS).min(top - cold)
            };
            let (enough, too_big): (Vec<_>, Vec<_>) = bigger.into_iter().partition(suffices);
            [enough, smaller, too_big].concat()
        } else {
            let (smaller, bigger) = around((hot - cold) / 2.0);
            [smaller, bigger].concat()
        };
        let mut tried = tried.into_iter().map(|item| SearchMove { from, item, to });
        tried.find(|candidate| self.improves(*candidate))
    }

    /// Removes or replaces moves as long as that improves the outcome.
    fn refine(&mut self, bound: Imbalance) {
        let mut index = 0;
        while index < self.made.len() && self.steps_left > 0 {
            let changed = self
                .alternatives(index)
                .into_iter()
                .any(|alternative| self.steps_left > 0 && self.replace(index, alternative, bound));
            if !changed {
                index += 1;
            }
        }
    }

    /// Returns the alternatives to the move at `index`: dropping it (`None`), moving a lighter
    /// bundle, or choosing another destination.
    fn alternatives(&self, index: usize) -> Vec<Option<SearchMove>> {
        let Some(made) = self.made.get(index) else {
            return Vec::new();
        };
        let candidate = made.candidate;
        let mut alternatives = vec![None];
        let Some(source) = self.sources.get(&candidate.from) else {
            return alternatives;
        };
        let Some(&Item {
            weight, movable, ..
        }) = source.items.get(candidate.item)
        else {
            return alternatives;
        };
        let lighter = source.items.iter().enumerate().skip(candidate.item + 1);
        let lighter = lighter.filter(|(_, item)| item.weight < weight && !item.is_moved);
        alternatives.extend(
            lighter
                .take(ITEMS_TRIED)
                .map(|(item, _)| Some(SearchMove { item, ..candidate })),
        );
        let is_allowed = |to: &usize| {
            let broker = self.brokers.get(*to);
            broker.is_some_and(|to| self.guard.legality.is_allowed(movable.bundle, to.state.id))
        };
        let others = self.destinations(candidate.from).into_iter();
        let others = others.filter(|to| *to != candidate.to).filter(is_allowed);
        alternatives.extend(others.map(|to| Some(SearchMove { to, ..candidate })));
        alternatives
    }

    /// Replaces the move at `index`, or drops it if `instead` is `None`, and repeats the later
    /// moves. Keeps the change and returns `true` only if each move is still an improvement and the
    /// outcome is better.
    fn replace(&mut self, index: usize, instead: Option<SearchMove>, bound: Imbalance) -> bool {
        let before = self.outcome;
        let better = |outcome: &Outcome| {
            outcome.imbalance.is_no_worse_than(bound) && outcome.is_better_than(&before)
        };
        self.steps_left = self.steps_left.saturating_sub(1);
        if !self
            .estimate(index, instead)
            .is_some_and(|outcome| better(&outcome))
        {
            return false;
        }
        let old = self.undo(index);
        let followers = old.iter().skip(1).copied();
        let sound = instead.into_iter().chain(followers).all(|candidate| {
            let improves = self.steps_left > 0 && self.improves(candidate);
            if improves {
                self.make(candidate);
            }
            improves
        });
        let kept = sound && better(&self.outcome);
        if !kept {
            // Restoring the moves that were not evaluated takes as long as evaluating them.
            let restored = old.len().saturating_sub(self.undo(index).len());
            self.steps_left = self.steps_left.saturating_sub(restored as u64);
            for candidate in old {
                self.make(candidate);
            }
        }
        kept
    }
}
