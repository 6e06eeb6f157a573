//! What the strategies share: legality of moves, projected load and safety rules.

pub(super) mod candidates;
pub(super) mod demand;
pub(super) mod draft;
pub(super) mod guard;
mod idle_spread;
pub(super) mod kept_bundles;
pub(super) mod legality;
pub(super) mod metric_load;
pub(super) mod model;
pub(super) mod projection;
pub(super) mod rebalancer;
pub(super) mod rules;
pub(super) mod thresholds;
pub(super) mod unsettled;
pub(super) mod worth;
