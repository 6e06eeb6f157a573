//! Where the bundles of one namespace are, compared with its placement rules.

use super::places::{Places, selects};
use crate::ids::Namespace;
use crate::planner::DenyReason;
use crate::planner::common::model::{Item, Model, Node};
use std::collections::BTreeMap;

/// The bundles of a namespace that has placement rules, after the moves so far.
#[derive(Debug)]
pub(super) struct Layout<'a> {
    pub(super) places: &'a Places,
    /// The namespace's bundles, each with the index of the broker that reported it.
    pub(super) items: Vec<(usize, Item<'a>)>,
    /// How many of the namespace's bundles are in each [domain](Places::domain).
    counts: BTreeMap<&'a str, usize>,
    /// The number of the namespace's bundles on brokers that lack the required labels.
    outside: usize,
}

impl<'a> Layout<'a> {
    /// Returns the layout of each namespace that has placement rules.
    pub(super) fn all(
        places: &'a BTreeMap<Namespace, Places>,
        model: &Model<'a>,
    ) -> BTreeMap<&'a Namespace, Self> {
        let empty = |(namespace, places): (_, &'a Places)| {
            let domains = model
                .nodes
                .iter()
                .filter_map(|node| places.domain(node.report.profile));
            let counts = domains.map(|domain| (domain, 0)).collect();
            (
                namespace,
                Self {
                    places,
                    items: Vec::new(),
                    counts,
                    outside: 0,
                },
            )
        };
        let mut all: BTreeMap<_, _> = places.iter().map(empty).collect();
        for (index, node) in model
            .nodes
            .iter()
            .enumerate()
            .filter(|_| !places.is_empty())
        {
            for item in node.items() {
                if let Some(layout) = all.get_mut(item.bundle.namespace()) {
                    layout.items.push((index, item));
                    *layout.count_mut(node) += 1;
                }
            }
        }
        all
    }

    /// Whether a bundle is on a forbidden broker, or the bundles are spread too unevenly.
    pub(super) fn is_broken(&self) -> bool {
        self.outside > 0 || self.is_skewed()
    }

    /// Whether the bundles are spread too unevenly.
    pub(super) fn is_skewed(&self) -> bool {
        let (least, most) = self.extremes();
        most - least > self.places.skew_max
    }

    /// Returns whether a broker has the labels that the namespace requires.
    pub(super) fn admits(&self, node: &Node<'a>) -> bool {
        selects(&self.places.require, node.report.profile)
    }

    /// Whether the namespace prefers a broker.
    pub(super) fn prefers(&self, node: &Node<'a>) -> bool {
        selects(&self.places.prefer, node.report.profile)
    }

    /// Whether the namespace is spread too unevenly, and the broker's [domain](Places::domain),
    /// such as its zone, has the most bundles.
    pub(super) fn is_crowded(&self, node: &Node<'a>) -> bool {
        let (least, most) = self.extremes();
        most - least > self.places.skew_max && self.count(node) == Some(most)
    }

    /// Whether the broker's [domain](Places::domain), such as its zone, has the fewest bundles of
    /// the namespace.
    pub(super) fn is_sparse(&self, node: &Node<'a>) -> bool {
        self.count(node) == Some(self.extremes().0)
    }

    /// Returns the placement rule that forbids moving one of the namespace's bundles between two
    /// brokers, if there is one.
    pub(super) fn deny_reason(&self, from: &Node<'a>, to: &Node<'a>) -> Option<DenyReason> {
        let Some(there) = self.count(to) else {
            return Some(DenyReason::LacksLabel);
        };
        let here = self.count(from)?;
        let domain = |node: &Node<'a>| self.places.domain(node.report.profile);
        if here > there || domain(from) == domain(to) {
            return None;
        }
        let (least, most) = self.extremes();
        let skew = most.max(there + 1) - least.min(here.saturating_sub(1));
        (skew > self.places.skew_max).then_some(DenyReason::Skew)
    }

    /// Updates the counts for the move of one bundle.
    pub(super) fn record_move(&mut self, from: &Node<'a>, to: &Node<'a>) {
        *self.count_mut(from) -= 1;
        *self.count_mut(to) += 1;
    }

    fn extremes(&self) -> (usize, usize) {
        let counts = || self.counts.values().copied();
        (counts().min().unwrap_or(0), counts().max().unwrap_or(0))
    }

    /// Returns the number of bundles in the domain of a broker, if the broker has the labels that
    /// the namespace requires.
    pub(super) fn count(&self, node: &Node<'a>) -> Option<usize> {
        self.counts
            .get(self.places.domain(node.report.profile)?)
            .copied()
    }

    fn count_mut(&mut self, node: &Node<'a>) -> &mut usize {
        match self.places.domain(node.report.profile) {
            Some(domain) => self.counts.entry(domain).or_default(),
            None => &mut self.outside,
        }
    }
}
