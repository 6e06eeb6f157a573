//! Adapts the thresholds of `avg` and `payback` to the load of the cluster.
//!
//! Fixed points suit a cluster at about half load. At 10 % no two brokers differ by 15 points,
//! although one may be empty. At 70 % none can lead by 40, whatever its clients ask of it.

/// Thresholds are scaled down if a broker's score has less than this many points of room to differ
/// from the even level. The value equals the default high threshold of `avg`, so that threshold can
/// be reached at any load.
const FULL_RANGE: f64 = 40.0;

/// A broker within this many points of 0 is idle, and one within this many of 100 is saturated.
/// Smaller differences mostly come from load that has nothing to do with bundles.
const MARGIN: f64 = 5.0;

/// Returns the factor, at most 1, for the thresholds of a broker with a score of `points`. `level`
/// is the score that all brokers would have under even load.
///
/// A low `level` reduces the thresholds only if `lacks_work` is set, which means that the coldest
/// broker has clearly less traffic, or less of the metric, than others. Under light load, other
/// programs can make most of a score. Evening that out would empty a broker, and overload the
/// others when the load returns.
pub(crate) fn scale(points: f64, level: f64, lacks_work: bool) -> f64 {
    let mut range = FULL_RANGE;
    if points >= MARGIN && lacks_work {
        range = range.min(level);
    }
    let reportable = points.min(100.0);
    if is_saturated(reportable) && level < 100.0 - MARGIN {
        range = range.min(reportable - level);
    }
    range.max(MARGIN) / FULL_RANGE
}

/// Whether a score is so close to 100 that the broker's real demand may be higher than it can
/// report. A score far above 100 shows that nothing enforces the limit.
pub(crate) fn is_saturated(points: f64) -> bool {
    (points - 100.0).abs() <= MARGIN
}
