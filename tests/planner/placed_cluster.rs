//! A cluster without a log, whose bundles a placement and a strategy move.

use crate::support::{broker, bundle_of};
use deedbook::internal::placement_for;
use deedbook::planner::{
    BundleLoad, ClusterLoad, Constraints, Context, LoadReport, Mode, Placement, Resource, Settings,
    Strategy,
};
use deedbook::{BrokerId, BundleId};
use std::collections::BTreeMap;
use std::time::Duration;

/// One strategy that scores by resources, and one that also scores by all metrics.
pub(crate) const BY_LOAD: [Strategy; 2] = [Strategy::Avg, Strategy::Payback];

#[derive(Clone, Copy, Debug)]
pub(crate) enum Shape {
    Silent,
    Even,
    Zipf,
    FewActive,
    OneGiant,
    /// The idle bundles add up to as much as 15 % of the load.
    Trickle,
}

impl Shape {
    pub(crate) const ALL: [Self; 6] = [
        Self::Silent,
        Self::Even,
        Self::Zipf,
        Self::FewActive,
        Self::OneGiant,
        Self::Trickle,
    ];

    /// The messages per second of a bundle. The busiest come first.
    pub(crate) fn rate(self, rank: u32) -> f64 {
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
pub(crate) enum Source {
    TrafficAndCpu,
    /// Traffic, CPU usage, and a metric without a limit.
    All,
    /// Traffic and a metric, as from `balance_by_traffic` where it cannot measure the CPU.
    Traffic,
    /// Only a metric without a limit, as from `balance_by`.
    Gauge,
    /// Only a metric, with the broker's capacity as its limit.
    GaugeWithLimit,
}

pub(crate) fn node(number: u32) -> BrokerId {
    broker(&format!("node-{number:02}"))
}

/// The placement of a broker in a cluster that has just started.
pub(crate) fn placement_of(strategy: Strategy) -> Box<dyn Placement> {
    let mut placement = placement_outside_a_broker(strategy);
    placement.observe_established(&[]);
    placement
}

/// Returns the default placement of a strategy, without telling it the age of any broker.
pub(crate) fn placement_outside_a_broker(strategy: Strategy) -> Box<dyn Placement> {
    placement_for(&*strategy.settings(Mode::Safe).build().unwrap(), None).unwrap()
}

pub(crate) struct Cluster {
    pub(crate) placement: Box<dyn Placement>,
    pub(crate) source: Source,
    /// Whether reports omit the bundles without traffic.
    pub(crate) omits_silent: bool,
    /// The constraints for balancing. The placement does not see them.
    pub(crate) constraints: Constraints,
    /// How many messages per second each broker can handle.
    pub(crate) capacities: BTreeMap<BrokerId, f64>,
    /// The CPU usage of a broker without bundles. By default, it is small and differs between them.
    pub(crate) base_loads: BTreeMap<BrokerId, f64>,
    pub(crate) zones: BTreeMap<BrokerId, &'static str>,
    /// The rate and the owner of each bundle.
    pub(crate) bundles: BTreeMap<BundleId, (f64, BrokerId)>,
}

impl Cluster {
    /// Deals 30 bundles to each broker in turn. Nothing is reported yet.
    pub(crate) fn new(
        placement: Box<dyn Placement>,
        shape: Shape,
        brokers: u32,
        namespaces: u32,
    ) -> Self {
        let bundles = (0..30 * brokers).map(|rank| (shape.rate(rank), rank % brokers));
        Self::with_bundles(placement, brokers, namespaces, bundles)
    }

    /// Creates a cluster from the message rate and the owner of each bundle.
    pub(crate) fn with_bundles(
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
            base_loads: BTreeMap::new(),
            zones: BTreeMap::new(),
            source: Source::TrafficAndCpu,
            omits_silent: false,
            constraints: Constraints::default(),
            capacities: (0..brokers).map(|number| (node(number), 1_000.0)).collect(),
            bundles,
        }
    }

    /// Four brokers. The first two have one active bundle each, and 29 idle ones.
    pub(crate) fn at_night(strategy: Strategy) -> Self {
        Self::new(placement_of(strategy), Shape::FewActive, 4, 1)
    }

    pub(crate) fn owned_by(&self, broker: &BrokerId) -> Vec<(BundleId, f64)> {
        let owned = self
            .bundles
            .iter()
            .filter(|(_, (_, owner))| owner == broker);
        owned
            .map(|(bundle, (rate, _))| (bundle.clone(), *rate))
            .collect()
    }

    pub(crate) fn busy_counts(&self) -> Vec<usize> {
        let busy = |broker| self.owned_by(broker).len() - self.idle_count(broker);
        self.capacities.keys().map(busy).collect()
    }

    /// Counts a broker's idle bundles. It uses a fixed rate, to be independent of the placement's
    /// own threshold.
    pub(crate) fn idle_count(&self, broker: &BrokerId) -> usize {
        let owned = self.owned_by(broker);
        owned.iter().filter(|(_, rate)| *rate <= 2.0).count()
    }

    pub(crate) fn idle_counts(&self) -> Vec<usize> {
        self.capacities
            .keys()
            .map(|it| self.idle_count(it))
            .collect()
    }

    pub(crate) fn loads(&self) -> Vec<f64> {
        let load = |broker| self.owned_by(broker).iter().map(|(_, rate)| rate).sum();
        self.capacities.keys().map(load).collect()
    }

    fn reports(&self) -> (ClusterLoad, Context) {
        let mut reports = Vec::new();
        for (base, (broker, capacity)) in (1..).zip(&self.capacities) {
            let mut owned = self.owned_by(broker);
            owned.retain(|(_, rate)| *rate > 0.0 || !self.omits_silent);
            let mut report = LoadReport::new().label("name", broker.as_str());
            if let Some(zone) = self.zones.get(broker) {
                report = report.label("zone", zone);
            }
            if !matches!(self.source, Source::Gauge | Source::GaugeWithLimit) {
                for (bundle, rate) in &owned {
                    let mut each = BundleLoad::default();
                    each.short_term.message_rate_in = *rate;
                    report.load.traffic.message_rate_in += rate;
                    report.load.bundles.insert(bundle.clone(), Some(each));
                }
            }
            if matches!(self.source, Source::TrafficAndCpu | Source::All) {
                let base = self
                    .base_loads
                    .get(broker)
                    .map_or(f64::from(base), |it| *it);
                let usage = base + report.load.traffic.messages();
                report.load.cpu = Some(Resource::new(usage, *capacity));
            }
            if !matches!(self.source, Source::TrafficAndCpu) {
                report = report.amounts("load", owned);
            }
            if matches!(self.source, Source::GaugeWithLimit) {
                report = report.limit("load", *capacity);
            }
            reports.push((broker.clone(), report));
        }
        Context::split(reports)
    }

    pub(crate) fn report(&mut self) {
        let (load, context) = self.reports();
        self.placement.observe_profiles(&context.profiles);
        self.placement.observe(&load);
    }

    /// Lets a strategy balance for an hour, without a cool-down. Returns the number of moves.
    pub(crate) fn balance_for_an_hour(&mut self, strategy: Strategy) -> usize {
        let mut settings = strategy.settings(Mode::Safe);
        if let Settings::Avg(config) = &mut settings {
            // As with `balance_by_traffic`.
            config.message_rate_min = 0.0;
        }
        let mut shedder = settings.build().unwrap();
        let interval = Duration::from_secs(300);
        let mut moves = 0;
        let (mut load, mut context) = self.reports();
        for round in 1..=12 {
            (context.elapsed, context.observed) = (Some(interval), Some(round * interval));
            let plan = shedder.plan_with(&load, &self.constraints, &context);
            for planned in &plan.moves {
                self.placement.follow(&planned.bundle, Some(&planned.to));
                self.bundles.get_mut(&planned.bundle).unwrap().1 = planned.to.clone();
            }
            if !plan.moves.is_empty() {
                moves += plan.moves.len();
                (load, context) = self.reports();
            }
        }
        moves
    }

    pub(crate) fn place(&mut self, bundle: BundleId, rate: f64) -> BrokerId {
        let candidates = Vec::from_iter(self.capacities.keys().cloned());
        let owner = self.placement.place(&bundle, &candidates).unwrap();
        self.placement.follow(&bundle, Some(&owner));
        self.bundles.insert(bundle, (rate, owner.clone()));
        owner
    }

    pub(crate) fn remove(&mut self, number: u32) {
        self.capacities.remove(&node(number));
        for (bundle, rate) in self.owned_by(&node(number)) {
            self.place(bundle, rate);
        }
    }

    /// Removes brokers that crash at the same time, and places their bundles as a takeover.
    pub(crate) fn crash(&mut self, numbers: &[u32]) {
        let dead = Vec::from_iter(numbers.iter().copied().map(node));
        self.capacities.retain(|broker, _| !dead.contains(broker));
        for broker in &dead {
            for (bundle, rate) in self.owned_by(broker) {
                self.placement.observe_takeover(&bundle);
                self.place(bundle, rate);
            }
        }
    }

    /// Whether no broker has more than 1.3 times its share of the idle bundles.
    pub(crate) fn is_spread(&self) -> bool {
        let counts = self.idle_counts();
        let total: usize = counts.iter().sum();
        counts
            .iter()
            .all(|count| 10 * count * counts.len() <= 13 * total)
    }
}
