//! Sessions, leases, and the takeover of a dead broker's bundles.
//!
//! - `cold_start`: the first brokers of a stopped cluster share its bundles.
//! - `engine_outages`: all brokers lose the engine at once.
//! - `leader_cleanup`: which bundles the leader reassigns, and which it leaves alone.
//! - `lifecycle`: a broker registers, loses its session, restarts or is replaced.
//! - `system_bundles`: bundles of system namespaces are taken over last.
//! - `takeover_timing`: a takeover is quick, but never overlaps the former owner.

mod cold_start;
mod engine_outages;
mod leader_cleanup;
mod lifecycle;
mod system_bundles;
mod takeover_timing;

use super::scene;
