//! Keeps a strategy from gathering the idle bundles that placement has spread.
//!
//! Beside a bundle that is too large to move, every light one would narrow the gap a little. All of
//! them would end up on the coldest broker, and overload it when their traffic returns.

use super::model::{Activity, Amounts, Dimension, Report};
use crate::ids::{BrokerId, BundleId, IdMap};
use crate::planner::KeepReason;

/// A broker may shed its idle bundles while their load is at least this share of its headroom. So
/// the nearer it is to its limit, the smaller the relief for which they move.
const RELIEF_MIN: f64 = 0.25;

/// A broker may also shed them while they have this share of the average broker's load. Evenly spread,
/// they have a fifth at most, but constraints can keep all of them on a few brokers.
const LOAD_MIN: f64 = 0.5;

/// Where the idle bundles are, after the moves so far. The maps are used for lookups only.
#[derive(Debug, Default)]
pub(in crate::planner) struct IdleSpread<'a> {
    idle: IdMap<&'a BundleId, Weight>,
    shares: IdMap<&'a BrokerId, Share>,
    /// How many the average broker has.
    average: f64,
}

/// The idle bundles of one broker.
#[derive(Debug)]
struct Share {
    count: f64,
    weight: Weight,
    size: f64,
}

/// The load of one or more idle bundles, on a broker of average size.
#[derive(Clone, Copy, Debug, Default)]
struct Weight {
    /// Only dimensions with a limit count.
    points: f64,
    /// Relative to the load of the average broker.
    load: f64,
}

impl Share {
    /// Adds a bundle with 1, or removes it with -1.
    fn add(&mut self, weight: Weight, sign: f64) {
        self.count += sign;
        self.weight.points += sign * weight.points;
        self.weight.load += sign * weight.load;
    }
}

impl<'a> IdleSpread<'a> {
    /// `amounts` has a row for each bundle of the reports.
    pub(in crate::planner) fn new(
        reports: &[Report<'a>],
        dimensions: &[Dimension],
        amounts: &Amounts,
    ) -> Self {
        let mut spread = Self::default();
        let activities = amounts.activities(dimensions);
        let count = activities
            .iter()
            .filter(|it| **it == Activity::Idle)
            .count();
        if count == 0 {
            return spread;
        }
        spread.idle.reserve(count);
        spread.average = count as f64 / reports.len() as f64;
        let averages = Vec::from_iter((0..dimensions.len()).map(|index| {
            let column = amounts.rows().filter_map(|row| row.get(index));
            column.filter(|amount| !amount.is_nan()).sum::<f64>() / reports.len() as f64
        }));
        let mut rows = activities.into_iter().zip(amounts.rows());
        for (report, size) in reports.iter().zip(Dimension::sizes(dimensions, reports)) {
            let mut share = Share {
                count: 0.0,
                weight: Weight::default(),
                size,
            };
            for (bundle, (activity, row)) in report.load.bundles.keys().zip(&mut rows) {
                if activity == Activity::Idle {
                    let limited = dimensions.iter().zip(row).filter(|(it, _)| it.has_limit);
                    let points = limited.map(|(it, amount)| amount * it.average_slope());
                    let loads = dimensions.iter().zip(row).zip(&averages);
                    let loads = loads.filter(|((it, _), _)| !it.is_shared_equally());
                    let loads = loads.map(|((_, amount), average)| amount / average);
                    let weight = Weight {
                        points: points.fold(0.0, f64::max),
                        load: loads.fold(0.0, f64::max),
                    };
                    spread.idle.insert(bundle, weight);
                    share.add(weight, 1.0);
                }
            }
            spread.shares.insert(report.id, share);
        }
        spread
    }

    /// Lets an idle bundle move only to a broker that has few, such as a new one, or to relieve its
    /// own. `headroom` is the number of points by which that one is below its limit.
    pub(in crate::planner) fn check(
        &self,
        bundle: &BundleId,
        (from, to): (&BrokerId, &BrokerId),
        headroom: f64,
    ) -> Result<(), KeepReason> {
        if self.idle.contains_key(bundle)
            && let (Some(from), Some(to)) = (self.shares.get(from), self.shares.get(to))
            && (to.count + 1.0) / to.size > self.average.max(from.count / from.size)
            && from.weight.points / from.size < RELIEF_MIN * headroom
            && from.weight.load / from.size < LOAD_MIN
        {
            return Err(KeepReason::Negligible);
        }
        Ok(())
    }

    pub(in crate::planner) fn record_move(
        &mut self,
        bundle: &BundleId,
        (from, to): (&BrokerId, &BrokerId),
    ) {
        let Some(weight) = self.idle.get(bundle) else {
            return;
        };
        for (broker, change) in [(from, -1.0), (to, 1.0)] {
            if let Some(share) = self.shares.get_mut(broker) {
                share.add(*weight, change);
            }
        }
    }
}
