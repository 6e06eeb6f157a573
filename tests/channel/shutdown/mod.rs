//! Brokers that give up their bundles, by `close` or after a failure.
//!
//! - `close`: the flushes, the report and the lookups of a closing broker.
//! - `stepping_aside`: the releases of a broker that is unhealthy or has to leave.

mod close;
mod stepping_aside;
