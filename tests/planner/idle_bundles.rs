//! Default placements spread the idle bundles, whatever the load of the others.

use crate::support::cases::case_count;
use crate::support::{broker, bundle_of, namespace};
use deedbook::internal::placement_for;
use deedbook::planner::payback::{self, PaybackPlanner, Places};
use deedbook::planner::{
    BundleLoad, ClusterLoad, LoadReport, Mode, Placement, Profiles, Resource, Strategy,
};
use deedbook::{BrokerId, BundleId};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::Strategy as _;
use std::collections::BTreeMap;

/// All other safe strategies have the placement of `avg`.
const BY_LOAD: [Strategy; 2] = [Strategy::Avg, Strategy::Payback];

#[derive(Clone, Copy, Debug)]
enum Shape {
    Silent,
    Even,
    Zipf,
    FewActive,
    OneGiant,
    /// The idle bundles add up to as much as 15 % of the load.
    Trickle,
}

impl Shape {
    const ALL: [Self; 6] = [
        Self::Silent,
        Self::Even,
        Self::Zipf,
        Self::FewActive,
        Self::OneGiant,
        Self::Trickle,
    ];

    /// The messages per second of a bundle. The busiest come first.
    fn rate(self, rank: u32) -> f64 {
        match (self, rank) {
            (Self::Even, _) => 5.0,
            (Self::Zipf, _) => 300.0 / f64::from(rank + 1).powf(1.5),
            (Self::FewActive | Self::Trickle, 0..2) => 100.0,
            (Self::OneGiant, 0) => 600.0,
            (Self::OneGiant, _) => 0.1,
            (Self::Trickle, _) => 0.1 * f64::from(1 + rank % 3),
            (Self::Silent | Self::FewActive, _) => 0.0,
        }
    }
}

/// What brokers report.
#[derive(Clone, Copy, Debug)]
enum Source {
    TrafficAndCpu,
    /// Also a metric without a limit.
    All,
    /// `balance_by_traffic` where it cannot measure the CPU.
    Traffic,
    /// `balance_by`.
    Gauge,
}

fn node(number: u32) -> BrokerId {
    broker(&format!("node-{number:02}"))
}

fn placement_of(strategy: Strategy) -> Box<dyn Placement> {
    placement_for(&*strategy.settings(Mode::Safe).build().unwrap(), None).unwrap()
}

struct Cluster {
    placement: Box<dyn Placement>,
    source: Source,
    /// How many messages per second each broker can handle.
    capacities: BTreeMap<BrokerId, f64>,
    /// The rate and the owner of each bundle.
    bundles: BTreeMap<BundleId, (f64, BrokerId)>,
}

impl Cluster {
    /// Deals 30 bundles to each broker in turn. Nothing is reported yet.
    fn new(placement: Box<dyn Placement>, shape: Shape, brokers: u32, namespaces: u32) -> Self {
        let bundles = (0..30 * brokers).map(|rank| (shape.rate(rank), rank % brokers));
        Self::with_bundles(placement, brokers, namespaces, bundles)
    }

    /// Takes the rate and the owner of each bundle.
    fn with_bundles(
        mut placement: Box<dyn Placement>,
        brokers: u32,
        namespaces: u32,
        bundles: impl Iterator<Item = (f64, u32)>,
    ) -> Self {
        let bundles = BTreeMap::from_iter((0..).zip(bundles).map(|(rank, (rate, owner))| {
            let bundle = bundle_of(&format!("t/n{}", rank % namespaces), rank, rank + 1);
            placement.follow(&bundle, Some(&node(owner)));
            (bundle, (rate, node(owner)))
        }));
        Self {
            placement,
            source: Source::TrafficAndCpu,
            capacities: (0..brokers).map(|number| (node(number), 1_000.0)).collect(),
            bundles,
        }
    }

    /// Four brokers. The first two have one active bundle each, and 29 idle ones.
    fn at_night(strategy: Strategy) -> Self {
        Self::new(placement_of(strategy), Shape::FewActive, 4, 1)
    }

    fn owned_by(&self, broker: &BrokerId) -> Vec<(BundleId, f64)> {
        let owned = self
            .bundles
            .iter()
            .filter(|(_, (_, owner))| owner == broker);
        owned
            .map(|(bundle, (rate, _))| (bundle.clone(), *rate))
            .collect()
    }

    fn busy_counts(&self) -> Vec<usize> {
        let busy = |broker| self.owned_by(broker).len() - self.idle_count(broker);
        self.capacities.keys().map(busy).collect()
    }

    /// Counts by a fixed rate, to be independent of the placement's own threshold.
    fn idle_count(&self, broker: &BrokerId) -> usize {
        let owned = self.owned_by(broker);
        owned.iter().filter(|(_, rate)| *rate <= 2.0).count()
    }

    fn idle_counts(&self) -> Vec<usize> {
        self.capacities
            .keys()
            .map(|it| self.idle_count(it))
            .collect()
    }

    fn report(&mut self) {
        let mut load = ClusterLoad::default();
        let mut profiles = Profiles::new();
        // The base load differs between brokers.
        for (base, (broker, capacity)) in (1..).zip(&self.capacities) {
            let owned = self.owned_by(broker);
            let mut report = LoadReport::new().label("name", broker.as_str());
            if !matches!(self.source, Source::Gauge) {
                for (bundle, rate) in &owned {
                    let mut each = BundleLoad::default();
                    each.short_term.message_rate_in = *rate;
                    report.load.traffic.message_rate_in += rate;
                    report.load.bundles.insert(bundle.clone(), Some(each));
                }
            }
            if matches!(self.source, Source::TrafficAndCpu | Source::All) {
                let usage = f64::from(base) + report.load.traffic.messages();
                report.load.cpu = Some(Resource::new(usage, *capacity));
            }
            if !matches!(self.source, Source::TrafficAndCpu) {
                report = report.amounts("load", owned);
            }
            load.brokers.insert(broker.clone(), report.load);
            profiles.insert(broker.clone(), report.profile.into());
        }
        self.placement.observe_profiles(&profiles);
        self.placement.observe(&load);
    }

    fn place(&mut self, bundle: BundleId, rate: f64) -> BrokerId {
        let candidates = Vec::from_iter(self.capacities.keys().cloned());
        let owner = self.placement.place(&bundle, &candidates).unwrap();
        self.placement.follow(&bundle, Some(&owner));
        self.bundles.insert(bundle, (rate, owner.clone()));
        owner
    }

    fn remove(&mut self, number: u32) {
        self.capacities.remove(&node(number));
        for (bundle, rate) in self.owned_by(&node(number)) {
            self.place(bundle, rate);
        }
    }

    /// Whether no broker has more than 1.3 times its share of the idle bundles.
    fn is_spread(&self) -> bool {
        let counts = self.idle_counts();
        let total: usize = counts.iter().sum();
        counts
            .iter()
            .all(|count| 10 * count * counts.len() <= 13 * total)
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(case_count(64)))]

    #[test]
    fn idle_bundles_stay_spread_through_a_deploy_a_scale_in_and_a_restart(
        strategy in select(Vec::from_iter(Strategy::all())),
        source in select(&[Source::TrafficAndCpu, Source::Traffic, Source::Gauge][..]),
        order in (3..7_u32).prop_flat_map(|count| Just(Vec::from_iter(0..count)).prop_shuffle()),
        namespaces in select(&[1, 7, u32::MAX][..]),
        steps_per_report in 1..4_u32,
    ) {
        for (strategy, shape) in Shape::ALL.into_iter().flat_map(|it| [(strategy, it), (Strategy::Payback, it)]) {
            let brokers = order.len() as u32;
            let mut cluster = Cluster::new(placement_of(strategy), shape, brokers, namespaces);
            cluster.source = source;
            let case = |it: &Cluster| format!("{strategy}, {shape:?}: {:?}", it.idle_counts());

            let mut moves = 0;
            for (step, old) in (0..).zip(&order) {
                cluster.capacities.insert(node(brokers + step), 1_000.0);
                if step % steps_per_report == 0 {
                    cluster.report();
                }
                moves += cluster.idle_count(&node(*old));
                cluster.remove(*old);
            }
            prop_assert!(cluster.is_spread(), "deploy, {}", case(&cluster));
            let idle: usize = cluster.idle_counts().iter().sum();
            prop_assert!(10 * moves <= 12 * idle, "{moves} moves, {}", case(&cluster));

            cluster.report();
            cluster.remove(brokers + order[0]);
            prop_assert!(cluster.is_spread(), "scale-in, {}", case(&cluster));

            // The load store still has the reports from before the restart.
            cluster.placement = placement_of(strategy);
            for bundle in cluster.bundles.keys() {
                cluster.placement.follow(bundle, None);
            }
            cluster.report();
            for (bundle, (rate, _)) in cluster.bundles.clone() {
                cluster.place(bundle, rate);
            }
            prop_assert!(cluster.is_spread(), "restart, {}", case(&cluster));
        }
    }
}

#[test]
fn takeover_spreads_bundles_that_no_report_lists() {
    for strategy in BY_LOAD {
        let mut cluster = Cluster::at_night(strategy);
        cluster.capacities.remove(&node(3));
        cluster.report();
        cluster.remove(3);
        assert_eq!(cluster.idle_counts(), [39, 39, 40], "{strategy}");
    }
}

#[test]
fn new_tenants_of_a_mostly_idle_cluster_are_spread() {
    for strategy in BY_LOAD {
        let mut cluster = Cluster::at_night(strategy);
        cluster.report();
        for tenant in 0..42 {
            cluster.place(bundle_of(&format!("new/n{tenant}"), 0, 1), 0.0);
        }
        let counts = cluster.idle_counts();
        assert!(
            counts.iter().all(|it| it.abs_diff(40) <= 1),
            "{strategy}: {counts:?}"
        );
    }
}

/// Balancing fills a new broker with busy bundles only.
#[test]
fn broker_without_idle_bundles_does_not_get_a_whole_new_tenant() {
    for strategy in BY_LOAD {
        let mut cluster = Cluster::new(placement_of(strategy), Shape::FewActive, 2, 1);
        cluster.capacities.insert(node(2), 1_000.0);
        assert_eq!(cluster.place(bundle_of("t/busy", 0, 1), 100.0), node(2));
        cluster.report();
        for key in 0..3 {
            cluster.place(bundle_of("new/tenant", key, key + 1), 0.0);
        }
        assert_eq!(cluster.idle_counts(), [30, 30, 1], "{strategy}");
    }
}

#[test]
fn busy_bundle_goes_to_the_least_loaded_broker() {
    for strategy in BY_LOAD {
        let mut cluster = Cluster::new(placement_of(strategy), Shape::FewActive, 3, 1);
        cluster.report();
        cluster.remove(0);
        let (_, owner) = &cluster.bundles[&bundle_of("t/n0", 0, 1)];
        assert_eq!(*owner, node(2), "{strategy}");
    }
}

#[test]
fn larger_broker_gets_more_idle_bundles() {
    let cases = BY_LOAD.map(|it| [(it, Source::TrafficAndCpu), (it, Source::All)]);
    for (strategy, source) in cases.concat() {
        let mut cluster = Cluster::at_night(strategy);
        cluster.source = source;
        cluster.capacities.insert(node(0), 1_500.0);
        cluster.report();
        cluster.remove(3);
        // 118 bundles in the ratio 3 : 2 : 2.
        let mut counts = cluster.idle_counts().into_iter().zip([51, 34, 34]);
        assert!(
            counts.all(|(count, share)| count.abs_diff(share) <= 1),
            "{strategy}"
        );
    }
}

#[test]
fn broker_above_its_limit_gets_only_bundles_without_load() {
    for strategy in BY_LOAD {
        for (rate, share) in [(0.1, 29..=29), (0.0, 39..=40)] {
            let bundles = (0..120).map(|n| (if n == 0 { 1_000.0 } else { rate }, n % 4));
            let mut cluster = Cluster::with_bundles(placement_of(strategy), 4, 1, bundles);
            cluster.report();
            cluster.remove(3);
            let counts = cluster.idle_counts();
            assert!(share.contains(&counts[0]), "{strategy}: {counts:?}");
        }
    }
}

#[test]
fn new_busy_tenants_are_spread_although_one_broker_has_no_idle_bundles() {
    for strategy in BY_LOAD {
        for tenants_per_report in [1, 20] {
            let bundles = (0..68).map(|n| if n < 8 { (50.0, n % 4) } else { (0.0, n % 3) });
            let mut cluster = Cluster::with_bundles(placement_of(strategy), 4, 1, bundles);
            for tenant in 0..20 {
                if tenant % tenants_per_report == 0 {
                    cluster.report();
                }
                cluster.place(bundle_of(&format!("new/n{tenant}"), 0, 1), 50.0);
            }
            assert_eq!(cluster.busy_counts(), [7; 4], "{strategy}");
        }
    }
}

#[test]
fn takeover_gives_a_hot_broker_no_bundles_of_unknown_load() {
    for strategy in BY_LOAD {
        let mut cluster = Cluster::new(placement_of(strategy), Shape::OneGiant, 4, 1);
        cluster.capacities.remove(&node(3));
        cluster.report();
        cluster.remove(3);
        assert_eq!(cluster.idle_counts(), [29, 45, 45], "{strategy}");
    }
}

#[test]
fn deploy_spreads_a_trickle_of_more_than_a_tenth_of_the_load() {
    for strategy in BY_LOAD {
        let bundles = (0..600).map(|n| (if n < 5 { 100.0 } else { 0.1 }, n % 6));
        let mut cluster = Cluster::with_bundles(placement_of(strategy), 6, 1, bundles);
        for old in 0..6 {
            cluster.capacities.insert(node(6 + old), 1_000.0);
            cluster.report();
            cluster.remove(old);
        }
        assert!(
            cluster.is_spread(),
            "{strategy}: {:?}",
            cluster.idle_counts()
        );
    }
}

/// Two brokers have one large bundle each. The others have as much load in small bundles.
#[test]
fn deploy_adds_at_most_a_fifth_of_the_average_load_to_a_busy_broker() {
    for strategy in BY_LOAD {
        for spread in [0.0, 0.004] {
            let small = (0..300).map(|n| (4.0 + spread * (f64::from(n) - 149.5), 2 + n % 2));
            let bundles = [(650.0, 0), (650.0, 1)].into_iter().chain(small);
            let mut cluster = Cluster::with_bundles(placement_of(strategy), 4, 1, bundles);
            for old in 0..4 {
                cluster.capacities.insert(node(4 + old), 1_000.0);
                cluster.report();
                cluster.remove(old);
            }
            for broker in cluster.capacities.keys() {
                let load: f64 = cluster.owned_by(broker).iter().map(|(_, rate)| rate).sum();
                // The shares can differ by one small bundle.
                assert!(load <= 650.0 + 625.0 / 5.0 + 4.0, "{strategy}: {load}");
            }
        }
    }
}

#[test]
fn payback_spreads_idle_bundles_within_its_placement_rules() {
    for places in [
        Places::default().require("name", ["node-00", "node-01"]),
        Places::default().prefer("name", ["node-00", "node-01"]),
    ] {
        let mut config = payback::Config::default();
        config.places = [(namespace("t/n0"), places)].into();
        let placement = placement_for(&PaybackPlanner::new(config).unwrap(), None).unwrap();
        let mut cluster = Cluster::new(placement, Shape::FewActive, 4, 1);
        cluster.report();
        cluster.remove(3);
        assert_eq!(cluster.idle_counts(), [44, 44, 30]);
    }
}
