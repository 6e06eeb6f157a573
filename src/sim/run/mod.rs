//! Runs scenarios, round by round, and records how a strategy handles them.
//!
//! Both kinds of run use the leader's real balancing loop, the load model, the table and its rules.
//! They differ in the brokers:
//!
//! | run | brokers | use |
//! | --- | --- | --- |
//! | [`ClusterRun`] | the whole simulated cluster, with protocol, network and log | one strategy, in detail |
//! | [`FastRun`] | only the table that they would write | many strategies and seeds |
//!
//! Both make the same decisions, except where a choice is random.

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
