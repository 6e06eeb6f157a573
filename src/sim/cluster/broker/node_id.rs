//! The number of a process.

/// The number of a process, in the order in which they started. A broker that restarts is a new
/// process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::sim) struct NodeId(pub(in crate::sim) usize);
