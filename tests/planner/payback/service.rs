//! A service that reports one metric, and carries out plans.

use crate::support::{broker, bundle_of};
use deedbook::ids::{BrokerId, BundleId};
use deedbook::planner::payback::{Config, PaybackPlanner};
use deedbook::planner::{ClusterLoad, Constraints, Context, LoadReport, Plan, Shedder, StopReason};
use std::collections::BTreeMap;

/// Each broker has a capacity of 100 sessions, so a session is a point. The first letter of its
/// name is its zone.
#[derive(Clone, Debug)]
pub(super) struct Service {
    pub(super) brokers: BTreeMap<BrokerId, BTreeMap<BundleId, f64>>,
    next: u32,
}

pub(super) fn planner(change: impl FnOnce(&mut Config)) -> PaybackPlanner {
    let mut config = Config::default();
    change(&mut config);
    PaybackPlanner::new(config).unwrap()
}

/// Returns the name of the rule that stopped a broker.
pub(super) fn rule(plan: &Plan, name: &str) -> &'static str {
    plan.brokers[&broker(name)]
        .stopped
        .as_ref()
        .map_or("gives", StopReason::rule)
}

impl Service {
    /// Brokers with these bundles of the namespace `t/n`.
    pub(super) fn new(brokers: &[(&str, &[f64])]) -> Self {
        let empty = Self {
            brokers: BTreeMap::new(),
            next: 0,
        };
        brokers.iter().fold(empty, |service, (name, sizes)| {
            service.with(name, "t/n", sizes)
        })
    }

    pub(super) fn with(mut self, name: &str, namespace: &str, sizes: &[f64]) -> Self {
        let bundles = self.brokers.entry(broker(name)).or_default();
        for size in sizes {
            bundles.insert(bundle_of(namespace, self.next, self.next + 1), *size);
            self.next += 1;
        }
        self
    }

    pub(super) fn bundles_mut(&mut self, name: &str) -> &mut BTreeMap<BundleId, f64> {
        self.brokers.get_mut(&broker(name)).unwrap()
    }

    /// Returns all reports, each after a change.
    pub(super) fn reports(
        &self,
        change: impl Fn(&str, LoadReport) -> LoadReport,
    ) -> (ClusterLoad, Context) {
        Context::split(self.brokers.iter().map(|(name, bundles)| {
            let report = LoadReport::new()
                .label("zone", &name.as_str()[..1])
                .limit("sessions", 100.0);
            (
                name.clone(),
                change(name.as_str(), report.amounts("sessions", bundles.clone())),
            )
        }))
    }

    pub(super) fn round(&mut self, shedder: &mut dyn Shedder) -> Plan {
        self.round_by(shedder, &self.reports(|_, report| report))
    }

    pub(super) fn round_by(
        &mut self,
        shedder: &mut dyn Shedder,
        (load, context): &(ClusterLoad, Context),
    ) -> Plan {
        let plan = shedder.plan_with(load, &Constraints::default(), context);
        for one in &plan.moves {
            let size = self
                .bundles_mut(one.from.as_str())
                .remove(&one.bundle)
                .unwrap();
            self.bundles_mut(one.to.as_str())
                .insert(one.bundle.clone(), size);
        }
        plan
    }

    /// Returns the sessions of each broker, by name.
    pub(super) fn sums(&self) -> Vec<f64> {
        self.brokers
            .values()
            .map(|bundles| bundles.values().sum())
            .collect()
    }

    /// Returns how many bundles of a namespace each broker has.
    pub(super) fn counts(&self, namespace: &str) -> Vec<usize> {
        let is_of = |bundle: &&BundleId| bundle.namespace().as_str() == namespace;
        self.brokers
            .values()
            .map(|bundles| bundles.keys().filter(is_of).count())
            .collect()
    }
}
