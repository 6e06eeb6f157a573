//! The ID of a simulated process.

/// The ID of a simulated process. Processes are numbered in the order in which they start. A broker
/// that restarts is a new process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::sim) struct NodeId(pub(in crate::sim) usize);
