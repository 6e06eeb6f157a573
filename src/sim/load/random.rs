//! Random load: of one broker, or of a cluster of any size.

use crate::ids::{BrokerId, BundleId, KeyRange, Namespace};
use crate::planner::{BrokerLoad, BundleLoad, ClusterLoad, Resource};
use crate::sim::rng::Rng;

/// The number of bundles in each generated namespace.
const BUNDLES_PER_NAMESPACE: u32 = 1024;

const BYTES_PER_MESSAGE: f64 = 1000.0;

/// Returns the load report of a broker whose CPU, direct memory and bandwidth are all `percent`
/// used. `bundles` gives each bundle's messages per second, half of them in and half out.
pub(in crate::sim) fn broker_load(
    percent: f64,
    bundles: impl IntoIterator<Item = (BundleId, f64)>,
) -> BrokerLoad {
    let used = Some(Resource::new(percent, 100.0));
    let mut load = BrokerLoad {
        cpu: used,
        direct_memory: used,
        bandwidth_in: used,
        bandwidth_out: used,
        ..BrokerLoad::default()
    };
    let bundles = bundles.into_iter().map(|(bundle, messages)| {
        let short_term = super::symmetric(messages, BYTES_PER_MESSAGE);
        load.traffic = load.traffic + short_term;
        let bundle_load = BundleLoad {
            short_term,
            topics: 10,
            ..BundleLoad::default()
        };
        (bundle, Some(bundle_load))
    });
    // Collected at once, as from a report: added one by one they would take twice the memory.
    load.bundles = bundles.collect();
    load
}

/// The parameters for generating random load reports of a whole cluster.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RandomLoad {
    /// The number of brokers in the cluster.
    pub brokers: u32,
    /// The total number of bundles, which are divided evenly among the brokers.
    pub bundles: u32,
    /// The difference in resource usage between the most and the least loaded broker, in percentage
    /// points; it should be at most 100. The brokers' usages are spaced evenly around 50 %.
    pub spread_points: f64,
    /// The seed of the random generator. The same seed gives the same cluster.
    pub seed: u64,
}

impl RandomLoad {
    /// Generates the load reports. Each bundle has between zero and twice the average traffic of
    /// its broker's bundles, and each message has 1,000 bytes.
    #[must_use]
    pub fn load(&self) -> ClusterLoad {
        let mut rng = Rng::new(self.seed);
        let mut load = ClusterLoad::default();
        let Some(brokers) = u64::from(self.brokers).checked_sub(1) else {
            return load;
        };
        let mut namespaces = Namespaces::default();
        let mut ranks: Vec<u32> = (0..self.brokers).collect();
        for index in (1..ranks.len()).rev() {
            let other = rng.below(index as u64 + 1);
            ranks.swap(index, usize::try_from(other).unwrap_or(0));
        }
        for (index, rank) in (0u32..).zip(ranks) {
            let place = if brokers == 0 {
                0.5
            } else {
                f64::from(rank) / brokers as f64
            };
            let points = 50.0 + (place - 0.5) * self.spread_points;
            let spare = u32::from(index < self.bundles % self.brokers);
            let count = self.bundles / self.brokers + spare;
            // A point is a thousand messages a second, shared by the bundles.
            let average = points * 1000.0 / f64::from(count.max(1));
            let bundles = (0..count).filter_map(|_| {
                let messages = average * rng.below(2001) as f64 / 1000.0;
                Some((namespaces.next()?, messages))
            });
            let broker = broker_load(points, bundles);
            if let Ok(name) = BrokerId::new(format!("broker-{index:05}:8080")) {
                load.brokers.insert(name, broker);
            }
        }
        load
    }
}

/// A generator of distinct bundle IDs, which starts a new namespace after every
/// [`BUNDLES_PER_NAMESPACE`] bundles.
#[derive(Debug, Default)]
struct Namespaces {
    current: Option<Namespace>,
    namespaces: u32,
    next: u32,
}

impl Namespaces {
    fn next(&mut self) -> Option<BundleId> {
        if self.current.is_none() || self.next == BUNDLES_PER_NAMESPACE {
            self.current = Namespace::new(format!("made-up/n{:05}", self.namespaces)).ok();
            self.namespaces += 1;
            self.next = 0;
        }
        let width = u32::MAX / BUNDLES_PER_NAMESPACE;
        let lower = self.next * width;
        self.next += 1;
        let last = self.next == BUNDLES_PER_NAMESPACE;
        let upper = if last { u32::MAX } else { lower + width };
        Some(BundleId::new(
            self.current.clone()?,
            KeyRange::new(lower, upper).ok()?,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_cluster_has_the_requested_size_and_spread() {
        let random = RandomLoad {
            brokers: 10,
            bundles: 1234,
            spread_points: 90.0,
            seed: 7,
        };
        let load = random.load();
        assert_eq!(load, random.load());
        assert_ne!(load, RandomLoad { seed: 8, ..random }.load());
        let bundles = load.brokers.values().map(|broker| broker.bundles.len());
        assert_eq!((load.brokers.len(), bundles.sum::<usize>()), (10, 1234));
        let points = load
            .brokers
            .values()
            .map(|broker| broker.cpu.unwrap().usage);
        let (min, max) = points.fold((f64::MAX, f64::MIN), |(min, max), points| {
            (points.min(min), points.max(max))
        });
        assert_eq!((min, max), (5.0, 95.0));
        let distinct: std::collections::BTreeSet<_> = load
            .brokers
            .values()
            .flat_map(|broker| broker.bundles.keys())
            .collect();
        assert_eq!(distinct.len(), 1234);
    }
}
