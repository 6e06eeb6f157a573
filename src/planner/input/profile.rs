//! What a broker reports in addition to the five resources: its metrics, its labels, and move
//! costs.

use crate::ids::{BrokerId, BundleId, deserialize_bundle_map};
use crate::planner::BrokerLoad;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The name of the metric that [`balance_by`](crate::channel::Builder::balance_by) reports.
pub(crate) const MEASURED_METRIC: &str = "load";

/// The label that marks a report of [`balance_by_cpu`](crate::channel::Builder::balance_by_cpu),
/// whose metric `load` divides its CPU usage among its bundles. The label is stored in load
/// reports, so it must not change.
pub const CPU_METER_LABEL: &str = "deedbook.cpu";

/// The location or type of a broker, such as `zone` = `eu-1a`.
pub type Labels = BTreeMap<String, String>;

/// The profile of each broker that has one.
pub type Profiles = BTreeMap<BrokerId, Arc<Profile>>;

/// What a broker reports in addition to its [`BrokerLoad`]. [`LoadReport`] builds both.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Profile {
    /// The broker's labels, such as its zone.
    pub labels: Labels,
    /// The application's metrics, by name.
    pub metrics: BTreeMap<String, Metric>,
    /// The cost of moving each bundle, in seconds: state to load, clients to reconnect.
    #[serde(deserialize_with = "deserialize_bundle_map")]
    pub move_seconds: BTreeMap<BundleId, f64>,
}

/// One of the application's metrics on one broker, in a unit that all brokers share.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Metric {
    /// The broker's capacity. Default: the average limit of the brokers that report one. If no
    /// broker has a limit, the average broker scores 50 points.
    pub limit: Option<f64>,
    /// The usage of the whole broker. Default: the sum of its bundles.
    pub usage: Option<f64>,
    /// Each bundle's contribution to the metric. If no broker lists any, bundles share the usage by
    /// their traffic or, without traffic, equally.
    #[serde(deserialize_with = "deserialize_bundle_map")]
    pub bundles: BTreeMap<BundleId, f64>,
}

/// Everything that one broker reports.
///
/// # Examples
///
/// ```
/// use deedbook::planner::LoadReport;
///
/// let bundle = "acme/chat/0x00000000_0xffffffff".parse()?;
/// let report = LoadReport::new()
///     .label("zone", "eu-1a")
///     .limit("connections", 10_000.0)
///     .amounts("connections", [(bundle, 700.0)]);
/// assert_eq!(report.load.bundles.len(), 1);
/// # Ok::<(), deedbook::ids::Error>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
#[must_use]
pub struct LoadReport {
    /// The five resources, the traffic, and the bundles that the broker owns.
    pub load: BrokerLoad,
    /// The broker's labels, application metrics and move costs.
    pub profile: Profile,
}

impl Profile {
    /// Returns the CPU usage of each bundle in cores, if the broker measures it.
    pub(crate) fn cpu_by_bundle(&self) -> Option<&Metric> {
        self.labels.get(CPU_METER_LABEL)?;
        self.metrics.get(MEASURED_METRIC)
    }
}

impl From<BrokerLoad> for LoadReport {
    fn from(load: BrokerLoad) -> Self {
        let profile = Profile::default();
        Self { load, profile }
    }
}

impl LoadReport {
    /// Creates an empty report.
    pub fn new() -> Self {
        Self::default()
    }

    /// Gives the broker a label.
    pub fn label(mut self, key: &str, value: &str) -> Self {
        self.profile.labels.insert(key.into(), value.into());
        self
    }

    /// Sets each bundle's amount of a metric, and lists the bundles as the broker's own.
    pub fn amounts(
        mut self,
        name: &str,
        by_bundle: impl IntoIterator<Item = (BundleId, f64)>,
    ) -> Self {
        let metric = self.profile.metrics.entry(name.into()).or_default();
        for (bundle, amount) in by_bundle {
            self.load.bundles.entry(bundle.clone()).or_default();
            metric.bundles.insert(bundle, amount);
        }
        self
    }

    /// Sets the [limit](Metric::limit) of a metric.
    pub fn limit(mut self, name: &str, limit: f64) -> Self {
        self.profile.metrics.entry(name.into()).or_default().limit = Some(limit);
        self
    }

    /// Sets the [usage](Metric::usage) of a metric.
    pub fn usage(mut self, name: &str, usage: f64) -> Self {
        self.profile.metrics.entry(name.into()).or_default().usage = Some(usage);
        self
    }

    /// Sets the cost of moving a bundle: for how long the move disrupts it.
    pub fn move_cost(mut self, bundle: BundleId, cost: Duration) -> Self {
        self.profile.move_seconds.insert(bundle, cost.as_secs_f64());
        self
    }
}
