//! The output of a round: the plan, the findings, and the reasons for both.

pub(super) mod effect;
pub(super) mod explain;
pub(super) mod findings;
pub(super) mod plan;
pub(super) mod reason;
