//! The hook calls and jobs of a process, including those of an embedder.

pub(super) mod application;
pub(super) mod calls;
pub(super) mod handlers;
pub(super) mod pool;
pub(super) mod running_hook;
