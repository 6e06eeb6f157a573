//! Jobs, whose partitions run as tasks on workers.
//!
//! - `graceful_stop`: when a task may finish its item, and when it is cancelled.
//! - `lifecycle`: starting, moving and restarting tasks, and brokers that serve only some
//!   namespaces.
//! - `no_overlap`: a task stops before its successor starts, even on a busy runtime.
//! - `spreading`: how the partitions of each job are divided among its workers.

mod graceful_stop;
mod lifecycle;
mod no_overlap;
mod spreading;
