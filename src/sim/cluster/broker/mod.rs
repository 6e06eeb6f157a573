//! The broker processes: their lifecycle, protocol steps, clocks and connections.

pub(super) mod health_check;
pub(super) mod lifecycle;
pub(super) mod local_clock;
pub(super) mod log_reader;
pub(super) mod messages;
pub(super) mod network;
pub(super) mod node;
pub(super) mod node_id;
pub(super) mod slow_registry;
pub(super) mod steps;
pub(super) mod witnesses;
