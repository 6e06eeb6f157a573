//! Spreads the bundles that have almost no load.
//!
//! Load cannot place them. A broker stays the least loaded however many it gets, so it would get
//! them all, with their memory and their later traffic.

use super::emptiest::{is_about_as_empty, keep_least};
use crate::ids::{BrokerId, IdMap};
use crate::planner::engine::model::{Dimension, Report};
use crate::planner::input::score;

/// All idle bundles together have at most this share of the load.
const IDLE_SHARE: f64 = 0.2;

/// An idle bundle has at most this share of the average load, so an even load has none.
const IDLE_RATIO: f64 = 0.5;

/// Fewer light bundles do no harm on one broker, so load places them.
const IDLE_COUNT_MIN: usize = 10;

/// Bundles of unknown load may all be busy, so they are spread only up to this share of a limit.
const UNKNOWN_UTILISATION_MAX: f64 = 0.5;

/// What the reports say about a bundle. Of several measures, the greatest result applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::planner) enum Activity {
    #[default]
    Unknown,
    Idle,
    Busy,
}

impl Activity {
    /// Returns the load from which one of these bundles is busy.
    pub(in crate::planner) fn threshold(loads: impl Iterator<Item = f64>) -> f64 {
        let mut loads = Vec::from_iter(loads);
        loads.sort_unstable_by(f64::total_cmp);
        let total: f64 = loads.iter().sum();
        let load_max = IDLE_RATIO * total / loads.len() as f64;
        let mut sum = 0.0;
        let first_busy = loads.iter().copied().find(|load| {
            sum += load;
            *load > load_max || sum > IDLE_SHARE * total
        });
        let threshold = first_busy.unwrap_or(f64::INFINITY);
        if loads.partition_point(|load| *load < threshold) < IDLE_COUNT_MIN {
            0.0
        } else {
            threshold
        }
    }

    pub(in crate::planner) fn of(load: f64, threshold: f64) -> Self {
        if load < threshold {
            Self::Idle
        } else {
            Self::Busy
        }
    }
}

/// How many idle bundles each broker has for its size.
#[derive(Debug, Default)]
pub(in crate::planner) struct IdleShares {
    /// Includes the bundles of unknown load, or a broker would seem empty until it has reported.
    counts: IdMap<BrokerId, usize>,
    /// Only the bundles of unknown load.
    unknown: IdMap<BrokerId, usize>,
    /// The capacity of each broker that has reported, relative to the average one.
    sizes: IdMap<BrokerId, f64>,
    /// Whether most bundles of known load are idle.
    is_mostly_idle: bool,
}

impl IdleShares {
    /// Takes the sizes from the reports, for a cluster with these bundles. It counts none of them yet.
    pub(in crate::planner) fn new(
        reports: &[Report<'_>],
        dimensions: &[Dimension],
        bundles: impl Iterator<Item = Activity> + Clone,
    ) -> Self {
        let count = |activity| bundles.clone().filter(|it| *it == activity).count();
        Self {
            counts: IdMap::default(),
            unknown: IdMap::default(),
            sizes: sizes(reports, dimensions),
            is_mostly_idle: count(Activity::Idle) > count(Activity::Busy),
        }
    }

    /// Whether the counts matter for a bundle. One of unknown load is probably like most.
    pub(in crate::planner) const fn applies_to(&self, activity: Activity) -> bool {
        match activity {
            Activity::Unknown => self.is_mostly_idle,
            Activity::Idle => true,
            Activity::Busy => false,
        }
    }

    /// Returns the candidates with the fewest idle bundles for their size and, among those, with the
    /// fewest of the bundle's namespace. For a new bundle, the namespace decides among all that are
    /// about as empty. `utilisation` is the share of its limit that the bundle would raise a broker to.
    ///
    /// A bundle of unknown load may turn out to be busy. So it goes to the broker chosen `by_load`,
    /// unless that one already has more such bundles.
    pub(in crate::planner) fn choose(
        &self,
        activity: Activity,
        is_new: bool,
        candidates: &[BrokerId],
        by_load: &BrokerId,
        of_namespace: impl Fn(&BrokerId) -> Option<usize>,
        utilisation: impl Fn(&BrokerId) -> f64,
    ) -> Vec<BrokerId> {
        let mut best = candidates.to_vec();
        if activity == Activity::Unknown {
            best.retain(|it| it == by_load || utilisation(it) <= UNKNOWN_UTILISATION_MAX);
        } else if utilisation(by_load) <= 1.0 {
            best.retain(|it| utilisation(it) <= 1.0);
        }
        if is_new {
            let lowest = self.lowest(&best);
            best.retain(|it| is_about_as_empty(self.fullness(it), lowest));
            keep_least(&mut best, &of_namespace);
        }
        let lowest = self.lowest(&best);
        best.retain(|broker| self.fullness(broker) <= lowest);
        if activity == Activity::Unknown {
            let most = self.for_size(&self.unknown, by_load);
            best.retain(|broker| self.for_size(&self.unknown, broker) < most);
        }
        keep_least(&mut best, of_namespace);
        if best.is_empty() {
            best.push(by_load.clone());
        }
        best
    }

    /// Adds a bundle to a broker with 1, or removes it with -1.
    pub(in crate::planner) fn count(&mut self, broker: &BrokerId, bundle: Activity, change: isize) {
        let add_to = |counts: &mut IdMap<BrokerId, usize>| {
            let count = counts.entry(broker.clone()).or_default();
            *count = count.saturating_add_signed(change);
            if *count == 0 {
                counts.remove(broker);
            }
        };
        if bundle != Activity::Busy {
            add_to(&mut self.counts);
        }
        if bundle == Activity::Unknown {
            add_to(&mut self.unknown);
        }
    }

    fn fullness(&self, broker: &BrokerId) -> f64 {
        self.for_size(&self.counts, broker)
    }

    fn for_size(&self, counts: &IdMap<BrokerId, usize>, broker: &BrokerId) -> f64 {
        let count = counts.get(broker).copied().unwrap_or(0);
        count as f64 / self.sizes.get(broker).unwrap_or(&1.0)
    }

    fn lowest(&self, brokers: &[BrokerId]) -> f64 {
        let all = brokers.iter().map(|broker| self.fullness(broker));
        all.fold(f64::INFINITY, f64::min)
    }
}

/// Compares the brokers by their limits in the fullest dimension that has limits. Their usage
/// would not do: without traffic, it is mostly base load.
fn sizes(reports: &[Report<'_>], dimensions: &[Dimension]) -> IdMap<BrokerId, f64> {
    let limited = dimensions.iter().filter(|it| it.has_limit(reports));
    let with_points = limited.map(|dimension| {
        let points = |report| Some(dimension.usage(report)? * dimension.slope(report));
        (reports.iter().filter_map(points).sum::<f64>(), dimension)
    });
    let Some((_, fullest)) = with_points.min_by(|a, b| b.0.total_cmp(&a.0)) else {
        return IdMap::default();
    };
    let capacity = |report| fullest.slope(report).recip();
    let average = score::average(reports.iter().map(capacity));
    reports
        .iter()
        .map(|report| (report.id.clone(), capacity(report) / average))
        .filter(|(_, size)| size.is_normal())
        .collect()
}
