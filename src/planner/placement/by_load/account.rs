//! The expected load of one broker.
//!
//! # Limits
//!
//! - Once a bundle has been moved to a starting broker, its startup counts as background load. If that
//!   exceeds a base load, the broker gets less than its share until its reports no longer show it.
//! - A broker knows the age of the others only since it joined. For its first two minutes, it takes the
//!   background load of any nearly empty broker for a startup.

use crate::ids::{IdMap, Namespace};
use crate::planner::common::model::{Activity, Dimension, INFERENCE_FACTOR_MAX, Report};

/// The most unexplained usage, in points, that is attributed to the base load of a process. It is
/// below the 15 points at which strategies act, so a wrong guess causes no move by itself.
const BASE_POINTS_MAX: f64 = 10.0;

/// A broker whose bundles have less than this share of the usual load counts as empty.
pub(super) const EMPTY_SHARE: f64 = 0.25;

/// The expected load and bundle counts of one broker, including the bundles that it is about to
/// get.
#[derive(Clone, Debug)]
pub(in crate::planner) struct Account {
    /// The broker's usage in each [`Dimension`].
    gauges: Vec<Gauge>,
    /// For each dimension, the usage that the broker's bundles did not explain while it was nearly
    /// empty.
    background: Vec<f64>,
    /// The broker's capacity, relative to the average broker.
    pub(super) size: f64,
    /// Whether the broker's usage comes from a valid report.
    pub(in crate::planner) is_reported: bool,
    pub(super) bundles: usize,
    /// The number of the broker's idle bundles. Bundles of unknown load are included, because the
    /// broker would otherwise seem empty until it has reported them.
    pub(super) idle: usize,
    pub(super) unknown: usize,
    /// The number of bundles of each namespace. Namespaces without bundles have no entry.
    namespaces: IdMap<Namespace, usize>,
}

/// A broker's usage of one resource or metric, in the unit of its limit.
#[derive(Clone, Copy, Debug)]
struct Gauge {
    usage: f64,
    /// The usage in the broker's last report.
    reported: f64,
    /// The part of the usage that does not count when brokers are compared.
    discount: f64,
    /// The usage that a given amount of traffic causes on this broker, as a multiple of the usage
    /// that it causes on the median broker.
    cost: f64,
    /// The points that one unit of usage adds to the score.
    slope: f64,
    /// Whether the dimension has a limit. Without one, points only compare brokers, and say nothing
    /// about overload.
    has_limit: bool,
}

/// A broker's stage between being empty and having served its bundles for a whole measurement. The
/// stage decides how to interpret the usage that the broker's bundles do not explain.
#[derive(Clone, Copy, Debug)]
pub(super) enum Phase {
    /// The broker is new and nearly empty, and no bundles have been moved to it. The usage that its
    /// bundles do not explain is probably its startup, so that usage does not count in comparisons.
    /// It may also be background load, so it does count against the limit.
    Starting,
    /// The broker is nearly empty but not `Starting`, perhaps because it has background load. Only
    /// a base load is discounted, because the amounts of bundles already include that. Under light
    /// load, a new broker that has waited for its predecessor would otherwise seem full.
    NearlyEmpty,
    /// Most of the broker's bundles have just arrived. The meter then extrapolates, which also
    /// multiplies the cost of the startup. So the background load is capped at its earlier value.
    JustFilled,
    /// The broker has had its bundles for a whole measurement. Its usage counts as reported, and
    /// shows whether its machine is slow.
    Settled,
}

impl Account {
    /// Creates the account of a broker without a report, which counts as empty and of average size.
    pub(super) fn unreported(dimensions: &[Dimension]) -> Self {
        let gauge = |dimension: &Dimension| Gauge {
            usage: 0.0,
            reported: 0.0,
            discount: 0.0,
            cost: 1.0,
            slope: dimension.average_slope(),
            has_limit: dimension.has_limit,
        };
        Self {
            gauges: dimensions.iter().map(gauge).collect(),
            background: Vec::new(),
            size: 1.0,
            is_reported: false,
            bundles: 0,
            idle: 0,
            unknown: 0,
            namespaces: IdMap::default(),
        }
    }

    /// Returns the broker's score with `amounts` added to its usage.
    pub(in crate::planner) fn points_with(&self, amounts: &[f64]) -> f64 {
        self.highest(amounts, |gauge, more| gauge.usage + more)
    }

    pub(in crate::planner) fn points(&self) -> f64 {
        let points = self.gauges.iter().map(|gauge| gauge.usage * gauge.slope);
        points.fold(0.0, f64::max)
    }

    /// Returns the broker's score without the usage that is attributed to its startup or base load.
    pub(super) fn own_points(&self) -> f64 {
        let points = |gauge: &Gauge| (gauge.usage - gauge.discount) * gauge.slope;
        self.gauges.iter().map(points).fold(0.0, f64::max)
    }

    /// Returns the points that these amounts add, in the dimension where they add the most.
    pub(in crate::planner) fn points_of(&self, amounts: &[f64]) -> f64 {
        self.highest(amounts, |_, more| more)
    }

    /// Returns the points by which the broker is compared with others, with `amounts` added. A
    /// discount is a guess, so it does not apply once the usage exceeds `limit_points`.
    pub(super) fn rank_with(&self, amounts: &[f64], limit_points: f64) -> f64 {
        self.highest(amounts, |gauge, more| {
            let usage = gauge.reported + gauge.cost * (gauge.usage - gauge.reported + more);
            if usage * gauge.slope > limit_points {
                usage
            } else {
                usage - gauge.discount
            }
        })
    }

    /// Returns the broker's score with `amounts` added, counting only the dimensions that have a
    /// limit and a positive amount.
    pub(super) fn limited_points_with(&self, amounts: &[f64]) -> f64 {
        self.highest(amounts, |gauge, more| {
            if gauge.has_limit && more > 0.0 {
                gauge.usage + more
            } else {
                0.0
            }
        })
    }

    /// Scales a number of bundles on this broker to a broker of average size.
    pub(super) fn for_size(&self, count: usize) -> f64 {
        count as f64 / self.size
    }

    pub(in crate::planner) fn count_of(&self, namespace: &Namespace) -> usize {
        self.namespaces.get(namespace).copied().unwrap_or(0)
    }

    /// Resets the account to `unreported`, to discard the broker's last report. Keeps its
    /// background usage, and its numbers of bundles in total and by namespace.
    pub(super) fn reset(&mut self, unreported: &Self) {
        *self = Self {
            background: std::mem::take(&mut self.background),
            bundles: self.bundles,
            namespaces: std::mem::take(&mut self.namespaces),
            ..unreported.clone()
        };
    }

    pub(super) fn read(&mut self, report: &Report<'_>, dimensions: &[Dimension], size: f64) {
        self.is_reported = true;
        self.size = size;
        self.background.resize(dimensions.len(), 0.0);
        for (gauge, dimension) in self.gauges.iter_mut().zip(dimensions) {
            gauge.usage = dimension.usage(report).unwrap_or(0.0);
            gauge.reported = gauge.usage;
            gauge.slope = dimension.slope(report);
        }
    }

    /// Attributes the usage of a resource that the broker's bundles do not explain to startup,
    /// background load or a slow machine, depending on `phase`. `listed` is the sum of the amounts
    /// of the bundles in its report.
    pub(super) fn calibrate(
        &mut self,
        index: usize,
        dimension: &Dimension,
        listed: f64,
        phase: Phase,
    ) {
        let gauge = self.gauges.get_mut(index);
        let Some((gauge, background)) = gauge.zip(self.background.get_mut(index)) else {
            return;
        };
        let excess = (gauge.usage - listed).max(0.0);
        let base = BASE_POINTS_MAX / gauge.slope;
        match phase {
            Phase::Starting => (*background, gauge.discount) = (excess, excess),
            Phase::NearlyEmpty => (*background, gauge.discount) = (excess, excess.min(base)),
            Phase::JustFilled => {
                gauge.discount = background.min(excess);
                gauge.usage = listed + gauge.discount;
            }
            Phase::Settled => {
                *background = 0.0;
                // Measured amounts already include the speed.
                if dimension.is_inferred() && excess > base {
                    gauge.cost = ((gauge.usage - base) / listed).min(INFERENCE_FACTOR_MAX);
                }
            }
        }
    }

    /// Adds `amounts` to the usage if `sign` is 1, or subtracts them if it is -1.
    pub(super) fn add_load(&mut self, amounts: &[f64], sign: i8) {
        for (gauge, amount) in self.gauges.iter_mut().zip(amounts) {
            gauge.usage += f64::from(sign) * amount;
        }
    }

    pub(super) fn count_activity(&mut self, activity: Activity, sign: i8) {
        if activity != Activity::Busy {
            self.idle = self.idle.saturating_add_signed(sign.into());
        }
        if activity == Activity::Unknown {
            self.unknown = self.unknown.saturating_add_signed(sign.into());
        }
    }

    pub(super) fn count_bundle(&mut self, namespace: &Namespace, sign: i8) {
        self.bundles = self.bundles.saturating_add_signed(sign.into());
        match self.namespaces.get_mut(namespace) {
            Some(1) | None if sign < 0 => _ = self.namespaces.remove(namespace),
            Some(count) => *count = count.saturating_add_signed(sign.into()),
            None => _ = self.namespaces.insert(namespace.clone(), 1),
        }
    }

    fn highest(&self, amounts: &[f64], usage: impl Fn(&Gauge, f64) -> f64) -> f64 {
        let gauges = self.gauges.iter().zip(amounts);
        let points = gauges.map(|(gauge, more)| usage(gauge, *more) * gauge.slope);
        points.fold(0.0, f64::max)
    }
}
