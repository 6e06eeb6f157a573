//! The expected load of one broker.

use crate::ids::{IdMap, Namespace};
use crate::planner::engine::model::{Activity, Dimension, INFERENCE_FACTOR_MAX, Report, Scoring};

/// The most points that are taken for the base load of a process. More may be the load of other
/// programs, which placement must respect. It is below the 15 points at which strategies act, so a
/// wrong guess causes no move by itself.
const BASE_POINTS_MAX: f64 = 10.0;

/// A broker whose bundles have less than this share of the usual load counts as empty.
const EMPTY_SHARE: f64 = 0.25;

/// A broker, with the bundles that it has or is about to get.
#[derive(Clone, Debug)]
pub(in crate::planner) struct Account {
    /// One for each dimension.
    gauges: Vec<Gauge>,
    /// For each dimension, from the last report whose usage was taken as reported.
    other_work: Vec<OtherWork>,
    /// Its capacity, relative to the average broker.
    size: f64,
    /// Whether its usage comes from a valid report.
    pub(in crate::planner) is_reported: bool,
    pub(super) bundles: usize,
    /// Includes the bundles of unknown load, or a broker would seem empty until it has reported.
    pub(super) idle: usize,
    pub(super) unknown: usize,
    /// The number of bundles of each namespace. None is zero.
    namespaces: IdMap<Namespace, usize>,
}

/// A broker in one dimension. Amounts are in the unit of the limit.
#[derive(Clone, Copy, Debug)]
struct Gauge {
    usage: f64,
    /// The usage in its report.
    reported: f64,
    /// The part of the usage that does not count when brokers are compared.
    discount: f64,
    /// What traffic costs on it, relative to the median broker.
    cost: f64,
    /// The points per unit.
    slope: f64,
    /// Without a limit, points only compare the brokers.
    has_limit: bool,
}

/// The usage of a broker that its bundles do not explain.
#[derive(Clone, Copy, Debug, Default)]
struct OtherWork {
    usage: f64,
    discount: f64,
}

impl Account {
    /// A broker without a report, which is empty and of average size.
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
            other_work: Vec::new(),
            size: 1.0,
            is_reported: false,
            bundles: 0,
            idle: 0,
            unknown: 0,
            namespaces: IdMap::default(),
        }
    }

    /// Returns its score with these amounts added.
    pub(in crate::planner) fn points_with(&self, amounts: &[f64]) -> f64 {
        self.highest(amounts, |gauge, more| gauge.usage + more)
    }

    pub(in crate::planner) fn points(&self) -> f64 {
        let points = self.gauges.iter().map(|gauge| gauge.usage * gauge.slope);
        points.fold(0.0, f64::max)
    }

    /// Returns the points that these amounts add, in the dimension where they add the most.
    pub(in crate::planner) fn points_of(&self, amounts: &[f64]) -> f64 {
        self.highest(amounts, |_, more| more)
    }

    /// Returns the points by which it is compared with other brokers, with these amounts added.
    /// A discount is a guess, so it never takes a broker above the limit.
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

    /// Like [`points_with`](Self::points_with), for the dimensions with a limit that they add to.
    pub(super) fn limited_points_with(&self, amounts: &[f64]) -> f64 {
        self.highest(amounts, |gauge, more| {
            if gauge.has_limit && more > 0.0 {
                gauge.usage + more
            } else {
                0.0
            }
        })
    }

    /// Scales a number of its bundles to a broker of average size.
    pub(super) fn for_size(&self, count: usize) -> f64 {
        count as f64 / self.size
    }

    pub(in crate::planner) fn count_of(&self, namespace: &Namespace) -> usize {
        self.namespaces.get(namespace).copied().unwrap_or(0)
    }

    /// Forgets the last report.
    pub(super) fn reset(&mut self, unreported: &Self) {
        *self = Self {
            other_work: std::mem::take(&mut self.other_work),
            bundles: self.bundles,
            namespaces: std::mem::take(&mut self.namespaces),
            ..unreported.clone()
        };
    }

    pub(super) fn read(&mut self, report: &Report<'_>, dimensions: &[Dimension], size: f64) {
        self.is_reported = true;
        self.size = size;
        self.other_work
            .resize(dimensions.len(), OtherWork::default());
        for (gauge, dimension) in self.gauges.iter_mut().zip(dimensions) {
            gauge.usage = dimension.usage(report).unwrap_or(0.0);
            gauge.reported = gauge.usage;
            gauge.slope = dimension.slope(report);
        }
    }

    /// Explains why its usage differs from `listed`, the sum of the amounts that were inferred for
    /// the bundles in its report. `typical` is that sum for the average broker with bundles.
    ///
    /// Amounts that are inferred from the CPU usage of whole brokers include their base load. So a
    /// broker with few bundles seems to have other work, and under light load it would seem full.
    /// What a base load can explain is discounted, and the rest is taken for a slower or faster
    /// machine. A nearly empty broker has usually just started, so its usage does not show its speed.
    ///
    /// Until its bundles have settled, its usage may be extrapolated, which also multiplies the cost
    /// of its start. Its other work is then taken to be no more than it was before. A nearly empty
    /// broker is exempt if the strategy expects other work.
    pub(super) fn calibrate(
        &mut self,
        index: usize,
        (listed, typical): (f64, f64),
        is_settled: bool,
        scoring: &Scoring,
    ) {
        let gauge = self.gauges.get_mut(index).filter(|_| typical > 0.0);
        let Some((gauge, other_work)) = gauge.zip(self.other_work.get_mut(index)) else {
            return;
        };
        let excess = gauge.usage - listed;
        let is_nearly_empty = listed < EMPTY_SHARE * typical * self.size;
        let may_have_other_work = is_nearly_empty && scoring.expects_other_work;
        if !is_settled && listed > 0.0 && !may_have_other_work {
            let excess = excess.min(other_work.usage).max(0.0);
            (gauge.usage, gauge.reported) = (listed + excess, listed + excess);
            gauge.discount = other_work.discount.min(excess).max(0.0);
            return;
        }
        let base = typical.min(BASE_POINTS_MAX / gauge.slope);
        if is_nearly_empty {
            let most = if scoring.expects_other_work {
                base
            } else {
                f64::INFINITY
            };
            gauge.discount = excess.clamp(0.0, most);
        } else {
            let most = base * (1.0 - listed / typical).max(-1.0);
            gauge.discount = excess.clamp(most.min(0.0), most.max(0.0));
            if listed > 0.0 {
                let cost = (gauge.usage - gauge.discount) / listed;
                gauge.cost = cost.clamp(INFERENCE_FACTOR_MAX.recip(), INFERENCE_FACTOR_MAX);
            }
        }
        *other_work = OtherWork {
            usage: excess,
            discount: gauge.discount,
        };
    }

    /// Adds amounts with 1, or removes them with -1.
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
