//! Finds the bundles that use too much of a resource, however little traffic they have.

use super::{METRIC_SHARE_MAX, SplitReason};
use crate::ids::BundleId;
use crate::planner::common::model::{Dimension, Report};
use crate::planner::{BundleLoad, ClusterLoad, Profiles, Traffic, Weights};
use std::collections::BTreeMap;

/// A bundle above this many points is too big in any cluster.
const POINTS_MAX: f64 = 100.0 * METRIC_SHARE_MAX;

/// A bundle of up to this many points is never split for its resource usage, even if it exceeds a
/// broker's fair share. The value is twice the largest result of a merge, so that splits and merges
/// do not undo each other.
const POINTS_MIN: f64 = POINTS_MAX / 2.0;

/// Returns the bundles that alone use more of a resource than even the largest broker's fair share.
/// Usage is attributed to bundles as for balancing.
pub(super) fn oversized(
    load: &ClusterLoad,
    profiles: &Profiles,
) -> BTreeMap<BundleId, SplitReason> {
    let reports = Report::all(load, profiles);
    let dimensions = Dimension::all(&reports, Weights::default(), &BTreeMap::new());
    let mut oversized = BTreeMap::new();
    for dimension in dimensions.iter().filter(|one| one.resource().is_some()) {
        let max = points_max(&reports, dimension);
        let slopes = reports.iter().map(|report| dimension.slope(report));
        let slope = slopes.fold(f64::INFINITY, f64::min);
        for report in &reports {
            let usage = dimension.usage(report).unwrap_or(0.0);
            let amount_of = |(bundle, reported): (_, &Option<BundleLoad>)| {
                let traffic = reported.unwrap_or_default().short_term;
                dimension
                    .amount(report, bundle, Some(&traffic))
                    .unwrap_or(0.0)
            };
            // This broker's messages may be cheaper than those of the other brokers.
            let inferred: f64 = report.load.bundles.iter().map(amount_of).sum();
            let used_share = (usage / inferred).min(1.0);
            for (bundle, reported) in &report.load.bundles {
                let traffic = reported.unwrap_or_default().short_term;
                let points = amount_of((bundle, reported)) * used_share * slope;
                // Without traffic, an amount that is not measured is only an equal share.
                let is_known = dimension.measured(report).is_some()
                    || traffic.is_sound() && traffic != Traffic::default();
                if points > max && is_known {
                    oversized.insert(bundle.clone(), SplitReason::Usage { points, max });
                }
            }
        }
    }
    oversized
}

/// Returns the score above which a single bundle is too big: the cluster's average utilization,
/// clamped to between [`POINTS_MIN`] and [`POINTS_MAX`]. With only one report, as when an owner
/// plans its own splits, the average is unknown, so this returns the maximum.
fn points_max(reports: &[Report<'_>], dimension: &Dimension) -> f64 {
    if reports.len() < 2 {
        return POINTS_MAX;
    }
    let mut all_usage = 0.0;
    let mut capacity = 0.0;
    for report in reports {
        if let Some(usage) = dimension.usage(report) {
            all_usage += usage;
            capacity += dimension.slope(report).recip();
        }
    }
    (all_usage / capacity).clamp(POINTS_MIN, POINTS_MAX)
}
