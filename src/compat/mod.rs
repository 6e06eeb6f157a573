//! Names and shapes of earlier releases, implemented on top of the current ones.
//!
//! Other modules only re-export from here, under the old paths. Nothing else depends on it, except
//! that the simulator also runs brokers with the earlier behavior.

mod behavior;
mod channel;
pub(crate) mod protocol;
pub(crate) mod renamed;
#[cfg(feature = "sim")]
mod sim;
