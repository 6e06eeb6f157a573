//! Moves that placement rules and headroom require, even if the load is balanced.

use super::headroom::Pool;
use super::layout::Layout;
use super::round::Round;
use crate::ids::Namespace;
use crate::planner::Trigger;
use crate::planner::common::model::{Item, Node, Step};

/// A predicate that selects brokers by how a namespace is placed.
type Filter<'a> = fn(&Layout<'a>, &Node<'a>) -> bool;

/// How many of the least loaded preferred brokers are tried as a bundle's destination.
const PREFERRED_TRIED: usize = 4;

impl<'a> Round<'a> {
    /// Plans the moves that placement rules and failover headroom call for, in order of precedence:
    /// `require` and `spread`, then headroom, then `prefer`.
    pub(super) fn repair(&mut self) {
        let namespaces = self.config.places.keys();
        for namespace in namespaces.clone() {
            self.fix_violations(namespace, |layout, node| !layout.admits(node), "require");
            while self.fix_violations(namespace, Layout::is_crowded, "spread") {}
        }
        self.reserve_headroom();
        for namespace in namespaces {
            self.move_to_preferred(namespace);
        }
    }

    /// Moves bundles from the brokers that break a rule, at any price. Returns whether any moved.
    fn fix_violations(
        &mut self,
        namespace: &Namespace,
        breaks: Filter<'a>,
        rule: &'static str,
    ) -> bool {
        let before = self.model.steps.len();
        for (from, item) in self.items_on(namespace, breaks) {
            if self.is_exhausted() || !self.node_matches(namespace, breaks, from) {
                continue;
            }
            let mut destinations = self.nodes(namespace, Layout::is_sparse, usize::MAX);
            let is_misplaced = !self.node_matches(namespace, Layout::admits, from);
            self.keep_with_room(&mut destinations, item, from);
            if destinations.is_empty() {
                destinations = self.sparser(namespace, from);
                self.keep_with_room(&mut destinations, item, from);
            }
            if is_misplaced {
                destinations.extend(self.nodes(namespace, Layout::admits, usize::MAX));
            }
            let mut steps = destinations.into_iter().map(|to| Step { item, from, to });
            if let Some(step) = steps.find(|step| self.permit(step).is_ok()) {
                let namespace = namespace.clone();
                self.make(step, Trigger::Misplaced { namespace, rule });
            }
        }
        self.model.steps.len() > before
    }

    /// Returns the indexes of the brokers that have the labels that `namespace` requires, and whose
    /// domain, such as their zone, has at least two fewer bundles of that namespace than the domain
    /// of `from`. The sparsest domain comes first.
    fn sparser(&mut self, namespace: &Namespace, from: usize) -> Vec<usize> {
        let mut nodes = self.nodes(namespace, Layout::admits, usize::MAX);
        let count = |node| self.layouts.get(namespace)?.count(self.model.node(node));
        nodes.retain(|to| count(*to).map(|there| there + 1) < count(from));
        nodes.sort_by_key(|to| count(*to));
        nodes
    }

    /// Removes the destinations that a bundle would take too close to their limit, unless its
    /// spread is strict. The margin keeps a bundle from moving back and forth at the limit.
    fn keep_with_room(&mut self, destinations: &mut Vec<usize>, item: Item<'a>, from: usize) {
        let namespace = item.bundle.namespace();
        if self.node_matches(namespace, |layout, _| layout.places.strict_spread, from) {
            return;
        }
        let ceiling = self.spread_limit() - self.config.tolerance_points;
        let before = destinations.len();
        destinations.retain(|&to| self.model.after(&Step { item, from, to }).1 <= ceiling);
        if destinations.len() < before {
            self.yielded.insert(namespace.clone());
        }
    }

    /// Moves bundles to preferred brokers, as far as that repays its cost.
    fn move_to_preferred(&mut self, namespace: &Namespace) {
        let is_wanted: Filter<'a> = |layout, node| layout.prefers(node) && layout.admits(node);
        let mut destinations = self.nodes(namespace, is_wanted, PREFERRED_TRIED);
        for (from, item) in self.items_on(namespace, |layout, node| !layout.prefers(node)) {
            let mut steps = destinations.iter().map(|&to| Step { item, from, to });
            if !self.is_exhausted()
                && let Some(step) = steps.find(|step| self.check(step).is_ok())
            {
                let trigger = Trigger::Misplaced {
                    namespace: namespace.clone(),
                    rule: "prefer",
                };
                self.make(step, trigger);
                destinations = self.nodes(namespace, is_wanted, PREFERRED_TRIED);
            }
        }
    }

    /// Frees capacity for failover on the brokers that a `require` rule selects, by moving away
    /// bundles that may run elsewhere.
    fn reserve_headroom(&mut self) {
        let model = &self.model;
        let config = self.config;
        let pools = Pool::required(model, &self.layouts);
        if pools.is_empty() || !Pool::whole(model).has_room(model, config) {
            return;
        }
        let pools = pools.into_iter();
        let ceilings =
            pools.filter_map(|pool| pool.ceiling(model, config).map(|ceiling| (pool, ceiling)));
        self.ceilings = ceilings.collect();
        let mut tight = Vec::new();
        for (pool, ceiling) in self
            .ceilings
            .iter()
            .filter(|limited| !limited.0.has_room(model, config))
        {
            let sides: (Vec<_>, Vec<_>) =
                model.coldest_first().partition(|node| pool.contains(*node));
            tight.push((sides, *ceiling));
        }
        for ((inside, mut outside), ceiling) in tight {
            for from in inside {
                self.shed_to_ceiling(from, ceiling, &mut outside);
            }
        }
    }

    /// Moves bundles from the broker `from` to the brokers in `others`, the lightest bundles first,
    /// until its score is at most `ceiling` or the round can plan no further move. Skips a bundle
    /// that no broker may take without exceeding `limit_points`.
    fn shed_to_ceiling(&mut self, from: usize, ceiling: f64, others: &mut [usize]) {
        for &item in self.model.movable(from).iter() {
            if self.score(from) <= ceiling || self.is_exhausted() {
                return;
            }
            others.sort_by(|a, b| self.score(*a).total_cmp(&self.score(*b)));
            let mut steps = others.iter().map(|&to| Step { item, from, to });
            let limit = self.config.limit_points;
            let found =
                steps.find(|step| self.permit(step).is_ok() && self.model.after(step).1 <= limit);
            if let Some(step) = found {
                self.make(step, Trigger::KeepsRoom { ceiling });
            }
        }
    }

    fn node_matches(&self, namespace: &Namespace, filter: Filter<'a>, node: usize) -> bool {
        self.layouts
            .get(namespace)
            .is_some_and(|layout| filter(layout, self.model.node(node)))
    }

    /// Returns the indexes of up to `count` brokers that pass a filter, lowest score first.
    fn nodes(&mut self, namespace: &Namespace, filter: Filter<'a>, count: usize) -> Vec<usize> {
        self.checks_left = self
            .checks_left
            .saturating_sub(self.model.nodes.len().min(count) as u64);
        let nodes = self.model.coldest_first();
        nodes
            .filter(|node| self.node_matches(namespace, filter, *node))
            .take(count)
            .collect()
    }

    /// Returns the movable bundles of a namespace on the brokers that pass `filter`, each with its
    /// broker's index. The list alternates between the brokers, so that moving bundles in this
    /// order does not empty one broker first.
    fn items_on(&self, namespace: &Namespace, filter: Filter<'a>) -> Vec<(usize, Item<'a>)> {
        let items = self
            .layouts
            .get(namespace)
            .map_or(&[][..], |layout| &layout.items);
        let nodes = items.chunk_by(|a, b| a.0 == b.0);
        let nodes = nodes.filter(|items| {
            items
                .first()
                .is_some_and(|first| self.node_matches(namespace, filter, first.0))
        });
        let mut turns: Vec<_> = nodes.flat_map(|items| items.iter().enumerate()).collect();
        turns.retain(|(_, (_, item))| {
            self.model.keep(item).is_none() && !self.model.is_moving(item)
        });
        turns.sort_by_key(|(turn, _)| *turn);
        turns.into_iter().map(|(_, entry)| *entry).collect()
    }
}
