//! Joining a cluster, and keeping or losing a session.
//!
//! - `readiness`: brokers that are starting, unhealthy or blocked.
//! - `slow_registry`: registry calls that outlast their retry interval.
//! - `witness`: the proof that a process on the same host has exited.

mod readiness;
mod slow_registry;
#[cfg(target_os = "linux")]
mod witness;
