//! Runs scenarios, round by round, and records how a strategy handles them.
//!
//! Both runs share the leader's own loop, the load model, the table and its rules.
//! They differ in the brokers:
//!
//! | run | brokers | use |
//! | --- | --- | --- |
//! | [`ClusterRun`] | the whole simulated cluster, with protocol, network and log | one strategy, in detail |
//! | [`FastRun`] | only the table that they would write | many strategies and seeds |
//!
//! Without random choices, both decide the same.

mod brokers;
mod cluster_run;
mod counting;
mod fast_brokers;
mod fast_run;
mod fast_table;
mod leader;
mod loads;
mod outage;
mod real_brokers;
mod recorder;
mod recording;
mod reporter;
mod results;
mod round_loop;
mod scripted_hooks;
mod slow_moves;

pub use cluster_run::ClusterRun;
pub use fast_run::FastRun;
pub use real_brokers::Error;
pub use results::{Compacted, Ending, Round};
