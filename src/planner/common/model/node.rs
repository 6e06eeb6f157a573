//! One broker of a model.

use super::dimension::Report;
use super::level::Level;
use crate::ids::BundleId;
use crate::planner::BundleLoad;
use crate::planner::common::worth::Uncertainty;

/// A broker in the cluster model, with its sustained load after the moves planned so far.
#[derive(Debug)]
pub(in crate::planner) struct Node<'a> {
    pub(in crate::planner) report: Report<'a>,
    /// The broker's load in each dimension (resource or metric).
    pub(in crate::planner) gauges: Vec<Gauge>,
    /// The estimated load of the broker's bundles: a row for each bundle, sorted by name, with an
    /// entry for each dimension.
    pub(super) levels: &'a [Level],
    /// How many more moves may leave or reach the broker.
    pub(in crate::planner) moves_left: usize,
}

/// A broker's load in one resource or metric. Amounts are in the unit of that resource or metric.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::planner) struct Gauge {
    /// How many points one unit of usage adds to the broker's score.
    pub(in crate::planner) slope: f64,
    /// The usage that is expected to last.
    pub(in crate::planner) usage: f64,
    /// The reported usage minus the sustained `usage`.
    pub(super) surplus: f64,
    /// The part of `surplus` that comes from bursts of bundles.
    pub(in crate::planner) burst: f64,
    /// The part of the usage that stays if all bundles leave.
    pub(in crate::planner) fixed: f64,
    /// The factor that converts a bundle's estimated load into the usage that moves with it.
    pub(super) factor: f64,
    /// The typical height of bursts in the usage that the broker's bundles do not explain.
    pub(in crate::planner) burst_height: f64,
    /// The part of `usage` that is headroom for the bursts of other programs.
    pub(in crate::planner) reserve: f64,
    /// The sustained load of the broker's biggest bundle.
    pub(in crate::planner) biggest: f64,
    /// The average estimated load of the broker's bundles.
    pub(super) average: f64,
    pub(super) uncertainty: Uncertainty,
}

/// A bundle in the cluster model, with its estimated load.
#[derive(Clone, Copy, Debug)]
pub(in crate::planner) struct Item<'a> {
    pub(in crate::planner) bundle: &'a BundleId,
    pub(super) load: Option<&'a BundleLoad>,
    /// The points that the bundle adds to its owner, in the dimension where it adds the most.
    pub(in crate::planner) points: f64,
    pub(super) levels: &'a [Level],
}

impl<'a> Node<'a> {
    /// Returns the broker's score in points, by the sustained load of its most used resource or
    /// metric.
    pub(in crate::planner) fn score(&self) -> f64 {
        self.score_with(std::iter::repeat(0.0))
    }

    /// Returns the broker's score with extra load. `more` has an amount for each dimension.
    pub(in crate::planner) fn score_with(&self, more: impl Iterator<Item = f64>) -> f64 {
        let gauges = self.gauges.iter().zip(more);
        highest(gauges.map(|(gauge, more)| (gauge.usage + more) * gauge.slope))
    }

    /// Returns the broker's score by its last report alone, with extra load. `more` has an amount
    /// for each dimension.
    pub(in crate::planner) fn present_with(&self, more: impl Iterator<Item = f64>) -> f64 {
        self.score_with(
            self.gauges
                .iter()
                .zip(more)
                .map(|(gauge, more)| gauge.surplus + more),
        )
    }

    /// Returns the broker's score by its last report alone, without smoothing.
    pub(in crate::planner) fn present(&self) -> f64 {
        self.present_with(std::iter::repeat(0.0))
    }

    /// Returns the points that the broker's reported bundles explain in one dimension.
    pub(in crate::planner) fn bundle_points(&self, dimension: usize) -> f64 {
        let count = self.report.load.bundles.len() as f64;
        let gauge = self.gauges.get(dimension);
        gauge.map_or(0.0, |gauge| gauge.average * count * gauge.slope)
    }

    /// Returns the uncertainty of the broker's score.
    pub(in crate::planner) fn uncertainty(&self) -> Uncertainty {
        let fullest = self.gauges.get(self.fullest());
        fullest.map(|gauge| gauge.uncertainty).unwrap_or_default()
    }

    /// Whether the broker keeps headroom for the bursts of other programs.
    pub(in crate::planner) fn has_headroom_reserve(&self) -> bool {
        self.gauges.iter().any(|gauge| gauge.reserve > 0.0)
    }

    /// Returns the index of the broker's most used resource or metric.
    pub(in crate::planner) fn fullest(&self) -> usize {
        let score = self.score();
        self.gauges
            .iter()
            .position(|gauge| gauge.usage * gauge.slope >= score)
            .unwrap_or(0)
    }

    /// Returns the bundles in the broker's report, sorted by name.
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

    /// Returns the usage that moves with one of the broker's bundles, in each dimension.
    pub(in crate::planner) fn amounts(&self, item: &Item<'a>) -> impl Iterator<Item = f64> {
        let gauges = self.gauges.iter().zip(item.levels);
        gauges.map(|(gauge, level)| level.value() * gauge.factor)
    }
}

/// Returns the highest of `points`, and at least `+0.0`, so that the result's bits sort like its
/// value.
fn highest(points: impl Iterator<Item = f64>) -> f64 {
    points.fold(0.0, |most, one| if one > most { one } else { most })
}
