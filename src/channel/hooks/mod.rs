//! The embedder's hooks, and how they are called.

pub(super) mod async_handler;
pub(super) mod cancellations;
pub(crate) mod claim_first;
pub(super) mod dispatch;
pub(super) mod failed_hooks;
pub(super) mod handler;
pub(super) mod hook_run;
pub(super) mod releases;
pub(crate) mod scope;
pub(super) mod tasks;
