//! Spreads the bundles that have almost no load.
//!
//! Load cannot place them. A broker stays the least loaded however many it gets, so it would get
//! them all, with their memory and their later traffic.

use super::emptiest::{is_about_as_empty, keep_least};
use crate::ids::{BrokerId, IdMap};
use crate::planner::engine::model::{Dimension, Report};
use crate::planner::input::score;
use std::collections::BTreeSet;

/// A bundle is idle up to this share of the average bundle's load.
const IDLE_RATIO: f64 = 0.1;

/// What the reports say about a bundle. Of several measures, the greatest result applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::planner) enum Activity {
    #[default]
    Unknown,
    Idle,
    Busy,
}

impl Activity {
    pub(in crate::planner) fn of(load: f64, average: f64) -> Self {
        if load <= average * IDLE_RATIO {
            Self::Idle
        } else {
            Self::Busy
        }
    }
}

/// How many idle bundles each broker has for its size.
#[derive(Debug, Default)]
pub(in crate::planner) struct IdleShares {
    /// Includes the bundles of unknown load, or a broker would seem empty until it has reported.
    counts: IdMap<BrokerId, usize>,
    /// The capacity of each broker that has reported, relative to the average one.
    sizes: IdMap<BrokerId, f64>,
    /// Whether most bundles of known load are idle.
    is_mostly_idle: bool,
}

impl IdleShares {
    /// Takes the sizes from the reports, for a cluster with these bundles. It counts none of them yet.
    pub(in crate::planner) fn new(
        reports: &[Report<'_>],
        dimensions: &[Dimension],
        bundles: impl Iterator<Item = Activity> + Clone,
    ) -> Self {
        let count = |activity| bundles.clone().filter(|it| *it == activity).count();
        Self {
            counts: IdMap::default(),
            sizes: sizes(reports, dimensions),
            is_mostly_idle: count(Activity::Idle) > count(Activity::Busy),
        }
    }

    /// Whether a bundle is placed as an idle one. One of unknown load is assumed to be like most.
    pub(in crate::planner) const fn applies_to(&self, activity: Activity) -> bool {
        match activity {
            Activity::Unknown => self.is_mostly_idle,
            Activity::Idle => true,
            Activity::Busy => false,
        }
    }

    /// Returns the candidates with the fewest idle bundles for their size and, among those, with the
    /// fewest of the bundle's namespace.
    ///
    /// A new bundle may turn out to be busy, so it comes with the brokers that suit it `by_load`.
    /// The namespace then decides first, among those and all that are about as empty.
    pub(in crate::planner) fn choose(
        &self,
        candidates: &[BrokerId],
        by_load: Option<&[BrokerId]>,
        of_namespace: impl Fn(&BrokerId) -> Option<usize>,
    ) -> Vec<BrokerId> {
        let mut best = candidates.to_vec();
        if let Some(by_load) = by_load {
            let lowest = self.lowest(&best);
            let by_load = BTreeSet::from_iter(by_load);
            best.retain(|it| is_about_as_empty(self.fullness(it), lowest) || by_load.contains(it));
            keep_least(&mut best, &of_namespace);
        }
        let lowest = self.lowest(&best);
        best.retain(|broker| self.fullness(broker) <= lowest);
        keep_least(&mut best, of_namespace);
        best
    }

    /// Adds a bundle to a broker with 1, or removes it with -1.
    pub(in crate::planner) fn count(&mut self, broker: &BrokerId, bundle: Activity, change: isize) {
        if bundle == Activity::Busy {
            return;
        }
        let count = self.counts.entry(broker.clone()).or_default();
        *count = count.saturating_add_signed(change);
        if *count == 0 {
            self.counts.remove(broker);
        }
    }

    fn fullness(&self, broker: &BrokerId) -> f64 {
        let count = self.counts.get(broker).copied().unwrap_or(0);
        count as f64 / self.sizes.get(broker).unwrap_or(&1.0)
    }

    fn lowest(&self, brokers: &[BrokerId]) -> f64 {
        let all = brokers.iter().map(|broker| self.fullness(broker));
        all.fold(f64::INFINITY, f64::min)
    }
}

/// Compares the brokers by their limits in the dimension in which the cluster is fullest. Their usage
/// would not do: without traffic, it is mostly base load.
fn sizes(reports: &[Report<'_>], dimensions: &[Dimension]) -> IdMap<BrokerId, f64> {
    let with_points = dimensions.iter().map(|dimension| {
        let points = |report| Some(dimension.usage(report)? * dimension.slope(report));
        (reports.iter().filter_map(points).sum::<f64>(), dimension)
    });
    let Some((_, fullest)) = with_points.min_by(|a, b| b.0.total_cmp(&a.0)) else {
        return IdMap::default();
    };
    let capacity = |report| fullest.slope(report).recip();
    let average = score::average(reports.iter().map(capacity));
    reports
        .iter()
        .map(|report| (report.id.clone(), capacity(report) / average))
        .filter(|(_, size)| size.is_normal())
        .collect()
}
