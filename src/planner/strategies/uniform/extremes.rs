//! Finds the busiest and the idlest broker, with the arithmetic of the reference.

use crate::ids::BrokerId;
use crate::planner::{BrokerLoad, Measure};

/// The reference starts its search for the least traffic here, so it never finds a broker with
/// more.
const LEAST_START: f64 = i32::MAX as f64;
/// Traffic this close to zero counts as one.
const NEAR_ZERO: f64 = 1e-6;

/// The most and the least traffic of all brokers; ties are broken by name.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extremes<'a> {
    pub(super) measure: Measure,
    pub(super) busiest: Option<(&'a BrokerId, &'a BrokerLoad)>,
    /// Per second.
    pub(super) most: f64,
    /// Per second; never zero.
    pub(super) least: f64,
}

impl<'a> Extremes<'a> {
    pub(super) fn new(
        brokers: impl Iterator<Item = (&'a BrokerId, &'a BrokerLoad)>,
        measure: Measure,
    ) -> Self {
        let mut extremes = Self {
            measure,
            busiest: None,
            most: -1.0,
            least: LEAST_START,
        };
        for broker in brokers {
            let traffic = measure.of(&broker.1.traffic);
            if traffic > extremes.most {
                extremes.most = traffic;
                extremes.busiest = Some(broker);
            }
            if traffic < extremes.least {
                extremes.least = traffic;
            }
        }
        if extremes.least.abs() <= NEAR_ZERO {
            extremes.least = 1.0;
        }
        extremes
    }

    /// Returns by how many percent the most exceeds the least.
    pub(super) fn percent(&self) -> f64 {
        (self.most - self.least) * 100.0 / self.least
    }

    /// Returns the most divided by the least.
    pub(super) fn factor(&self) -> f64 {
        self.most / self.least
    }

    /// Returns a share of the difference. The reference keeps it in 32 bits.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the reference truncates it to an integer, saturating"
    )]
    pub(super) fn share(&self, ratio: f64) -> i32 {
        ((self.most - self.least) * ratio) as i32
    }
}
