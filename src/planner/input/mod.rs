//! The input of a round: load reports, constraints and context.

pub(super) mod avoided;
pub(super) mod constraints;
pub(super) mod context;
pub(super) mod load;
pub(super) mod mode;
pub(super) mod newcomers;
pub(crate) mod profile;
pub(super) mod score;
pub(super) mod smoother;
pub(super) mod traffic;
