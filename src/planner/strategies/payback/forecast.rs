//! Predicts the scores of brokers, and violations of placement rules, after hypothetical moves.

use super::config::Config;
use super::placement::ByPlaces;
use crate::ids::{BrokerId, BundleId, Namespace};
use crate::planner::placement::Account;
use crate::planner::{ClusterLoad, Placement, Profiles};

/// A cluster as reported, with its metrics and placement rules, on which to try any moves: those of
/// another strategy, or those that empty a broker.
#[derive(Debug)]
pub struct Forecast(ByPlaces);

impl Forecast {
    /// Creates a forecast of the cluster as reported, with the weights and placement rules of
    /// `config`.
    #[must_use]
    pub fn new(config: Config, load: &ClusterLoad, profiles: &Profiles) -> Self {
        let mut placement = ByPlaces::new(config, None);
        placement.observe_profiles(profiles);
        placement.observe(load);
        Self(placement)
    }

    /// Returns the points of a broker's fullest resource or metric; `None` without a valid report.
    #[must_use]
    pub fn score(&self, broker: &BrokerId) -> Option<f64> {
        Some(self.account(broker)?.points())
    }

    /// Returns the points that a bundle adds to a broker, in the metric where it adds the most.
    #[must_use]
    pub fn points(&self, bundle: &BundleId, broker: &BrokerId) -> Option<f64> {
        let amounts = self.0.by_load.ledger.reported(bundle);
        Some(self.account(broker)?.points_of(amounts))
    }

    /// Returns the namespaces that break the rule `require` or `spread` on these brokers.
    #[must_use]
    pub fn misplaced(&self, brokers: &[BrokerId]) -> Vec<Namespace> {
        self.0.misplaced(brokers)
    }

    /// Returns the candidate that the strategy's placement chooses; `None` if the placement rules
    /// exclude all.
    pub fn destination(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        self.0.choose(bundle, candidates)
    }

    /// Moves a bundle between two brokers in the forecast, and updates their scores.
    pub fn shift(&mut self, bundle: &BundleId, (from, to): (&BrokerId, &BrokerId)) {
        self.0.by_load.ledger.shift(bundle, from, to);
    }

    fn account(&self, broker: &BrokerId) -> Option<&Account> {
        Some(self.0.by_load.ledger.account(broker)).filter(|account| account.is_reported)
    }
}
