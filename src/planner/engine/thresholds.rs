//! Adapts the default thresholds of `avg` and `payback` to the load of the cluster.
//!
//! Fixed points suit a cluster at half load. At 10 % no two brokers differ by 15 points, although
//! one may be empty. At 70 % none can lead by 40, although it may be asked for twice its capacity.

/// The even level from which the thresholds apply in full. At 50, `payback` would exceed its limit
/// on moves under recurring jumps of all load.
const FULL_SCALE_LEVEL: f64 = 40.0;

/// The spare capacity, in points, from which they apply in full to a saturated broker. With less,
/// the high threshold of `avg` is four fifths of that capacity, which such a broker always reaches.
const FULL_SCALE_SPARE: f64 = 50.0;

/// Smaller differences than this share of the thresholds are never worth a move.
const SCALE_MIN: f64 = 0.1;

/// A broker below this score is idle: most of its load has nothing to do with its bundles.
const IDLE_POINTS: f64 = 5.0;

/// A broker with this score may be asked for much more than it can report.
pub(crate) const SATURATED_POINTS: f64 = 95.0;

/// Returns the factor, at most 1, for the thresholds of a broker with a score of `points`, in a
/// cluster with this even level.
pub(crate) fn scale(points: f64, level: f64) -> f64 {
    if points < IDLE_POINTS || level.is_nan() {
        return 1.0;
    }
    let mut scale = level / FULL_SCALE_LEVEL;
    // The lead of a saturated broker cannot exceed what the others have to spare.
    let spare = 100.0 - level;
    if points >= SATURATED_POINTS && spare > 0.0 {
        scale = scale.min(spare / FULL_SCALE_SPARE);
    }
    scale.clamp(SCALE_MIN, 1.0)
}
