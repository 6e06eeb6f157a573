//! The load of single bundles, as their brokers report it.

use crate::text::rate;
use deedbook::ids::BundleId;
use deedbook::internal::CPU_METER_LABEL;
use deedbook::planner::Profile;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

/// A bundle's load, as its broker reports it in the metric named `load`. The unit is CPU cores if
/// `is_cpu` is set, and unknown otherwise.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(transparent)]
pub(super) struct BundleLoad {
    pub(super) amount: f64,
    #[serde(skip)]
    is_cpu: bool,
}

/// Whether the broker's metric `load` is its CPU usage in cores.
pub(super) fn measures_cpu(profile: &Profile) -> bool {
    profile.labels.contains_key(CPU_METER_LABEL)
}

pub(super) fn bundle_loads(profile: &Profile) -> BTreeMap<BundleId, BundleLoad> {
    let is_cpu = measures_cpu(profile);
    let metric = profile.metrics.get("load").into_iter();
    metric
        .flat_map(|metric| &metric.bundles)
        .filter(|(_, amount)| amount.is_finite())
        .map(|(bundle, &amount)| (bundle.clone(), BundleLoad { amount, is_cpu }))
        .collect()
}

/// Formats an amount of a metric whose scale is unknown. Amounts below 100 keep up to three
/// decimals.
pub(super) fn describe_amount(amount: f64) -> String {
    match amount.abs() {
        ..100.0 => ((amount * 1000.0).round() / 1000.0).to_string(),
        _ => rate(amount),
    }
}

impl fmt::Display for BundleLoad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.is_cpu {
            true => write!(f, "{:.3} cores", self.amount),
            false => f.write_str(&describe_amount(self.amount)),
        }
    }
}
