//! Keeps a strategy from gathering the idle bundles that placement has spread.
//!
//! Beside a bundle that is too large to move, every light one would narrow the gap a little. All of
//! them would end up on the coldest broker, and overload it when their traffic returns.

use super::model::{Activity, Amounts, Dimension, Report};
use crate::ids::{BrokerId, BundleId, IdMap};
use crate::planner::KeepReason;

/// A broker may shed its idle bundles if their total load is at least this fraction of its spare
/// capacity. So they move more readily the closer the broker is to its limit.
const RELIEF_MIN: f64 = 0.25;

/// A broker may shed its idle bundles if their total load is at least this fraction of the average
/// broker's load. With idle bundles spread evenly the fraction is at most 0.2, but constraints can
/// concentrate them on a few brokers.
const LOAD_MIN: f64 = 0.5;

/// Where the idle bundles are, after the moves so far.
#[derive(Debug, Default)]
pub(in crate::planner) struct IdleSpread<'a> {
    /// The idle bundles of each broker. The map is used for lookups only, so its order is never
    /// visible.
    shares: IdMap<&'a BrokerId, Share<'a>>,
    /// The average number of idle bundles per broker.
    average: f64,
}

/// The idle bundles of one broker.
#[derive(Debug)]
struct Share<'a> {
    /// The idle bundles in the broker's report, with their loads, sorted by name.
    reported: Vec<(&'a BundleId, Weight)>,
    count: f64,
    weight: Weight,
    size: f64,
}

/// The load of one or more idle bundles, on a broker of average size.
#[derive(Clone, Copy, Debug, Default)]
struct Weight {
    /// The load in points. Only resources and metrics that have a limit count.
    points: f64,
    /// The load as a fraction of the average broker's load.
    load: f64,
}

impl<'a> IdleSpread<'a> {
    /// Finds the idle bundles of each broker. `amounts` has a row for each bundle of the reports.
    pub(in crate::planner) fn new(
        reports: &[Report<'a>],
        dimensions: &[Dimension],
        amounts: &Amounts,
    ) -> Self {
        let mut spread = Self::default();
        let activities = amounts.activities(dimensions);
        if !activities.contains(&Activity::Light) {
            return spread;
        }
        let averages = (0..).map(|index| amounts.total(index) / reports.len() as f64);
        let units = dimensions.iter().zip(averages);
        let units = Vec::from_iter(units.map(|(it, average)| Weight::of_unit(it, average)));
        let mut rows = activities.into_iter().zip(amounts.rows());
        for (report, size) in reports.iter().zip(Dimension::sizes(dimensions, reports)) {
            let mut share = Share {
                reported: Vec::new(),
                count: 0.0,
                weight: Weight::default(),
                size,
            };
            for (bundle, (activity, row)) in report.load.bundles.keys().zip(&mut rows) {
                if activity == Activity::Light {
                    let weight = Weight::of_amounts(row, &units);
                    share.reported.push((bundle, weight));
                    share.add(weight, 1.0);
                }
            }
            spread.average += share.count;
            spread.shares.insert(report.id, share);
        }
        spread.average /= reports.len() as f64;
        spread
    }

    /// Rejects a move that would concentrate idle bundles on the destination. The move is allowed
    /// if the destination has few idle bundles, as a new broker does, or if the source's idle
    /// bundles add up to a significant load. `headroom` is the number of points by which the source
    /// is below its limit.
    pub(in crate::planner) fn check(
        &self,
        bundle: &BundleId,
        (from, to): (&BrokerId, &BrokerId),
        headroom: f64,
    ) -> Result<(), KeepReason> {
        if let (Some(from), Some(to)) = (self.shares.get(from), self.shares.get(to))
            && (to.count + 1.0) / to.size > self.average.max(from.count / from.size)
            && from.weight.points / from.size < RELIEF_MIN * headroom
            && from.weight.load / from.size < LOAD_MIN
            && from.weight_of(bundle).is_some()
        {
            return Err(KeepReason::Negligible);
        }
        Ok(())
    }

    /// Updates both brokers' totals for a move, or for its undoing. Does nothing if the bundle is
    /// not idle.
    pub(in crate::planner) fn record_move(
        &mut self,
        bundle: &BundleId,
        (from, to): (&BrokerId, &BrokerId),
    ) {
        let reported_by = |broker| self.shares.get(broker)?.weight_of(bundle);
        let Some(weight) = reported_by(from).or_else(|| reported_by(to)) else {
            return;
        };
        for (broker, change) in [(from, -1.0), (to, 1.0)] {
            if let Some(share) = self.shares.get_mut(broker) {
                share.add(weight, change);
            }
        }
    }
}

impl Share<'_> {
    fn weight_of(&self, bundle: &BundleId) -> Option<Weight> {
        let index = self.reported.binary_search_by_key(&bundle, |it| it.0);
        Some(self.reported.get(index.ok()?)?.1)
    }

    /// Adds a bundle to the totals if `sign` is 1, or removes it if `sign` is -1.
    fn add(&mut self, weight: Weight, sign: f64) {
        self.count += sign;
        self.weight.points += sign * weight.points;
        self.weight.load += sign * weight.load;
    }
}

impl Weight {
    /// Returns the weight of one unit of a resource or metric. `average` is the load of the bundles
    /// of the average broker, without its background load.
    fn of_unit(dimension: &Dimension, average: f64) -> Self {
        let mut unit = Self::default();
        if dimension.has_limit {
            unit.points = dimension.average_slope();
        }
        if average > 0.0 && !dimension.is_shared_equally() {
            unit.load = average.recip();
        }
        unit
    }

    /// Returns a bundle's weight in the dimension where it is highest, ignoring unknown amounts.
    fn of_amounts(amounts: &[f64], units: &[Self]) -> Self {
        let weigh = |most: Self, (amount, unit): (&f64, &Self)| Self {
            points: most.points.max(amount * unit.points),
            load: most.load.max(amount * unit.load),
        };
        amounts.iter().zip(units).fold(Self::default(), weigh)
    }
}
