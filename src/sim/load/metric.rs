//! A metric of the application, which simulated brokers report in addition to their resources.

use crate::ids::{BundleId, KeyRange, Namespace};
use crate::planner::{BrokerLoad, BundleLoad, Metric};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An application [metric](Metric) in a scenario, such as open connections. A bundle's amount is
/// its share of `fixed`, plus `per_message` times its messages per second.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SyntheticMetric {
    /// The amount of the metric that each broker can carry. It must be greater than 0.
    pub limit: f64,
    /// The amount of the metric that each namespace has regardless of traffic. Its bundles share
    /// that amount in proportion to the sizes of their key ranges. Default: 0.
    pub fixed: BTreeMap<Namespace, f64>,
    /// For each namespace, the amount of the metric that one message per second adds to a bundle.
    /// Default: 0.
    pub per_message: BTreeMap<Namespace, f64>,
}

impl SyntheticMetric {
    pub(in crate::sim) fn is_sound(&self) -> bool {
        let mut amounts = self.fixed.values().chain(self.per_message.values());
        self.limit.is_normal()
            && self.limit > 0.0
            && amounts.all(|amount| amount.is_finite() && *amount >= 0.0)
    }

    /// Returns the percentage of a broker's limit that one unit of the metric uses.
    pub(super) fn slope(&self) -> f64 {
        100.0 / self.limit
    }

    pub(super) fn amount(&self, bundle: &BundleId, load: &BundleLoad) -> f64 {
        let for_namespace =
            |part: &BTreeMap<Namespace, f64>| *part.get(bundle.namespace()).unwrap_or(&0.0);
        let keys = bundle.range().width() as f64 / KeyRange::FULL.width() as f64;
        for_namespace(&self.fixed) * keys
            + for_namespace(&self.per_message) * load.short_term.messages()
    }

    /// Returns the metric as a broker would report it: the limit, and an amount for each bundle in
    /// `broker`.
    pub(super) fn reported(&self, broker: &BrokerLoad) -> Metric {
        let bundles = broker.bundles.iter();
        let bundles =
            bundles.map(|(id, load)| (id.clone(), self.amount(id, &load.unwrap_or_default())));
        Metric {
            limit: Some(self.limit),
            usage: None,
            bundles: bundles.collect(),
        }
    }
}
