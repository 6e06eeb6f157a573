//! What the scores of a plan are made of.

use deedbook::planner::{ClusterLoad, Settings, Weights};

/// The weights that a strategy gives to the resources.
pub(super) fn weights(settings: &Settings) -> Weights {
    match settings {
        Settings::Avg(config) => config.weights,
        Settings::Global(config) => config.avg.weights,
        Settings::Threshold(config) => config.weights,
        Settings::Overload(config) => config.weights,
        Settings::Transfer(config) => config.weights,
        _ => Weights::default(),
    }
}

/// Whether any broker reports the usage of a resource.
pub(super) fn has_resources(load: &ClusterLoad) -> bool {
    load.brokers.values().any(|broker| {
        let bandwidth = broker.bandwidth_in.or(broker.bandwidth_out);
        broker.cpu.or(broker.direct_memory).or(bandwidth).is_some()
    })
}
