//! A cluster that reports noisy load and carries out the plans of a strategy.

use crate::support::load::{broker, bundle, bundle_load, bytes, messages};
use deedbook::ids::BrokerId;
use deedbook::planner::{
    BrokerLoad, ClusterLoad, Constraints, Context, Mode, Plan, Resource, Shedder, Strategy,
};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::time::Duration;

pub(super) const MINUTE: Duration = Duration::from_secs(60);

pub(super) fn pick<T: Copy>(rng: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices[rng.next_u32() as usize % choices.len()]
}

/// The factor by which all load is multiplied in a given minute.
pub(super) type Cycle = fn(u64) -> f64;

pub(super) struct Machine {
    pub(super) id: BrokerId,
    pub(super) capacity: f64,
    /// What other programs use.
    pub(super) background: f64,
    /// Whether the machine's report is missing.
    pub(super) is_silent: bool,
    /// A second resource, which no bundle uses.
    pub(super) bandwidth: Option<Resource>,
}

pub(super) struct Bundle {
    pub(super) owner: usize,
    /// The bundle's load without noise and bursts.
    pub(super) load: f64,
    pub(super) bytes_per_message: f64,
    /// When the bundle's cool-down ends.
    pub(super) movable_at: Duration,
    /// The factor by which noise, bursts and the cycle multiply the bundle's load in this minute.
    factor: f64,
}

pub(super) struct Cluster {
    pub(super) machines: Vec<Machine>,
    pub(super) bundles: Vec<Bundle>,
    /// Each bundle varies by up to this share of its load.
    pub(super) noise: f64,
    /// The share of minutes in which a bundle is five times as busy.
    pub(super) burst_chance: f64,
    pub(super) cycle: Cycle,
    /// Whether brokers measure at different times, so that some see a jump sooner than others.
    pub(super) is_staggered: bool,
    /// Whether a machine handles, and so reports, no more than its capacity.
    pub(super) saturates: bool,
    pub(super) interval: Duration,
    pub(super) cool_down: Duration,
    pub(super) constraints: Constraints,
    pub(super) now: Duration,
    /// The share of all load that has moved.
    pub(super) moved: f64,
    shedder: Box<dyn Shedder>,
    elected_at: Duration,
    /// The time of the last round. A broker that leads again still knows that of its previous term.
    last_round: Option<Duration>,
    rng: ChaCha8Rng,
}

impl Cluster {
    pub(super) fn new(strategy: Strategy, seed: u64) -> Self {
        Self {
            machines: Vec::new(),
            bundles: Vec::new(),
            noise: 0.0,
            burst_chance: 0.0,
            cycle: |_| 1.0,
            is_staggered: false,
            saturates: false,
            interval: MINUTE,
            cool_down: 30 * MINUTE,
            constraints: Constraints::default(),
            now: Duration::ZERO,
            moved: 0.0,
            shedder: strategy.settings(Mode::Safe).build().unwrap(),
            elected_at: Duration::ZERO,
            last_round: None,
            rng: ChaCha8Rng::seed_from_u64(seed),
        }
    }

    /// Draws machines of different sizes that all have the same score.
    pub(super) fn even(strategy: Strategy, points: f64, rng: &mut ChaCha8Rng) -> Self {
        let mut cluster = Self::new(strategy, rng.next_u64());
        cluster.interval = pick(rng, &[MINUTE / 6, MINUTE, 5 * MINUTE]);
        cluster.cool_down = pick(rng, &[Duration::ZERO, 30 * MINUTE]);
        for _ in 0..pick(rng, &[3, 4, 7]) {
            let capacity = pick(rng, &[100.0, 100.0, 300.0]);
            let count = pick(rng, &[12, 20]);
            let each = points / 100.0 * capacity / count as f64;
            cluster.add(capacity, &vec![each; count]);
        }
        cluster
    }

    pub(super) fn add(&mut self, capacity: f64, loads: &[f64]) {
        let owner = self.machines.len();
        self.machines.push(Machine {
            id: broker(&format!("b{owner:02}")),
            capacity,
            background: 0.0,
            is_silent: false,
            bandwidth: None,
        });
        self.bundles.extend(loads.iter().map(|&load| Bundle {
            owner,
            load,
            bytes_per_message: 0.0,
            movable_at: Duration::ZERO,
            factor: 1.0,
        }));
    }

    pub(super) fn bundles_of(&mut self, owner: usize) -> impl Iterator<Item = &mut Bundle> {
        self.bundles
            .iter_mut()
            .filter(move |bundle| bundle.owner == owner)
    }

    /// The score of each machine without noise and bursts.
    pub(super) fn scores(&self) -> Vec<f64> {
        let score = |(index, machine): (usize, &Machine)| {
            let own = self.bundles.iter().filter(|bundle| bundle.owner == index);
            let usage = machine.background + own.map(|bundle| bundle.load).sum::<f64>();
            100.0 * usage / machine.capacity
        };
        self.machines.iter().enumerate().map(score).collect()
    }

    /// Replaces the leader by one that has no history.
    pub(super) fn elect(&mut self, shedder: Box<dyn Shedder>) {
        self.shedder = shedder;
        self.elected_at = self.now;
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.round();
        }
    }

    pub(super) fn round(&mut self) -> Plan {
        // Brokers measure once a minute, however often the leader plans.
        if self.now.as_secs().is_multiple_of(60) {
            self.measure();
        }
        let mut context = Context::default();
        context.elapsed = self.last_round.map(|last| self.now.saturating_sub(last));
        self.last_round = Some(self.now);
        context.observed = Some(self.now.saturating_sub(self.elected_at));
        context.equalizes_scores = true;
        let reports = self.reports();
        let plan = self
            .shedder
            .plan_with(&reports, &self.constraints, &context);

        let total: f64 = self.bundles.iter().map(|bundle| bundle.load).sum();
        for planned in &plan.moves {
            let bundle = &mut self.bundles[planned.bundle.range().lower() as usize];
            let destination = self
                .machines
                .iter()
                .position(|machine| machine.id == planned.to);
            bundle.owner = destination.unwrap();
            bundle.movable_at = self.now + self.cool_down;
            self.moved += bundle.load / total;
        }
        self.now += self.interval;
        plan
    }

    fn measure(&mut self) {
        let minute = self.now.as_secs() / 60;
        let present = (self.cycle)(minute);
        let previous = (self.cycle)(minute.saturating_sub(1));
        let mut random = || f64::from(self.rng.next_u32()) / f64::from(u32::MAX);
        for bundle in &mut self.bundles {
            bundle.factor = 1.0 + self.noise * (2.0 * random() - 1.0);
            if random() < self.burst_chance {
                bundle.factor *= 5.0;
            }
            let lag = if self.is_staggered {
                bundle.owner as f64 / self.machines.len() as f64
            } else {
                0.0
            };
            bundle.factor *= present + lag * (previous - present);
        }
    }

    pub(super) fn reports(&self) -> ClusterLoad {
        let mut load = ClusterLoad::default();
        for (owner, machine) in self.machines.iter().enumerate() {
            let mut report = BrokerLoad::default();
            let mut usage = machine.background;
            for (index, own) in (0..)
                .zip(&self.bundles)
                .filter(|(_, own)| own.owner == owner)
            {
                let rate = 1000.0 * own.load * own.factor;
                let traffic = messages(rate) + bytes(rate * own.bytes_per_message);
                usage += own.load * own.factor;
                report.traffic = report.traffic + traffic;
                report.bundles.insert(bundle(index), bundle_load(traffic));
                if self.now < own.movable_at {
                    load.recently_moved.insert(bundle(index));
                }
            }
            if self.saturates && usage > machine.capacity {
                let handled = machine.capacity / usage;
                report.traffic = report.traffic * handled;
                for load in report.bundles.values_mut().flatten() {
                    load.short_term = load.short_term * handled;
                }
                usage = machine.capacity;
            }
            report.cpu = Some(Resource::new(usage, machine.capacity));
            report.bandwidth_out = machine.bandwidth;
            if !machine.is_silent {
                load.brokers.insert(machine.id.clone(), report);
            }
        }
        load
    }
}
