//! Log compaction: replays the log to a fixed position, writes the result as a snapshot, publishes
//! the snapshot, and only then trims the entries that it covers.
//!
//! It builds on the [`table`](crate::table), whose fold it shares with every reader, and on
//! [`snapshot`](crate::snapshot). An [`Attempt`] is a state machine that does a bounded amount of
//! work per call. A [`Compactor`] is the thread that drives it. A [`Policy`] decides when to
//! compact. A failed or abandoned attempt leaves nothing visible, and the horizon never decreases
//! (invariant I10).

mod attempt;
mod error;
mod policy;
mod worker;

pub use attempt::{Attempt, Config, End, Progress, Report};
pub use error::Error;
pub use policy::{Counters, Policy, Reason};
pub use worker::Compactor;
