//! An experiment with receiver queues in virtual time: how large they become, and what that does
//! for throughput and memory.
//!
//! The queues are the real ones. The rest is simulated: a broker that sends while it has permits,
//! the network, and a consumer that takes one message at a time and sometimes pauses. `deedbook
//! simulate --queue` runs it.

mod consumer;
mod experiment;
mod setup;

pub use setup::{Outcome, Setup};

use crate::receive::MemoryLimit;
use std::time::Duration;

/// Simulates one consumer for each of `setups`, concurrently, for `time` of virtual time. Returns
/// their results in the same order. The consumers share the memory limit, if there is one.
#[must_use]
pub fn run(
    setups: &[Setup],
    limit: Option<&MemoryLimit>,
    seed: u64,
    time: Duration,
) -> Vec<Outcome> {
    experiment::Experiment::new(setups, limit, seed, time).run()
}
