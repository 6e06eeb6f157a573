//! What the cluster does about hooks that fail, hang or crash their broker.
//!
//! - `blame`: which failures count against a broker, and when they expire.
//! - `broker_avoidance`: a failing broker gets only probes until one succeeds.
//! - `broker_avoidance_limits`: cases in which avoiding a broker must not block other work.
//! - `broker_windows`: how many bundles a failing or restarted broker gets at once, and that all
//!   brokers agree on this, also after a snapshot.
//! - `bundle_retries`: a failed bundle is retried on other brokers, with backoff.
//! - `overlapping_faults`: a failure during another fault, a drain or a forced command.
//! - `permanent_faults`: a bundle finds a working broker although a fault never ends (I11).
//! - `slowly_failing_tasks`: tasks of a job that fail only after a delay.

mod blame;
mod broker_avoidance;
mod broker_avoidance_limits;
mod broker_windows;
mod bundle_retries;
mod overlapping_faults;
mod permanent_faults;
mod slowly_failing_tasks;

use super::scene;
