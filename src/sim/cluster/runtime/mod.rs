//! The event loop and its trace.

pub(super) mod describe;
pub(super) mod dispatch;
pub(super) mod event;
pub(super) mod trace;
