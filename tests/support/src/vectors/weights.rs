//! The resource weights, under Pulsar's names.

use deedbook::planner::Weights;
use serde::Deserialize;

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(default)]
pub struct WeightSettings {
    #[serde(rename = "loadBalancerCPUResourceWeight")]
    cpu: f64,
    #[serde(rename = "loadBalancerDirectMemoryResourceWeight")]
    direct_memory: f64,
    // Older releases spell both names differently.
    #[serde(rename = "loadBalancerBandwidthInResourceWeight")]
    #[serde(alias = "loadBalancerBandwithInResourceWeight")]
    bandwidth_in: f64,
    #[serde(rename = "loadBalancerBandwidthOutResourceWeight")]
    #[serde(alias = "loadBalancerBandwithOutResourceWeight")]
    bandwidth_out: f64,
}

impl Default for WeightSettings {
    fn default() -> Self {
        let Weights {
            cpu,
            direct_memory,
            bandwidth_in,
            bandwidth_out,
        } = Weights::default();
        Self {
            cpu,
            direct_memory,
            bandwidth_in,
            bandwidth_out,
        }
    }
}

impl From<WeightSettings> for Weights {
    fn from(knobs: WeightSettings) -> Self {
        Self {
            cpu: knobs.cpu,
            direct_memory: knobs.direct_memory,
            bandwidth_in: knobs.bandwidth_in,
            bandwidth_out: knobs.bandwidth_out,
        }
    }
}
