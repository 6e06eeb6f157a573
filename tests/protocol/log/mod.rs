//! How a broker follows the log.
//!
//! - `replay`: changes that a broker reads late, or from a snapshot.
//! - `versions`: raising the protocol version in a running cluster.

mod replay;
mod versions;

use super::scene;
