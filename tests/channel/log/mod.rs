//! How a broker reads and writes the log, and passes changes on.
//!
//! - `lagging`: a broker that is behind the log, and `refresh`.
//! - `storage`: a broker on the file log, and the format of the leader's snapshots.
//! - `subscriptions`: subscribers to the table, at any speed.

mod lagging;
mod storage;
mod subscriptions;
