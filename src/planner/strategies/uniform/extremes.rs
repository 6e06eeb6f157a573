//! Finds the busiest and the idlest broker, with the arithmetic of Apache Pulsar.

use crate::ids::BrokerId;
use crate::planner::{BrokerLoad, Measure};

/// The value at which Apache Pulsar starts its search for the least traffic. The result is
/// therefore never higher.
const LEAST_START: f64 = i32::MAX as f64;
/// If the least traffic is this close to zero, it is replaced with 1, to avoid dividing by zero.
const NEAR_ZERO: f64 = 1e-6;

/// The most and the least traffic of all brokers; ties are broken by name.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extremes<'a> {
    pub(super) measure: Measure,
    pub(super) busiest: Option<(&'a BrokerId, &'a BrokerLoad)>,
    /// The traffic of the busiest broker, in messages or bytes per second.
    pub(super) most: f64,
    /// The traffic of the idlest broker, in messages or bytes per second. Zero is replaced with 1.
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

    /// Returns by how many percent the busiest broker's traffic exceeds the idlest one's.
    pub(super) fn percent(&self) -> f64 {
        (self.most - self.least) * 100.0 / self.least
    }

    /// Returns the busiest broker's traffic divided by the idlest one's.
    pub(super) fn factor(&self) -> f64 {
        self.most / self.least
    }

    /// Returns `ratio` times the difference between the most and the least traffic, truncated to 32
    /// bits as in Apache Pulsar.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the reference truncates it to an integer, saturating"
    )]
    pub(super) fn share(&self, ratio: f64) -> i32 {
        ((self.most - self.least) * ratio) as i32
    }
}
