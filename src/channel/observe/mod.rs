//! What programs and operators can see of a broker.

pub(super) mod checked_loads;
pub(crate) mod failures;
pub(super) mod follower;
pub(crate) mod health;
pub(super) mod health_reporter;
pub(super) mod metrics;
pub(super) mod problems;
pub(super) mod status;
pub(super) mod subscription;
pub(crate) mod trace;
mod unassignable;
