//! The hook calls and jobs of a simulated process, including user-supplied ones.

pub(super) mod application;
pub(super) mod calls;
pub(super) mod handlers;
pub(super) mod pool;
pub(super) mod running_hook;
