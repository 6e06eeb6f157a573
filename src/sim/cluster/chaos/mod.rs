//! A chaos run and its phases.

pub(super) mod liveness;
pub(super) mod lookups;
pub(super) mod maintenance;
pub(super) mod run;
