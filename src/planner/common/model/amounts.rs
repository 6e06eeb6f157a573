//! The loads of all bundles, and the one definition of an idle bundle.
//!
//! Load cannot distribute idle bundles. A broker stays the least loaded however many it gets, so it
//! would get them all, with their memory and their later traffic. Placement therefore spreads them
//! by count, and the strategies keep them spread.

use super::dimension::{Dimension, Report};
use super::node::Node;
use std::ops::Range;
use std::slice::ChunksExact;

/// All idle bundles together have at most this share of the cluster's load.
const IDLE_SHARE: f64 = 0.2;

/// An idle bundle has at most this share of the average bundle's load. So if all bundles are
/// equally loaded, none is idle.
const IDLE_RATIO: f64 = 0.5;

/// The minimum number of light bundles for any of them to count as idle. A smaller number does no
/// harm on one broker, so those bundles are placed by their load.
const IDLE_COUNT_MIN: usize = 10;

/// Whether a bundle is idle or busy. A bundle that is busy in any resource or metric counts as
/// busy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::planner) enum Activity {
    #[default]
    Unknown,
    /// The bundle has so little load that it is spread by count. The manual calls it idle, but
    /// unlike with `KeepReason::Idle`, it may have some traffic.
    Light,
    Busy,
}

/// A table of loads, with a row for each bundle and a column for each [`Dimension`]. An unknown
/// load is NaN.
#[derive(Debug, Default)]
pub(in crate::planner) struct Amounts {
    values: Vec<f64>,
    width: usize,
}

impl Amounts {
    /// Builds the table of reported loads, in the order of the reports and their bundles.
    pub(in crate::planner) fn reported(reports: &[Report<'_>], dimensions: &[Dimension]) -> Self {
        let width = dimensions.len();
        let rows: usize = reports.iter().map(|report| report.load.bundles.len()).sum();
        let mut values = vec![f64::NAN; rows * width];
        let mut rest = values.as_mut_slice();
        for report in reports {
            // Collected once, because each dimension iterates over them.
            let bundles = Vec::from_iter(&report.load.bundles);
            let own;
            (own, rest) = rest.split_at_mut(bundles.len() * width);
            for (index, dimension) in dimensions.iter().enumerate() {
                for (row, (bundle, load)) in own.chunks_exact_mut(width).zip(&bundles) {
                    let traffic = load.as_ref().map(|load| &load.short_term);
                    let amount = dimension.amount(report, bundle, traffic);
                    if let (Some(value), Some(amount)) = (row.get_mut(index), amount) {
                        *value = amount;
                    }
                }
            }
        }
        Self { values, width }
    }

    /// Builds the table of estimated sustained loads, in the order of the nodes and their bundles.
    pub(super) fn lasting(nodes: &[Node<'_>], width: usize) -> Self {
        let levels = nodes.iter().flat_map(|node| node.levels);
        let values = levels.map(|it| if it.is_known() { it.value() } else { f64::NAN });
        let values = values.collect();
        Self { values, width }
    }

    pub(in crate::planner) fn rows(&self) -> ChunksExact<'_, f64> {
        self.values.chunks_exact(self.width.max(1))
    }

    pub(in crate::planner) fn row(&self, index: u32) -> Option<&[f64]> {
        self.rows().nth(index as usize)
    }

    /// Returns the sum of the known amounts in one dimension.
    pub(in crate::planner) fn total(&self, dimension: usize) -> f64 {
        let column = self.rows().filter_map(|row| row.get(dimension));
        column.filter(|amount| !amount.is_nan()).sum()
    }

    /// Returns the total load of the bundles in `rows`, with one sum for each dimension.
    pub(in crate::planner) fn sums(&self, rows: Range<usize>) -> Vec<f64> {
        let rows = self.rows().skip(rows.start).take(rows.len());
        let sum = |index: usize| rows.clone().filter_map(|row| row.get(index)).sum();
        (0..self.width).map(sum).collect()
    }

    /// Classifies each bundle as idle, busy or unknown, in the order of the rows.
    pub(in crate::planner) fn activities(&self, dimensions: &[Dimension]) -> Vec<Activity> {
        let mut activities = vec![Activity::Unknown; self.rows().len()];
        for (index, dimension) in dimensions.iter().enumerate() {
            if dimension.is_shared_equally() {
                continue;
            }
            let column = self.rows().filter_map(move |row| row.get(index).copied());
            let threshold = busy_threshold(column.clone().filter(|amount| !amount.is_nan()));
            for (activity, amount) in activities.iter_mut().zip(column) {
                if amount >= threshold {
                    *activity = Activity::Busy;
                } else if amount < threshold {
                    *activity = Activity::Light.max(*activity);
                }
            }
        }
        activities
    }

    /// Adds a row, and returns its index.
    pub(in crate::planner) fn push(&mut self, row: &[f64]) -> u32 {
        let index = self.rows().len() as u32;
        self.values.extend_from_slice(row);
        index
    }

    /// Replaces the unknown amounts with 0, and frees the spare memory.
    pub(in crate::planner) fn finish(&mut self) {
        for value in self.values.iter_mut().filter(|value| value.is_nan()) {
            *value = 0.0;
        }
        self.values.shrink_to_fit();
    }
}

/// Returns the smallest load at which a bundle counts as busy, given the loads of all bundles.
/// Equal loads are treated alike.
fn busy_threshold(loads: impl Iterator<Item = f64> + Clone) -> f64 {
    let (count, total) = count_and_sum(loads.clone());
    let load_max = IDLE_RATIO * total / count as f64;
    let light = loads.filter(|load| *load <= load_max);
    let (mut idle_count, light_total) = count_and_sum(light.clone());
    let mut threshold = load_max.next_up();
    if light_total > IDLE_SHARE * total {
        let mut light = Vec::from_iter(light);
        light.sort_unstable_by(f64::total_cmp);
        let mut sum = 0.0;
        let first_busy = light.iter().copied().find(|load| {
            sum += load;
            sum > IDLE_SHARE * total
        });
        threshold = first_busy.unwrap_or(threshold);
        idle_count = light.partition_point(|load| *load < threshold);
    }
    if idle_count < IDLE_COUNT_MIN {
        0.0
    } else {
        threshold
    }
}

fn count_and_sum(loads: impl Iterator<Item = f64>) -> (usize, f64) {
    loads.fold((0, 0.0), |(count, sum), load| (count + 1, sum + load))
}
