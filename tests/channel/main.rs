//! Brokers on real threads, through the API of `Channel`.
//!
//! Each folder is one subject, and its `mod.rs` says what belongs in which file. A broker's
//! decisions need no threads, and are tested in `tests/protocol`.
#![cfg(test)]

mod balancing;
mod commands;
mod examples;
mod handovers;
mod hooks;
mod jobs;
mod log;
mod routing;
mod sessions;
mod shutdown;
mod status;

// Fixtures.
mod gated_log;
mod gated_registry;
mod held_hooks;
mod runtimes;
mod setup;
