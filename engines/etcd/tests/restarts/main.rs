//! Brokers in three processes on one etcd are drained, stopped, killed and upgraded under load.
//!
//! `scripts/upgrade` runs the measurements in [`pauses`]. No test fails because of a time.
#![cfg(test)]

mod broker;
#[allow(dead_code, reason = "fences are always checked here")]
#[path = "../../../../examples/kv/storage.rs"]
mod kv;
mod mixed;
mod pauses;
mod process;
#[path = "../../examples/remote/mod.rs"]
mod remote;
#[path = "../../examples/tokio_axum.rs"]
mod service;
mod supervisor;
mod topics;
