//! Bundles that repeatedly burst together.
//!
//! The lasting load does not show them, so no other rule separates them
//! (`bundles_that_burst_together_are_distributed`).

use crate::ids::{BundleId, IdMap};
use crate::planner::common::model::{BURST_MEMORY, Item, Model, Node, Smoothing, Step};

/// The minimum rise of a broker's score, in points, for which a burst is remembered.
const POINTS_MIN: f64 = 6.0;

/// The last large burst in which the load of a group of bundles rose at the same time.
#[derive(Clone, Debug, Default)]
pub(super) struct Surge {
    /// The name of the resource or metric in which the burst was highest.
    metric: String,
    /// By how much each bundle's load rose in the burst. Used for lookups only.
    rises: IdMap<BundleId, f64>,
    /// The largest total rise of the bundles in any one round of the burst.
    total: f64,
    /// The sustained load of the cluster when the burst was last seen.
    base: f64,
    /// The seconds since a round last showed the burst; 0 while it lasts.
    age: f64,
    /// Whether an earlier burst had mostly the same bundles.
    has_returned: bool,
}

/// The effect of a recurring surge on the brokers, after the moves so far.
#[derive(Debug)]
pub(super) struct Peaks<'a> {
    surge: &'a Surge,
    pub(super) dimension: usize,
    /// By how much each broker's usage would rise if the burst recurred.
    rises: Vec<f64>,
}

impl Surge {
    /// Records one round. A burst replaces the remembered one unless it is less than half as big.
    pub(super) fn observe(&mut self, model: &Model<'_>, smoothing: Smoothing) {
        self.age += smoothing.elapsed;
        let bundles: usize = model
            .nodes
            .iter()
            .map(|node| node.report.load.bundles.len())
            .sum();
        // Bundles that were split or deleted would pile up.
        if self.age > BURST_MEMORY || self.rises.len() > bundles * 2 {
            *self = Self::default();
        }
        let gauges = model
            .nodes
            .iter()
            .flat_map(|node| node.gauges.iter().enumerate());
        let bursts = gauges.map(|(index, gauge)| (index, gauge.burst * gauge.slope));
        let highest = bursts.max_by(|a, b| a.1.total_cmp(&b.1));
        let Some((index, _)) = highest.filter(|burst| burst.1 >= POINTS_MIN) else {
            return;
        };
        let rises: Vec<_> = model.rises(index).collect();
        let metric = model.name(index);
        let total = rises.iter().map(|rise| rise.1).sum::<f64>();
        let known = rises.iter().filter(|rise| self.rises.contains_key(rise.0));
        let is_same = known.map(|rise| rise.1).sum::<f64>() > total / 2.0;
        if !is_same {
            if metric == self.metric && total < self.total / 2.0 {
                return;
            }
            *self = Self::default();
        }
        self.has_returned |= self.age > smoothing.elapsed;
        self.age = 0.0;
        if metric != self.metric {
            self.rises.clear();
        }
        self.metric = metric;
        self.base = lasting_load(model, index);
        self.total = self.total.max(total);
        // Reports have different timestamps, so one round may show only a part of the burst.
        self.rises.extend(
            rises
                .into_iter()
                .map(|(bundle, rise)| (bundle.clone(), rise)),
        );
    }

    /// Returns how the burst would affect each broker. Returns `None` if it has not recurred, or if
    /// the cluster's load has since fallen below half.
    pub(super) fn peaks(&self, model: &Model<'_>) -> Option<Peaks<'_>> {
        let dimension = model
            .dimension(&self.metric)
            .filter(|_| self.has_returned)?;
        // In a lull of all load, the remembered rises would outweigh both the lasting load and its
        // noise. Distributing them then would leave the cluster uneven when the load returns.
        if lasting_load(model, dimension) < self.base / 2.0 {
            return None;
        }
        let rise = |node: &Node<'_>| {
            let bundles = node.report.load.bundles.keys();
            bundles.filter_map(|bundle| self.rises.get(bundle)).sum()
        };
        Some(Peaks {
            surge: self,
            dimension,
            rises: model.nodes.iter().map(rise).collect(),
        })
    }
}

fn lasting_load(model: &Model<'_>, dimension: usize) -> f64 {
    let gauges = model
        .nodes
        .iter()
        .filter_map(|node| node.gauges.get(dimension));
    gauges.map(|gauge| gauge.usage - gauge.reserve).sum()
}

impl Peaks<'_> {
    /// Returns by how much a bundle's load rises in the burst.
    pub(super) fn rise(&self, item: &Item<'_>) -> f64 {
        self.surge.rises.get(item.bundle).copied().unwrap_or(0.0)
    }

    /// Returns a broker's score during the burst, with `more` usage added.
    pub(super) fn points(&self, model: &Model<'_>, node: usize, more: f64) -> f64 {
        let gauge = model.node(node).gauges.get(self.dimension);
        let both = gauge.zip(self.rises.get(node));
        both.map_or(0.0, |(gauge, rise)| {
            (gauge.usage - gauge.reserve + rise + more) * gauge.slope
        })
    }

    /// Returns the source's score before a move minus the destination's score after it, both during
    /// the burst.
    pub(super) fn gain<'a>(&self, model: &Model<'a>, step: &Step<'a>) -> f64 {
        let lasting = model
            .node(step.from)
            .amounts(&step.item)
            .nth(self.dimension);
        let amount = lasting.unwrap_or(0.0) + self.rise(&step.item);
        let mut source = self.points(model, step.from, 0.0);
        // The estimate may have absorbed a part of an ongoing surge, which must not count twice.
        if self.surge.age == 0.0 {
            source = source.min(model.node(step.from).present());
        }
        source - self.points(model, step.to, amount)
    }

    /// Transfers a moved bundle's part of the burst to its new broker.
    pub(super) fn record_move(&mut self, item: &Item<'_>, from: usize, to: usize) {
        let rise = self.rise(item);
        for (node, change) in [(from, -rise), (to, rise)] {
            if let Some(sum) = self.rises.get_mut(node) {
                *sum += change;
            }
        }
    }
}
