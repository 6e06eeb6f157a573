//! One round of the payback strategy: the rules for a move, and the moves so far.

use super::config::Config;
use super::headroom::Pool;
use super::layout::Layout;
use super::price::Prices;
use super::surge::{Peaks, Surge};
use super::targets::Targets;
use crate::ids::Namespace;
use crate::planner::common::model::{Model, Step};
use crate::planner::{Context, DenyReason, KeepReason, Trigger};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of moves that each phase of a round examines.
pub(super) const CHECKS_MAX: u64 = 500_000;

/// One round of the payback strategy: the cluster model, the rules, and the moves planned so far.
#[derive(Debug)]
pub(super) struct Round<'a> {
    pub(super) config: &'a Config,
    pub(super) model: Model<'a>,
    pub(super) prices: Prices<'a>,
    pub(super) peaks: Option<Peaks<'a>>,
    pub(super) layouts: BTreeMap<&'a Namespace, Layout<'a>>,
    /// The pools that reserve headroom, each with its [ceiling](Pool::ceiling).
    pub(super) ceilings: Vec<(Pool, f64)>,
    pub(super) targets: Targets,
    pub(super) checks_left: u64,
    /// How many moves were checked against the rules.
    pub(super) permit_checks: u64,
    /// The reason for each move planned so far, in the order of the moves.
    pub(super) triggers: Vec<Trigger>,
    /// A cache of how many bundles of each namespace a broker has reported, by the broker's index.
    namespaces: BTreeMap<usize, BTreeMap<&'a Namespace, isize>>,
    /// The net number of bundles that the planned moves add, for each broker index and namespace.
    moved: BTreeMap<(usize, &'a Namespace), isize>,
    /// The namespaces whose `spread` rule was relaxed to avoid overloading a broker.
    pub(super) yielded: BTreeSet<Namespace>,
}

impl<'a> Round<'a> {
    pub(super) fn new(
        config: &'a Config,
        context: &'a Context,
        mut model: Model<'a>,
        surge: &'a Surge,
    ) -> Self {
        model.moves_max = model.moves_max.min(config.moves_max);
        Self {
            config,
            prices: Prices::new(config, context),
            layouts: Layout::all(&config.places, &model),
            ceilings: Vec::new(),
            peaks: surge.peaks(&model),
            targets: Targets::reserve(&mut model, config),
            checks_left: CHECKS_MAX,
            permit_checks: 0,
            triggers: Vec::new(),
            namespaces: BTreeMap::new(),
            moved: BTreeMap::new(),
            yielded: BTreeSet::new(),
            model,
        }
    }

    pub(super) fn score(&self, node: usize) -> f64 {
        self.model.node(node).score()
    }

    /// Whether the round can plan no further move, because the plan has reached its move limit or
    /// the search has used up its budget of checks.
    pub(super) const fn is_exhausted(&self) -> bool {
        self.model.is_full() || self.checks_left == 0
    }

    /// Returns for how many seconds a move disturbs its bundle.
    pub(super) fn price(&self, step: &Step<'a>) -> f64 {
        self.prices
            .seconds(&self.model.node(step.from).report, step.item.bundle)
    }

    /// Returns the points that a move gains or loses by its namespace's `prefer` rule.
    pub(super) fn bonus(&self, step: &Step<'a>) -> f64 {
        let Some(layout) = self.layouts.get(step.item.bundle.namespace()) else {
            return 0.0;
        };
        let worth = |node: usize, points: f64| {
            let counts =
                layout.prefers(self.model.node(node)) && points <= self.config.limit_points;
            if counts {
                self.config.preference_points
            } else {
                0.0
            }
        };
        worth(step.to, self.model.after(step).1) - worth(step.from, self.score(step.from))
    }

    /// Checks that a move is allowed and repays its cost.
    pub(super) fn check(&mut self, step: &Step<'a>) -> Result<(), KeepReason> {
        self.checks_left = self.checks_left.saturating_sub(1);
        let from = self.model.node(step.from);
        let to = self.model.node(step.to);
        let hot = from.score();
        let cold = to.score();
        let (hot_after, cold_after) = self.model.after(step);
        let bonus = self.bonus(step);
        let relieves = from.amounts(&step.item).nth(from.fullest()) > Some(0.0);
        // No bundle moves to a broker in a burst, however short the burst is.
        let heats = to.present_with(from.amounts(&step.item)) >= hot.max(from.present()) + bonus;
        if heats || !relieves && bonus <= 0.0 {
            return Err(KeepReason::WouldNotGain);
        }
        // The two terms are the same between equal machines. The second keeps a small machine from
        // being emptied.
        let gain = (hot - cold_after).min(f64::midpoint(hot - cold_after, hot_after - cold));
        self.prices.check(self.price(step), gain + bonus)?;
        // A preferred broker is a gain that does not depend on the load.
        if bonus <= 0.0 {
            self.model.check_worth(step, gain + bonus)?;
        }
        self.permit(step)
    }

    /// Returns the score above which a `spread` rule that is not strict is relaxed. This is
    /// `limit_points` or, if the whole cluster is near or above that limit, the target score plus
    /// `trigger_points`.
    pub(super) fn spread_limit(&self) -> f64 {
        if self.targets.level < self.config.limit_points - self.config.tolerance_points {
            self.config.limit_points
        } else {
            self.targets.level + self.config.trigger_points
        }
    }

    /// Returns how many more bundles of a move's namespace its source has than its destination.
    pub(super) fn lead(&mut self, step: &Step<'a>) -> isize {
        let mut count = |node: usize| {
            let counts = self.namespaces.entry(node).or_insert_with(|| {
                let mut counts = BTreeMap::new();
                for bundle in self.model.node(node).report.load.bundles.keys() {
                    *counts.entry(bundle.namespace()).or_default() += 1;
                }
                counts
            });
            let namespace = step.item.bundle.namespace();
            let moved = self.moved.get(&(node, namespace));
            counts.get(namespace).unwrap_or(&0) + moved.unwrap_or(&0)
        };
        count(step.from) - count(step.to)
    }

    fn count_move(&mut self, step: &Step<'a>, sign: isize) {
        let namespace = step.item.bundle.namespace();
        *self.moved.entry((step.from, namespace)).or_default() -= sign;
        *self.moved.entry((step.to, namespace)).or_default() += sign;
    }

    /// Checks that a move is allowed, whatever its gain.
    pub(super) fn permit(&mut self, step: &Step<'a>) -> Result<(), KeepReason> {
        self.checks_left = self.checks_left.saturating_sub(1);
        self.permit_checks += 1;
        self.model.permit(step)?;
        let from = self.model.node(step.from);
        let to = self.model.node(step.to);
        let layout = self.layouts.get(step.item.bundle.namespace());
        let barred = layout.and_then(|layout| {
            let yields = !layout.places.strict_spread && from.score() > self.spread_limit();
            let barred = layout.deny_reason(from, to);
            barred.filter(|rule| *rule != DenyReason::Skew || !yields)
        });
        if let Some(barred) = barred {
            return Err(KeepReason::NoLegalDestination { barred });
        }
        let fills = |(pool, ceiling): &(Pool, f64)| {
            pool.contains(step.to)
                && !pool.contains(step.from)
                && self.model.after(step).1 > *ceiling
        };
        if self.ceilings.iter().any(fills) {
            return Err(KeepReason::NoRoom);
        }
        Ok(())
    }

    pub(super) fn make(&mut self, step: Step<'a>, trigger: Trigger) {
        let namespace = step.item.bundle.namespace();
        if let Some(layout) = self.layouts.get_mut(namespace) {
            let from = self.model.node(step.from);
            let to = self.model.node(step.to);
            if layout.deny_reason(from, to).is_some() {
                self.yielded.insert(namespace.clone());
            }
            layout.record_move(from, to);
        }
        self.count_move(&step, 1);
        if let Some(peaks) = &mut self.peaks {
            peaks.record_move(&step.item, step.from, step.to);
        }
        self.triggers.push(trigger);
        self.model.make(step);
    }

    /// Undoes all but the first `keep` moves.
    pub(super) fn undo(&mut self, keep: usize) {
        self.triggers.truncate(keep);
        while self.model.steps.len() > keep
            && let Some(step) = self.model.undo()
        {
            self.count_move(&step, -1);
            if let Some(peaks) = &mut self.peaks {
                peaks.record_move(&step.item, step.to, step.from);
            }
            if let Some(layout) = self.layouts.get_mut(step.item.bundle.namespace()) {
                layout.record_move(self.model.node(step.to), self.model.node(step.from));
            }
        }
    }
}
