//! One broker of a model.

use super::dimension::Report;
use super::level::Level;
use crate::ids::BundleId;
use crate::planner::BundleLoad;
use crate::planner::common::worth::Uncertainty;

/// A broker that takes part, after the moves so far.
#[derive(Debug)]
pub(in crate::planner) struct Node<'a> {
    pub(in crate::planner) report: Report<'a>,
    /// One for each dimension.
    pub(in crate::planner) gauges: Vec<Gauge>,
    /// For each of its bundles, by name, one in each dimension.
    pub(super) levels: &'a [Level],
    /// How many more moves may leave or reach it.
    pub(in crate::planner) moves_left: usize,
}

/// A broker in one dimension. Amounts are in the unit of the limit.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::planner) struct Gauge {
    /// The points per unit.
    pub(in crate::planner) slope: f64,
    /// The usage that is expected to last.
    pub(in crate::planner) usage: f64,
    /// By how much the reported usage exceeds it.
    pub(super) surplus: f64,
    /// The part of that which comes from bursts of bundles.
    pub(in crate::planner) burst: f64,
    /// The part of the usage that stays if all bundles leave.
    pub(in crate::planner) fixed: f64,
    /// Turns the level of a bundle into the amount that it takes along.
    pub(super) factor: f64,
    /// The height of the bursts of its background.
    pub(in crate::planner) burst_height: f64,
    /// The part of the usage that is reserved for them.
    pub(in crate::planner) reserve: f64,
    /// The amount of its biggest bundle.
    pub(in crate::planner) biggest: f64,
    /// The level of its average bundle.
    pub(super) average: f64,
    pub(super) uncertainty: Uncertainty,
}

/// A bundle of a broker.
#[derive(Clone, Copy, Debug)]
pub(in crate::planner) struct Item<'a> {
    pub(in crate::planner) bundle: &'a BundleId,
    pub(super) load: Option<&'a BundleLoad>,
    /// Its points on its owner, in the dimension in which it has the most.
    pub(in crate::planner) points: f64,
    pub(super) levels: &'a [Level],
}

impl<'a> Node<'a> {
    /// Returns the lasting points of its fullest dimension.
    pub(in crate::planner) fn score(&self) -> f64 {
        self.score_with(std::iter::repeat(0.0))
    }

    /// Returns the score with these amounts added.
    pub(in crate::planner) fn score_with(&self, more: impl Iterator<Item = f64>) -> f64 {
        let gauges = self.gauges.iter().zip(more);
        highest(gauges.map(|(gauge, more)| (gauge.usage + more) * gauge.slope))
    }

    /// Returns the score by the last report alone, with these amounts added.
    pub(in crate::planner) fn present_with(&self, more: impl Iterator<Item = f64>) -> f64 {
        self.score_with(
            self.gauges
                .iter()
                .zip(more)
                .map(|(gauge, more)| gauge.surplus + more),
        )
    }

    /// Returns the score by the last report alone.
    pub(in crate::planner) fn present(&self) -> f64 {
        self.present_with(std::iter::repeat(0.0))
    }

    /// Returns the points that its reported bundles explain in one dimension.
    pub(in crate::planner) fn bundle_points(&self, dimension: usize) -> f64 {
        let count = self.report.load.bundles.len() as f64;
        let gauge = self.gauges.get(dimension);
        gauge.map_or(0.0, |gauge| gauge.average * count * gauge.slope)
    }

    /// Returns the uncertainty of its score.
    pub(in crate::planner) fn uncertainty(&self) -> Uncertainty {
        let fullest = self.gauges.get(self.fullest());
        fullest.map(|gauge| gauge.uncertainty).unwrap_or_default()
    }

    /// Whether it keeps headroom for the bursts of other programs.
    pub(in crate::planner) fn has_headroom_reserve(&self) -> bool {
        self.gauges.iter().any(|gauge| gauge.reserve > 0.0)
    }

    /// Returns the index of its fullest dimension.
    pub(in crate::planner) fn fullest(&self) -> usize {
        let score = self.score();
        self.gauges
            .iter()
            .position(|gauge| gauge.usage * gauge.slope >= score)
            .unwrap_or(0)
    }

    /// Returns the bundles that it reported, by name.
    pub(in crate::planner) fn items(&self) -> impl Iterator<Item = Item<'a>> {
        let rows = self.levels.chunks_exact(self.gauges.len());
        self.report
            .load
            .bundles
            .iter()
            .zip(rows)
            .map(|((bundle, load), levels)| {
                let gauges = self.gauges.iter().zip(levels);
                let points = highest(
                    gauges.map(|(gauge, level)| level.value() * gauge.factor * gauge.slope),
                );
                Item {
                    bundle,
                    load: load.as_ref(),
                    points,
                    levels,
                }
            })
    }

    /// Returns what one of its bundles takes along, in each dimension.
    pub(in crate::planner) fn amounts(&self, item: &Item<'a>) -> impl Iterator<Item = f64> {
        let gauges = self.gauges.iter().zip(item.levels);
        gauges.map(|(gauge, level)| level.value() * gauge.factor)
    }
}

/// Never negative, not even as zero, so that its bits sort like its value.
fn highest(points: impl Iterator<Item = f64>) -> f64 {
    points.fold(0.0, |most, one| if one > most { one } else { most })
}
