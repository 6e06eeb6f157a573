//! The faults of brokers, connections, hooks and the disk, and their injection.

pub(super) mod active;
pub(super) mod broken_hooks;
pub(super) mod disk;
pub(super) mod disk_faults;
pub(super) mod hook_fault;
pub(super) mod injection;
pub(super) mod kinds;
pub(super) mod permanent;
pub(super) mod tail_loss;
