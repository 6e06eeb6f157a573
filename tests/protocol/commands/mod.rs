//! Commands of applications and operators. `drain` and `close` are in `shutdown`.
//!
//! - `assign`: assigning a free bundle.
//! - `batching`: many commands at once, which share log entries.
//! - `destinations`: which brokers a command or a placement may choose.
//! - `force_and_suspend`: forced transfers and unloads, `suspend` and `resume`.
//! - `merge`: merging two bundles, by command or by the leader.
//! - `namespaces`: creating and deleting namespaces.
//! - `signals`: switching balancing off, and `undrain`.
//! - `split`: splitting a bundle, and removing the row of its parent.
//! - `stale_members`: commands at a broker whose member list lags behind the log.
//! - `transfer`: transferring and unloading a bundle.

mod assign;
mod batching;
mod destinations;
mod force_and_suspend;
mod merge;
mod namespaces;
mod signals;
mod split;
mod stale_members;
mod transfer;

use super::scene;
