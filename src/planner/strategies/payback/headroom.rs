//! Whether the other brokers can take over when one broker, or one zone, is lost.

use super::config::Config;
use super::layout::Layout;
use super::places::selects;
use crate::ids::Namespace;
use crate::planner::Headroom;
use crate::planner::common::model::{Item, Model};
use std::collections::BTreeMap;

/// A group of brokers that take over each other's bundles after a failure: either the whole
/// cluster, or the brokers that a `require` rule selects.
#[derive(Debug)]
pub(super) struct Pool {
    /// For each broker of the pool, by index, the load in each dimension that must stay within the
    /// pool if the broker fails.
    bound: BTreeMap<usize, Vec<f64>>,
}

/// The total usage and capacity of a group of brokers, in one resource or metric.
#[derive(Clone, Copy, Debug, Default)]
struct Total {
    brokers: usize,
    usage: f64,
    bound: f64,
    /// The usage that would raise the score of every broker in the group by one point.
    capacity: f64,
}

impl<'a> Pool {
    /// Returns the failover pool that consists of all brokers, with their load after the moves
    /// planned so far.
    pub(super) fn whole(model: &Model<'a>) -> Self {
        let nodes = model.nodes.iter();
        let bound = nodes.map(|node| {
            node.gauges
                .iter()
                .map(|gauge| gauge.usage - gauge.fixed)
                .collect()
        });
        Self {
            bound: bound.enumerate().collect(),
        }
    }

    /// Returns a pool for each distinct `require` rule, with the load after the moves planned so
    /// far.
    pub(super) fn required(
        model: &Model<'a>,
        layouts: &BTreeMap<&Namespace, Layout<'a>>,
    ) -> Vec<Self> {
        let moved: BTreeMap<_, _> = model
            .steps
            .iter()
            .map(|step| (step.item.bundle, step.to))
            .collect();
        let mut pools = BTreeMap::new();
        for layout in layouts
            .values()
            .filter(|layout| !layout.places.require.is_empty())
        {
            let selector = &layout.places.require;
            let pool = pools.entry(selector).or_insert_with(|| {
                let nodes = model.nodes.iter().enumerate();
                let nodes = nodes.filter(|(_, node)| selects(selector, node.report.profile));
                let bound = nodes.map(|(index, node)| (index, vec![0.0; node.gauges.len()]));
                Self {
                    bound: bound.collect(),
                }
            });
            for (from, item) in &layout.items {
                pool.bind(
                    model,
                    (*from, item),
                    *moved.get(item.bundle).unwrap_or(from),
                );
            }
        }
        pools.into_values().collect()
    }

    fn bind(&mut self, model: &Model<'a>, (from, item): (usize, &Item<'a>), at: usize) {
        let bound = self.bound.get_mut(&at).into_iter().flatten();
        for (sum, amount) in bound.zip(model.node(from).amounts(item)) {
            *sum += amount;
        }
    }

    pub(super) fn contains(&self, node: usize) -> bool {
        self.bound.contains_key(&node)
    }

    /// Whether the pool has enough spare capacity for every kind of failure in `config.survive`.
    pub(super) fn has_room(&self, model: &Model<'a>, config: &Config) -> bool {
        let mut worst = config
            .survive
            .iter()
            .filter_map(|domain| self.worst(model, config, domain));
        worst.all(|headroom| headroom.has_room())
    }

    /// Returns the failure that would load the remaining brokers most. `domain` is `broker` for the
    /// loss of one broker, or a label for the loss of all brokers that share a value of it.
    pub(super) fn worst(
        &self,
        model: &Model<'a>,
        config: &Config,
        domain: &str,
    ) -> Option<Headroom> {
        let losses = self.losses(model, domain).into_iter();
        let losses = losses.map(|(dimension, name, lost, left)| {
            let points = (left.brokers > 0).then(|| (left.usage + lost.bound) / left.capacity);
            (points, dimension, name)
        });
        let badness = |points: Option<f64>| points.unwrap_or(f64::INFINITY);
        let (points, dimension, lost) =
            losses.min_by(|a, b| badness(b.0).total_cmp(&badness(a.0)))?;
        Some(Headroom {
            domain: domain.to_owned(),
            lost: lost.to_owned(),
            metric: model.name(dimension),
            points,
            limit: config.limit_points,
        })
    }

    /// Returns the score up to which the pool's brokers may hold load that could run elsewhere;
    /// `None` if the pool would not survive a failure even without such load.
    pub(super) fn ceiling(&self, model: &Model<'a>, config: &Config) -> Option<f64> {
        let mut losses = config
            .survive
            .iter()
            .flat_map(|domain| self.losses(model, domain));
        let limit = config.limit_points;
        losses.try_fold(f64::INFINITY, |ceiling, (_, _, lost, left)| {
            let can = left.brokers > 0 && (left.bound + lost.bound) / left.capacity <= limit;
            can.then(|| ceiling.min(limit - lost.bound / left.capacity))
        })
    }

    /// Returns each possible failure in each dimension, as
    /// `(dimension, name of what fails, lost brokers, remaining brokers)`.
    fn losses(&self, model: &Model<'a>, domain: &str) -> Vec<(usize, &'a str, Total, Total)> {
        let mut all: BTreeMap<usize, Total> = BTreeMap::new();
        let mut parts: BTreeMap<_, Total> = BTreeMap::new();
        for (index, bound) in &self.bound {
            let node = model.node(*index);
            let name = match domain {
                "broker" => node.report.id.as_str(),
                label => node.report.label(label).unwrap_or("(none)"),
            };
            for (dimension, (gauge, bound)) in node.gauges.iter().zip(bound).enumerate() {
                let part = parts.entry((dimension, name)).or_default();
                for total in [all.entry(dimension).or_default(), part] {
                    total.brokers += 1;
                    total.usage += gauge.usage;
                    total.bound += bound;
                    total.capacity += 1.0 / gauge.slope;
                }
            }
        }
        let losses = parts.into_iter().filter_map(|((dimension, name), lost)| {
            let all = all.get(&dimension)?;
            let left = Total {
                brokers: all.brokers - lost.brokers,
                usage: all.usage - lost.usage,
                bound: all.bound - lost.bound,
                capacity: all.capacity - lost.capacity,
            };
            Some((dimension, name, lost, left))
        });
        losses.collect()
    }
}
