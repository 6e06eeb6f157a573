//! Brokers that give up their bundles, by `drain`, by `close` or after a failure.
//!
//! - `close`: the graceful shutdown of one broker.
//! - `drain`: draining a broker that keeps running.
//! - `full_stop`: brokers that close together are not recorded as failing.
//! - `last_resort`: a drained broker serves what no other broker can take.
//! - `offer_batches`: brokers that leave together offer their bundles in batches.
//! - `stepping_aside`: a broker releases its bundles before it ends its session.

mod close;
mod drain;
mod full_stop;
mod last_resort;
mod offer_batches;
mod stepping_aside;

use super::scene;
