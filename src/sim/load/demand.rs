//! The load of bundles, without regard to the broker that serves them.

use super::shape::Streams;
use crate::ids::{BundleId, IdMap, KeyRange, Namespace};
use crate::planner::{BundleLoad, ClusterLoad, Traffic};
use std::iter::Sum;
use std::ops::Add;

/// The base load of one bundle, from a load report or a synthetic cluster, before variation over
/// time and events are applied.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Demand {
    pub(super) load: BundleLoad,
    /// The CPU work of each message per second. For a synthetic cluster, it is in percent of one
    /// core. For load reports it is 1, because all their messages count as equally expensive.
    pub(super) work_per_message: f64,
    /// The bundle's load as a multiple of the average in its synthetic namespace; 1 for reported
    /// load.
    pub(super) share: f64,
    /// The index of the bundle's namespace in `LoadModel::groups`, which says how its load varies
    /// over time. `None` for reported load.
    pub(super) group: Option<usize>,
    /// The bundle's number, which selects its random stream.
    pub(super) number: u64,
}

/// The load of one or more bundles at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct ServedLoad {
    pub(super) load: BundleLoad,
    /// The CPU work of the load: messages per second, each weighted by its bundle's
    /// `work_per_message`.
    pub(super) work: f64,
}

/// The base load of every bundle at one time, indexed by bundle.
#[derive(Clone, Debug, Default)]
pub(super) struct Demands {
    /// Every bundle with its base load, sorted by bundle.
    all: Vec<(BundleId, Demand)>,
    /// The index of each bundle in `all`. Never iterated, so its order does not matter.
    places: IdMap<BundleId, usize>,
}

impl Demand {
    pub(super) const fn new(load: BundleLoad) -> Self {
        Self {
            load,
            work_per_message: 1.0,
            share: 1.0,
            group: None,
            number: 0,
        }
    }

    pub(super) fn streams(&self) -> Streams {
        Streams {
            one: self.number,
            all: self
                .group
                .map_or(u64::MAX, |group| u64::MAX / 2 + group as u64),
        }
    }

    /// Returns the bundle's load, scaled by its `share`, with its short-term traffic also
    /// multiplied by `factor`.
    pub(super) fn times(&self, factor: f64) -> ServedLoad {
        let factor = factor * self.share;
        let load = BundleLoad {
            short_term: self.load.short_term * factor,
            long_term: self.load.long_term.map(|long| long * self.share),
            ..self.load
        };
        ServedLoad {
            work: load.short_term.messages() * self.work_per_message,
            load,
        }
    }
}

impl Demands {
    pub(super) fn new(demands: impl IntoIterator<Item = (BundleId, Demand)>) -> Self {
        let mut all: Vec<_> = demands.into_iter().collect();
        all.sort_by(|(one, _), (other, _)| one.cmp(other));
        for (number, (_, demand)) in (0..).zip(&mut all) {
            demand.number = number;
        }
        let places = all.iter().enumerate();
        let places = places.map(|(place, (bundle, _))| (bundle.clone(), place));
        Self {
            places: places.collect(),
            all,
        }
    }

    /// Collects the load of every bundle in `reports`. A bundle without figures gets zero load.
    pub(super) fn reported(reports: &ClusterLoad) -> Self {
        let bundles = reports.brokers.values().flat_map(|load| &load.bundles);
        Self::new(
            bundles.map(|(bundle, load)| (bundle.clone(), Demand::new(load.unwrap_or_default()))),
        )
    }

    pub(super) fn get(&self, bundle: &BundleId) -> Option<&Demand> {
        self.all
            .get(*self.places.get(bundle)?)
            .map(|(_, demand)| demand)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Demand> {
        self.all.iter_mut().map(|(_, demand)| demand)
    }

    /// Returns the demand of each known bundle that overlaps `bundle`, with the fraction of that
    /// known bundle's keys that lie in the overlap.
    pub(super) fn overlapping<'a>(
        &'a self,
        bundle: &'a BundleId,
    ) -> impl Iterator<Item = (&'a Demand, f64)> {
        let namespace: &Namespace = bundle.namespace();
        let first = self
            .all
            .partition_point(|(other, _)| other.namespace() < namespace);
        let others = self.all.iter().skip(first);
        let others = others.take_while(move |(other, _)| other.namespace() == namespace);
        others.filter_map(move |(other, demand)| {
            let range = other.range();
            let wanted = bundle.range();
            let lower = range.lower().max(wanted.lower());
            let upper = range.upper().min(wanted.upper());
            let common = KeyRange::new(lower, upper).ok()?;
            Some((demand, common.width() as f64 / range.width() as f64))
        })
    }
}

impl ServedLoad {
    /// Returns the fraction `share` (0 to 1) of this load, as for one child of a split bundle.
    pub(super) fn part(&self, share: f64) -> Self {
        let count = |whole: u64| (whole as f64 * share).round() as u64;
        Self {
            load: BundleLoad {
                short_term: self.load.short_term * share,
                long_term: self.load.long_term.map(|long| long * share),
                topics: count(self.load.topics),
                producers: count(self.load.producers),
                consumers: count(self.load.consumers),
            },
            work: self.work * share,
        }
    }
}

impl Add for ServedLoad {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let one = self.load;
        let two = other.load;
        let long_term = match (one.long_term, two.long_term) {
            (Some(one), Some(two)) => Some(one + two),
            (one, two) => one.or(two),
        };
        Self {
            load: BundleLoad {
                short_term: one.short_term + two.short_term,
                long_term,
                topics: one.topics + two.topics,
                producers: one.producers + two.producers,
                consumers: one.consumers + two.consumers,
            },
            work: self.work + other.work,
        }
    }
}

impl Sum for ServedLoad {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), Self::add)
    }
}

/// Returns traffic whose messages are half incoming and half outgoing.
pub(in crate::sim) fn symmetric(messages: f64, bytes_per_message: f64) -> Traffic {
    let half = messages / 2.0;
    Traffic {
        message_rate_in: half,
        message_rate_out: half,
        throughput_in: half * bytes_per_message,
        throughput_out: half * bytes_per_message,
    }
}
