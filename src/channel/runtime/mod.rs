//! The threads and queues that drive the protocol.

pub(super) mod compaction;
pub(super) mod core;
pub(super) mod deferred;
pub(super) mod driver;
pub(super) mod effects;
pub(super) mod health_check;
pub(super) mod lease;
pub(super) mod listeners;
pub(super) mod progress;
pub(super) mod queue;
pub(super) mod registry_calls;
pub(super) mod replies;
pub(super) mod shutdown;
pub(super) mod spawn;
pub(super) mod tail;
pub(super) mod threads;
