//! The balancer's loop: planned moves and automatic splits.
//!
//! - `auto_split`: splits that a strategy plans; the command itself is in `commands::split`.
//! - `disruptions`: surge deploys, crash loops, changed constraints and bundles that cannot be
//!   opened.
//! - `incomplete_reports`: load reports that omit bundles of their broker.
//! - `rolling_restarts`: when balancing pauses and resumes after brokers join or leave.
//! - `rounds`: when a round runs, which reports it uses, and the limits on its moves.
//! - `stalled_offers`: planned moves whose `prepare` is slow or hangs.

mod auto_split;
mod disruptions;
mod incomplete_reports;
mod rolling_restarts;
mod rounds;
mod stalled_offers;

use super::scene;
