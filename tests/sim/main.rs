//! Whole clusters in virtual time, from fixed seeds.
#![cfg(test)]

mod async_hooks;
mod cluster_run;
mod deploys;
mod exhaustive;
mod fast_run;
mod hook_faults;
mod receiver_queues;
mod sick_brokers;
mod simulation;
mod slow_moves;
mod tail_loss;
mod testing_cluster;

use deedbook_test_support::fixtures::cases;
