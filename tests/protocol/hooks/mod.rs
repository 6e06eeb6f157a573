//! When a broker calls its hooks. The consequences of failures are in `failing_hooks`.
//!
//! - `concurrency`: the limits on hooks that run at once.
//! - `early_confirmation`: brokers that confirm an assignment before they call `acquire`.
//! - `order`: `release` ends before the next `acquire` of the same keys (I7).
//! - `timeouts`: slow and hung hooks, and the commands that wait for them.

mod concurrency;
mod early_confirmation;
mod order;
mod timeouts;

use super::scene;
