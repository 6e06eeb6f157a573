//! A metric of the application, which simulated brokers report in addition to their resources.

use crate::ids::{BundleId, KeyRange, Namespace};
use crate::planner::{BrokerLoad, BundleLoad, Metric};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A [metric](Metric) of a scenario. A bundle carries the sum of its two parts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SyntheticMetric {
    /// The capacity of each broker; more than 0.
    pub limit: f64,
    /// The amount of a namespace, which its bundles share by their keys. Default: 0.
    pub fixed: BTreeMap<Namespace, f64>,
    /// By namespace, the amount for each message per second. Default: 0.
    pub per_message: BTreeMap<Namespace, f64>,
}

impl SyntheticMetric {
    pub(in crate::sim) fn is_sound(&self) -> bool {
        let mut amounts = self.fixed.values().chain(self.per_message.values());
        self.limit.is_normal()
            && self.limit > 0.0
            && amounts.all(|amount| amount.is_finite() && *amount >= 0.0)
    }

    /// The points per unit.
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

    /// What a broker with this load reports.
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
