//! The tenants of each scene.

pub(crate) const BROKERS: usize = 4;
pub(crate) const TENANTS: usize = 24;

/// The number of costly, failing or polling tenants. They have the lowest tenant numbers.
pub(crate) const UNUSUAL_TENANTS: usize = TENANTS / 4;

/// The requests per second of all tenants.
pub(crate) const RATE: f64 = 120.0;

/// The CPU capacity that each broker reports, in cores.
pub(crate) const CORES: f64 = 0.15;

/// The share of the cluster's capacity that the handlers use.
const USAGE: f64 = 0.4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scene {
    Equal,
    Costs,
    Slow,
    Hangs,
    Fails,
    Outage,
    Tenants,
    Polls,
}

#[derive(Clone, Copy)]
pub(crate) struct Tenant {
    pub(crate) number: usize,
    pub(crate) first_broker: usize,
    /// Requests per second.
    pub(crate) rate: f64,
    /// The CPU time of one request, in seconds.
    pub(crate) cost: f64,
}

/// A linear congruential generator.
pub(crate) struct Random(u64);

impl Random {
    pub(crate) const fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    /// A number from 0 up to 1.
    pub(crate) fn unit(&mut self) -> f64 {
        let product = self.0.wrapping_mul(6_364_136_223_846_793_005);
        self.0 = product.wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 11) as f64 / (1_u64 << 53) as f64
    }

    pub(crate) fn below(&mut self, end: usize) -> usize {
        (self.unit() * end as f64) as usize
    }
}

impl Scene {
    pub(crate) fn named(name: &str) -> Option<Self> {
        use Scene::*;
        let all = [Equal, Costs, Slow, Hangs, Fails, Outage, Tenants, Polls];
        all.into_iter().find(|scene| scene.name() == name)
    }

    pub(crate) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    pub(crate) const fn has_fault(self) -> bool {
        !matches!(self, Self::Equal | Self::Costs)
    }

    pub(crate) const fn affects(self, broker: usize) -> bool {
        broker == BROKERS - 1 || !matches!(self, Self::Slow | Self::Hangs | Self::Fails)
    }

    pub(crate) fn tenants(self, random: &mut Random) -> Vec<Tenant> {
        let shapes = Vec::from_iter((0..TENANTS).map(|number| match self {
            Self::Costs if number < UNUSUAL_TENANTS => (0.3, 20.0 + 60.0 * random.unit()),
            Self::Costs | Self::Equal => (0.5 + 1.5 * random.unit(), 1.0),
            _ => (1.0, 1.0),
        }));
        let rates: f64 = shapes.iter().map(|(rate, _)| rate).sum();
        let work: f64 = shapes.iter().map(|(rate, cost)| rate * cost).sum();
        let average_cost = USAGE * CORES * BROKERS as f64 / RATE;
        let tenant = |(number, (rate, cost))| Tenant {
            number,
            first_broker: match self.has_fault() {
                true => number * BROKERS / TENANTS,
                false => random.below(BROKERS - 1),
            },
            rate: RATE * rate / rates,
            cost: average_cost * cost * rates / work,
        };
        shapes.into_iter().enumerate().map(tenant).collect()
    }
}
