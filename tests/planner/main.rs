//! What the planner decides: shedding, placement, constraints and splits, by cases worked out by
//! hand and by clusters generated from seeds.
#![cfg(test)]

mod avg_shedder;
mod budgets;
mod by_count;
mod constraints;
mod default_placement;
mod documented_examples;
mod explanations;
mod global_planner;
mod idle_bundles;
mod known_faults;
mod measured_cpu;
mod new_tenants;
mod noisy_load;
mod payback;
mod placed_cluster;
mod placement_constraints;
mod placement_names;
mod placement_properties;
mod placements;
mod placing;
mod safe_modes;
mod safe_shedders;
mod smoothed_loads;
mod splits;
mod successors;

use deedbook::planner::Strategy;
use deedbook_test_support::fixtures as support;

fn every_strategy() -> impl Iterator<Item = Strategy> {
    Strategy::all().chain([Strategy::Count])
}
