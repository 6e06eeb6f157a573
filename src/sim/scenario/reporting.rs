//! How brokers report their load to the leader.

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How brokers report their load. Default: each round sees the true load. Brokers that report at an
/// interval add smoothed values, as those of Apache Pulsar do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Reporting {
    /// How often each broker reports. Default 0: each round sees the true load.
    #[serde(with = "humantime_serde")]
    pub interval: Duration,
    /// The time of all brokers' first periodic report, since the start of the scenario. Further
    /// reports follow every `interval`. A broker also reports as soon as it starts. Default: each
    /// broker has an offset of its own.
    #[serde(with = "humantime_serde")]
    pub offset: Option<Duration>,
    /// How long a report takes to arrive. Default: 0.
    #[serde(with = "humantime_serde")]
    pub delay: Duration,
    /// The percentage of reports that get lost. Default: 0.
    pub loss_percent: f64,
    /// The standard deviation of the random error in reported resource usage, in percent of the
    /// true usage. Default: 0.
    pub noise_percent: f64,
    /// The step to which the usage of a resource is rounded, in percent of its limit. Default 0:
    /// not rounded.
    pub rounded_to_percent: f64,
}
