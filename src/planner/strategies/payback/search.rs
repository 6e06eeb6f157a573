//! Moves that even out the lasting load.

use super::round::{CHECKS_MAX, Round};
use crate::planner::Trigger;
use crate::planner::common::model::{Item, Step};
use std::collections::BTreeSet;

/// The maximum number of candidates that are checked to find one move, so that a broker with
/// immovable bundles cannot use up the whole search budget.
const CHECKS_OF_MOVE_MAX: u64 = 20_000;

/// The number of destinations without a worthwhile move after which the search tries only larger
/// machines.
const DESTINATIONS_TRIED: usize = 12;

/// How many of the coldest brokers are tried as the destination of a big bundle, for which they
/// shed smaller ones in exchange.
const HOSTS_TRIED: usize = 8;

/// The smallest bundle size that a move aims at, in points, unless the two brokers differ too
/// little for it.
const WANTED_POINTS_MIN: f64 = 1.25;

/// The number of further bundles that the search examines for a cheaper move, after it has found a
/// valid one.
const CHEAPER_TRIED: usize = 16;

/// Bundles whose points differ by no more than this share are equal choices.
const EQUAL_RATIO: f64 = 1e-4;

/// How many equally heavy bundles are examined for one whose move also spreads its namespace
/// better.
const EQUAL_TRIED: usize = 64;

impl<'a> Round<'a> {
    /// Repeatedly sheds from the hottest broker that can shed, until none can.
    pub(super) fn even_out(&mut self) {
        self.checks_left = CHECKS_MAX;
        let mut stuck = BTreeSet::new();
        while !self.is_exhausted() {
            let hottest = self
                .model
                .coldest_first()
                .rfind(|node| !stuck.contains(node));
            let Some(from) = hottest else { return };
            let trigger = self.model.hotter(from, self.targets.level);
            if let Some(step) = self.find(from) {
                self.make(step, trigger);
            } else if !self.exchange(from, &trigger) {
                stuck.insert(from);
            }
        }
    }

    /// Returns the brokers that `from` should shed to, lowest score first. They are clearly less
    /// loaded, and either `from` is above its target or they are below theirs.
    pub(super) fn colder(&self, from: usize) -> impl Iterator<Item = usize> {
        let points = self.score(from);
        let is_hot = self.targets.is_hot(self.model.node(from));
        self.model.coldest_first().take_while(move |to| {
            self.score(*to) < points - self.config.tolerance_points / 2.0
                && (is_hot || self.targets.is_cold(self.model.node(*to)))
        })
    }

    /// Finds a move to the coldest broker that can take a bundle.
    fn find(&mut self, from: usize) -> Option<Step<'a>> {
        let until = self.checks_left.saturating_sub(CHECKS_OF_MOVE_MAX);
        let can = |node: &usize| self.model.node(*node).moves_left > 0;
        let coldest = self.colder(from).find(can).filter(|_| can(&from))?;
        if let Some(step) = self.fit(from, coldest) {
            return Some(step);
        }
        let mut fruitless = 0;
        let dimension = self.model.node(from).fullest();
        let mut slope_min = self.slope(coldest, dimension);
        for to in self.colder(from).collect::<Vec<_>>() {
            if self.checks_left <= until {
                break;
            }
            if to == coldest || self.model.node(to).moves_left == 0 {
                continue;
            }
            let slope = self.slope(to, dimension);
            if fruitless >= DESTINATIONS_TRIED && slope >= slope_min {
                continue;
            }
            slope_min = slope_min.min(slope);
            let asked = self.permit_checks;
            if let Some(step) = self.fit(from, to) {
                return Some(step);
            }
            // If only a rule prevented the move, a hotter broker may still qualify.
            fruitless += usize::from(asked == self.permit_checks);
        }
        None
    }

    /// Finds the bundle that repays its cost and comes closest to the wanted size, or one nearly as
    /// close that costs less than half.
    fn fit(&mut self, from: usize, to: usize) -> Option<Step<'a>> {
        let wanted = self.wanted(from, to);
        let items = self.model.movable(from);
        let (lighter, heavier) = items.split_at(items.partition_point(|item| item.points < wanted));
        let mut lighter = lighter.iter().rev().peekable();
        let mut heavier = heavier.iter().peekable();
        let mut closest = std::iter::from_fn(|| {
            let short = lighter
                .peek()
                .map_or(f64::INFINITY, |item| wanted - item.points);
            let item = *heavier
                .next_if(|item| item.points - wanted < short)
                .or_else(|| lighter.next())?;
            Some(Step { item, from, to })
        });
        let mut best = closest.find(|step| self.check(step).is_ok())?;
        for step in closest.take(CHEAPER_TRIED) {
            if self.price(&step) * 2.0 < self.price(&best) && self.check(&step).is_ok() {
                best = step;
            }
        }
        Some(self.best_for_spread(best, &items))
    }

    /// Among the bundles that are as heavy as the chosen one, prefers the namespace in which the
    /// source is furthest ahead of the destination. If there are many such bundles, it examines an
    /// evenly spaced sample that changes with each move.
    fn best_for_spread(&mut self, chosen: Step<'a>, items: &[Item<'a>]) -> Step<'a> {
        let points = chosen.item.points;
        let first = items.partition_point(|item| item.points < points * (1.0 - EQUAL_RATIO));
        let end = items.partition_point(|item| item.points <= points * (1.0 + EQUAL_RATIO));
        let equal = items.get(first..end).unwrap_or_default();
        let stride = equal.len().div_ceil(EQUAL_TRIED).max(1);
        let sample = equal.iter().skip(self.model.steps.len() % stride);
        let mut best = chosen;
        for step in sample.step_by(stride).map(|&item| Step { item, ..chosen }) {
            if step.item.bundle.namespace() != best.item.bundle.namespace()
                && self.lead(&step) > self.lead(&best)
                && self.price(&step) <= self.price(&chosen)
                && self.bonus(&step) >= self.bonus(&chosen)
                && self.check(&step).is_ok()
            {
                best = step;
            }
        }
        best
    }

    /// Returns how many points one unit of load in `dimension` adds to a broker's score. The value
    /// is lower for a larger machine.
    fn slope(&self, node: usize, dimension: usize) -> f64 {
        let gauge = self.model.node(node).gauges.get(dimension);
        gauge.map_or(1.0, |gauge| gauge.slope)
    }

    /// Returns how many points of its score `from` should shed to `to`. The amount brings one of
    /// them close to the target score, so that no load has to move twice.
    fn wanted(&self, from: usize, to: usize) -> f64 {
        let dimension = self.model.node(from).fullest();
        let ratio = self.slope(to, dimension) / self.slope(from, dimension);
        let hot = self.score(from);
        let cold = self.score(to);
        let to_level = (hot - self.targets.level).min((self.targets.level - cold) / ratio);
        (to_level - self.targets.below / 4.0)
            .max(WANTED_POINTS_MIN)
            .min((hot - cold) / (1.0 + ratio))
    }

    /// Tries to move a big bundle to a colder broker that sheds other bundles in exchange, for use
    /// when no single move from `from` was found. Keeps the moves of the exchange, and returns
    /// `true`, only if every broker involved ends clearly below the source's original score.
    fn exchange(&mut self, from: usize, trigger: &Trigger) -> bool {
        let hot = self.score(from);
        let margin = self.config.trigger_points / 2.0;
        if hot <= self.targets.level + margin {
            return false;
        }
        let items = self.model.movable(from);
        let Some(&item) = items.iter().find(|item| item.points > margin) else {
            return false;
        };
        let before = self.model.steps.len();
        let owner = self.model.node(from).report.id;
        for to in self.colder(from).take(HOSTS_TRIED).collect::<Vec<_>>() {
            let step = Step { item, from, to };
            let fixed = self
                .model
                .node(to)
                .gauges
                .iter()
                .map(|gauge| gauge.fixed - gauge.usage);
            let alone = self
                .model
                .node(from)
                .amounts(&item)
                .zip(fixed)
                .map(|(a, b)| a + b);
            if self.model.node(to).score_with(alone) >= hot - margin || self.permit(&step).is_err()
            {
                continue;
            }
            let bonus = self.bonus(&step).min(0.0);
            self.make(step, trigger.clone());
            while !self.is_exhausted()
                && let Some(step) = self.find(to)
            {
                self.make(step, Trigger::InReturn { to: owner.clone() });
            }
            let made = || self.model.steps.iter().skip(before);
            let hottest = made()
                .map(|step| self.score(step.to))
                .fold(self.score(from), f64::max);
            let price = made().map(|step| self.price(step)).fold(0.0, f64::max);
            let gain = hot - hottest + bonus;
            // Load moves in both directions, and only the difference improves the balance.
            let moved: f64 = made().map(|step| step.item.points).sum();
            let useful_share = (gain / moved).min(1.0);
            if gain > margin
                && self.model.check_worth(&step, gain * useful_share).is_ok()
                && self.prices.check(price, gain).is_ok()
            {
                return true;
            }
            self.undo(before);
        }
        false
    }
}
