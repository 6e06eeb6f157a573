//! Computes a lower bound on the spread (the highest broker score minus the lowest) of any
//! assignment of bundles to brokers.
//!
//! The best assignment is NP-hard to find. So this bounds the hottest broker from below and the
//! coldest from above. Where bundles are many, or a few dominate, the bound is nearly reached.

use super::demand::ServedLoad;
use super::machine::{Capacity, PerResource};
use super::metric::SyntheticMetric;
use super::model::LoadModel;
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::planner::{AtRandom, Constrained, Constraints, DenyReason};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A broker's usage of one resource, in percent, as a linear function: `idle + slope * load`.
#[derive(Clone, Copy, Debug)]
struct Line {
    idle: f64,
    slope: f64,
}

impl LoadModel {
    /// Returns a lower bound on the highest broker score minus the lowest, in percentage points,
    /// for any reassignment of the bundles in `served` among their brokers that `constraints`
    /// allow.
    pub(in crate::sim) fn least_spread(
        &self,
        served: &[(&BrokerId, Vec<&BundleId>)],
        constraints: &Constraints,
        at: Duration,
    ) -> f64 {
        let amounts = |bundle: &BundleId| -> PerResource {
            let ServedLoad { load, work } = self.served(bundle, at);
            let resources = [
                work,
                load.short_term.throughput_in,
                load.short_term.throughput_out,
            ];
            let metrics = self
                .metrics
                .values()
                .map(|metric| metric.amount(bundle, &load));
            resources.into_iter().chain(metrics).collect()
        };
        let mut brokers = Vec::new();
        let mut machines = Vec::new();
        let mut movable = Vec::new();
        for (broker, bundles) in served {
            let Some(machine) = self
                .moment(at)
                .and_then(|moment| moment.machines.get(*broker))
            else {
                continue;
            };
            let mut machine = machine.capacity(at, self.rng);
            let slopes = self.metrics.values().map(SyntheticMetric::slope);
            machine.slope.extend(slopes);
            for bundle in bundles {
                if constraints.keep(bundle).is_some() || constraints.drained.contains(*broker) {
                    machine.pin(&amounts(bundle));
                } else {
                    movable.push((machines.len(), *bundle));
                }
            }
            brokers.push((*broker).clone());
            machines.push(machine);
        }
        let bundles: Vec<_> = movable.iter().map(|(_, bundle)| amounts(bundle)).collect();
        let pools = Pools::new(&brokers, &movable, constraints);
        least_spread_within(&machines, &bundles, &pools)
    }
}

impl Capacity {
    /// Counts an immovable bundle's load as part of the broker's idle usage.
    fn pin(&mut self, bundle: &PerResource) {
        self.idle.resize(self.slope.len(), 0.0);
        for ((idle, slope), amount) in self.idle.iter_mut().zip(&self.slope).zip(bundle) {
            *idle += slope * amount;
        }
    }

    fn line(&self, resource: usize) -> Line {
        Line {
            idle: pick(&self.idle, resource),
            slope: pick(&self.slope, resource),
        }
    }
}

/// Bundles grouped into pools by the set of brokers that may own them. The keys hold indexes of
/// brokers, and the values indexes of bundles.
#[derive(Debug, Default)]
struct Pools(BTreeMap<BTreeSet<usize>, Vec<usize>>);

impl Pools {
    /// Groups `bundles`, each given with the index of its owner, by the brokers that `constraints`
    /// allow. The current owners of a namespace always count as allowed. Returns no pools if there
    /// are no allow lists and no drained brokers.
    fn new(
        brokers: &[BrokerId],
        bundles: &[(usize, &BundleId)],
        constraints: &Constraints,
    ) -> Self {
        let mut pools = Self::default();
        if constraints.allowed.is_empty() && constraints.drained.is_empty() {
            return pools;
        }
        let rules = Constrained::new(Box::<AtRandom>::default(), constraints.clone());
        let mut namespaces: BTreeMap<&Namespace, (BTreeSet<_>, Vec<_>)> = BTreeMap::new();
        for (index, (owner, bundle)) in bundles.iter().enumerate() {
            let (hosts, members) = namespaces.entry(bundle.namespace()).or_insert_with(|| {
                let mut barred = rules.barred(bundle, brokers);
                barred
                    .retain(|_, rule| matches!(rule, DenyReason::NotAllowed | DenyReason::Drained));
                let hosts = (0..)
                    .zip(brokers)
                    .filter(|host| !barred.contains_key(host.1));
                (hosts.map(|(index, _)| index).collect(), Vec::new())
            });
            hosts.insert(*owner);
            members.push(index);
        }
        for (hosts, members) in namespaces.into_values() {
            pools.0.entry(hosts).or_default().extend(members);
        }
        pools
    }

    /// Returns the indexes of the bundles whose set of allowed brokers satisfies `test`.
    fn bundles(&self, test: impl Fn(&BTreeSet<usize>) -> bool) -> impl Iterator<Item = &usize> {
        let pools = self.0.iter().filter(move |(hosts, _)| test(hosts));
        pools.flat_map(|(_, bundles)| bundles)
    }
}

/// Returns a lower bound on the highest broker score minus the lowest, in percentage points.
///
/// The bounds for the whole cluster also hold for each pool and for the brokers outside of it: they
/// carry at least the bundles that can go nowhere else, and at most those that may use one of them.
fn least_spread_within(brokers: &[Capacity], bundles: &[PerResource], pools: &Pools) -> f64 {
    let outside = |hosts: &BTreeSet<_>| {
        (0..brokers.len())
            .filter(|index| !hosts.contains(index))
            .collect()
    };
    let groups = pools
        .0
        .keys()
        .flat_map(|hosts| [hosts.clone(), outside(hosts)]);
    let groups: BTreeSet<BTreeSet<usize>> = groups.filter(|group| !group.is_empty()).collect();
    let mut hot = hottest(brokers, bundles);
    for group in &groups {
        let confined = pools.bundles(|hosts| hosts.is_subset(group));
        hot = hot.max(hottest(&select(brokers, group), &select(bundles, confined)));
    }
    let mut cold = coldest(brokers, bundles, hot);
    for group in &groups {
        let reachable = pools.bundles(|hosts| !hosts.is_disjoint(group));
        cold = coldest(&select(brokers, group), &select(bundles, reachable), cold);
    }
    (hot - cold).max(0.0)
}

fn select<'a, T: Clone>(all: &[T], indexes: impl IntoIterator<Item = &'a usize>) -> Vec<T> {
    let selected = indexes.into_iter().filter_map(|index| all.get(*index));
    selected.cloned().collect()
}

fn pick(amounts: &PerResource, resource: usize) -> f64 {
    amounts.get(resource).copied().unwrap_or(0.0)
}

/// Returns a lower bound on the highest broker score in any assignment of `bundles` to `brokers`.
fn hottest(brokers: &[Capacity], bundles: &[PerResource]) -> f64 {
    let mut hottest: f64 = 0.0;
    for resource in 0..brokers.first().map_or(0, |broker| broker.slope.len()) {
        let lines: Vec<_> = brokers.iter().map(|broker| broker.line(resource)).collect();
        hottest = lines.iter().map(|line| line.idle).fold(hottest, f64::max);
        if lines.iter().all(|line| line.slope > 0.0) {
            let sizes = bundles.iter().map(|bundle| pick(bundle, resource));
            hottest = hottest.max(hottest_lower_bound(&lines, sizes.collect()));
        }
    }
    hottest
}

/// Returns an upper bound on the lowest broker score in any assignment of `bundles` to `brokers`,
/// capped at `above`.
fn coldest(brokers: &[Capacity], bundles: &[PerResource], above: f64) -> f64 {
    // Combines the resources into one, whose usage on each broker is at least that of any real one.
    let hull = Line {
        idle: 0.0,
        slope: f64::MIN_POSITIVE,
    };
    let mut hulls = vec![hull; brokers.len()];
    let mut masses = vec![0.0_f64; bundles.len()];
    for resource in 0..brokers.first().map_or(0, |broker| broker.slope.len()) {
        let lines: Vec<_> = brokers.iter().map(|broker| broker.line(resource)).collect();
        let unit = lines.iter().map(|line| line.slope).fold(0.0, f64::max);
        for (hull, line) in hulls.iter_mut().zip(&lines) {
            hull.idle = hull.idle.max(line.idle);
            hull.slope = hull.slope.max(line.slope / unit);
        }
        for (mass, bundle) in masses.iter_mut().zip(bundles) {
            *mass = mass.max(pick(bundle, resource) * unit);
        }
    }
    coldest_upper_bound(&hulls, masses, above)
}

/// Returns a lower bound on the highest usage of one resource, in percent, if bundles with the
/// loads `sizes` are assigned to the brokers in `lines`.
///
/// Some broker has at least the usage of a perfectly even distribution. Also, by the pigeonhole
/// principle, one of `n` brokers gets `k + 1` of the `k * n + 1` biggest bundles.
fn hottest_lower_bound(lines: &[Line], mut sizes: Vec<f64>) -> f64 {
    sizes.sort_by(|a, b| b.total_cmp(a));
    let idle: f64 = lines.iter().map(|line| line.idle / line.slope).sum();
    let capacity: f64 = lines.iter().map(|line| 1.0 / line.slope).sum();
    let level = (sizes.iter().sum::<f64>() + idle) / capacity;
    let shared = (1..).zip(sizes.iter().step_by(lines.len().max(1)));
    let heaviest = shared
        .map(|(count, size)| f64::from(count) * size)
        .fold(0.0, f64::max);
    let hosts = lines.iter().map(|line| line.idle + line.slope * heaviest);
    hosts.reduce(f64::min).map_or(0.0, |host| host.max(level))
}

/// Returns an upper bound on the lowest usage of one resource, in percent, if bundles with the
/// loads `sizes` are assigned to the brokers in `lines`.
///
/// Bisects between 0 and `above` for a usage that all brokers could reach. The `k` biggest bundles
/// are on at most `k` brokers, so the remaining bundles must bring all other brokers to that usage.
/// Also, some broker has no more than the average number of bundles.
fn coldest_upper_bound(lines: &[Line], mut sizes: Vec<f64>, above: f64) -> f64 {
    sizes.sort_by(|a, b| b.total_cmp(a));
    let all: f64 = sizes.iter().sum();
    let share: f64 = sizes.iter().take(sizes.len() / lines.len().max(1)).sum();
    let can_reach = |points: f64| {
        let needs = lines
            .iter()
            .map(|line| ((points - line.idle) / line.slope).max(0.0));
        let mut needs: Vec<_> = needs.collect();
        needs.sort_by(|a, b| b.total_cmp(a));
        let mut spare = all - needs.iter().sum::<f64>();
        let fits = spare >= 0.0 && needs.last().is_some_and(|need| *need <= share);
        fits && needs.iter().zip(&sizes).all(|(need, size)| {
            spare -= size - need;
            spare >= -all * 1e-12
        })
    };
    let mut low = 0.0;
    let mut high = above;
    for _ in 0..24 {
        let middle = f64::midpoint(low, high);
        if can_reach(middle) {
            low = middle
        } else {
            high = middle
        }
    }
    high
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::load::keyed_rng::KeyedRng;

    fn least_spread(brokers: &[Capacity], bundles: &[PerResource]) -> f64 {
        least_spread_within(brokers, bundles, &Pools::default())
    }

    fn on_equal_brokers(brokers: usize, sizes: &[f64]) -> f64 {
        let broker = Capacity {
            idle: vec![0.0; 3],
            slope: vec![1.0, 0.0, 0.0],
        };
        let bundles: Vec<_> = sizes.iter().map(|size| vec![*size, 0.0, 0.0]).collect();
        (least_spread(&vec![broker; brokers], &bundles) * 1e3).round() / 1e3
    }

    #[test]
    fn bound_is_exact_in_simple_cases() {
        assert_eq!(on_equal_brokers(3, &[10.0; 6]), 0.0);
        assert_eq!(on_equal_brokers(3, &[10.0; 7]), 10.0);
        assert_eq!(on_equal_brokers(3, &[90.0, 10.0, 10.0, 10.0, 10.0]), 70.0);
        assert_eq!(on_equal_brokers(3, &[90.0, 80.0, 10.0, 10.0]), 70.0);
        assert_eq!(on_equal_brokers(3, &[40.0]), 40.0);
        assert_eq!(on_equal_brokers(1, &[40.0]), 0.0);
        assert_eq!(on_equal_brokers(0, &[40.0]), 0.0);
    }

    /// Tries all assignments of seven bundles to three unequal brokers.
    #[test]
    fn bound_holds_for_every_assignment() {
        for seed in 0..60 {
            let draw = |what, stream, shape: fn(f64) -> f64| {
                let one = |resource| shape(KeyedRng::new(seed).unit(what, stream, resource));
                [0, 1, 2]
                    .map(|resource| {
                        if resource <= seed % 3 {
                            one(resource)
                        } else {
                            0.0
                        }
                    })
                    .to_vec()
            };
            let brokers = [0, 1, 2].map(|broker| Capacity {
                idle: draw("idle", broker, |unit| unit * 5.0),
                slope: draw("slope", broker, |unit| 1.0 + unit),
            });
            let bundles: Vec<_> = (0..7)
                .map(|bundle| draw("size", bundle, |u| 1.0 / (1.0 - u)))
                .collect();
            let bound = least_spread(&brokers, &bundles);
            for code in 0..3_usize.pow(7) {
                let mut points = brokers
                    .each_ref()
                    .map(|broker| [0, 1, 2].map(|r| broker.idle[r]));
                for (digit, bundle) in (0..).zip(&bundles) {
                    let at = code / 3_usize.pow(digit) % 3;
                    points[at] =
                        [0, 1, 2].map(|r| points[at][r] + bundle[r] * brokers[at].slope[r]);
                }
                let [a, b, c] = points.map(|[a, b, c]| a.max(b).max(c));
                assert!(
                    a.max(b).max(c) - a.min(b).min(c) >= bound - 1e-9,
                    "seed {seed}"
                );
            }
        }
    }
}
