//! Finding the broker that serves a key.
//!
//! - `expired_lease`: lookups at a broker whose lease is in doubt.
//! - `lookups`: lookups and `is_mine` in each state of a bundle.

mod expired_lease;
mod lookups;

use super::scene;
