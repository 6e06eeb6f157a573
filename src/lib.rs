//! Shard ownership and load balancing for brokers and other sharded services.
//!
//! A *bundle* is a range of hashed keys in a namespace. This crate gives each bundle one owner at a
//! time, calls your hooks to open and close it, and moves bundles when brokers join, fail or get
//! too busy. It follows Apache Pulsar's PIP-192: every change of ownership is an entry in a
//! compacted log, and every broker validates each entry by the same rule.
//!
//! It neither moves nor replicates your data. The built-in logs serve one process; brokers on
//! several machines share PostgreSQL or etcd. Your storage must check [fencing tokens](Fence).
//!
//! ```
//! use deedbook::{Channel, Cluster, Cuts, KeyRange, Route};
//! use std::time::Duration;
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let limit = Duration::from_secs(10);
//!     let broker = Channel::join(Cluster::memory(), "broker-1:8080".parse()?).start()?;
//!     assert!(broker.wait_ready(limit));
//!
//!     let four = Cuts::even(KeyRange::FULL, 4);
//!     broker.ensure_namespace(&"acme/orders".parse()?, four).wait_result()?;
//!     let topic = "persistent://acme/orders/eu".parse()?;
//!     let route = broker.route_within(&topic, limit).wait();
//!     assert!(matches!(route, Route::Here(_)));
//!
//!     broker.close(limit).wait()?;
//!     Ok(())
//! }
//! ```
//!
//! A broker that serves something gives the builder its hooks: an [`OwnershipHandler`], or an
//! [`AsyncHandler`] on an async runtime. [`Channel::route_within`] then tells where each request
//! goes.
//!
//! # Modules
//!
//! The common types are at the root of the crate.
//!
//! **Embed**
//!
//! - [`channel`]: the handle of a broker, its hooks, and read-only followers
//! - [`ids`]: names, key ranges, and the numbers of the log's order
//! - [`pending`]: results to wait for, poll or await
//! - [`protocol::Config`]: the settings of a broker
//! - `testing`: your hooks in a simulated cluster (feature `test-util`)
//!
//! **Balance**
//!
//! - [`planner`]: which bundles should move, be split or be placed where, and why
//! - [`balance`]: rounds of planning at the leader
//!
//! **Build an engine** on another store
//!
//! - [`log`]: the trait `EventLog`, and the logs in memory and in files
//! - [`registry`]: who is alive, and who leads
//! - [`storage`] and [`clock`]: where bytes are stored, and the source of time
//! - `testing::conformance`: the contract of an engine, as tests (feature `test-util`)
//!
//! **Tools**, for programs that inspect or simulate a cluster
//!
//! - [`table`], [`state`]: the table of all bundles, and the rules that accept or reject a change
//! - [`compactor`], [`snapshot`]: log compaction
//! - [`log::file::inspect`], [`log::file::repair`]: what a log's files hold, and how to repair them
//! - [`protocol`]: the decisions of a broker, without threads and I/O
//! - [`receive`]: the queue of subscriptions, for streams of your own
//! - [`pulsar`]: load reports and ownership logs of Apache Pulsar
//! - `sim`: a whole cluster in virtual time (feature `sim`)
#![forbid(unsafe_code)]
#![deny(missing_docs)]

pub mod balance;
pub mod channel;
pub mod clock;
pub mod compactor;
mod compat;
pub mod ids;
#[doc(hidden)]
pub mod internal;
pub mod log;
pub mod pending;
pub mod planner;
pub mod protocol;
pub mod pulsar;
pub mod receive;
pub mod registry;
#[cfg(feature = "sim")]
pub mod sim;
pub mod snapshot;
pub mod state;
pub mod storage;
mod sync;
pub mod table;
#[cfg(feature = "test-util")]
pub mod testing;

#[doc(inline)]
pub use channel::{
    AsyncHandler, Channel, Cluster, CommandError, Completion, Follower, HookError, LookUpError,
    Owner, OwnershipHandler, Route, Served, Status,
};
#[doc(inline)]
pub use channel::{Subscription, Update};
#[doc(inline)]
pub use ids::{
    BrokerId, BundleId, Cuts, Fence, KeyRange, Namespace, Partitions, Position, RangeFences, Topic,
};
#[doc(inline)]
pub use pending::Pending;
#[doc(inline)]
pub use planner::{BrokerLoad, Constraints, Strategy};
#[doc(inline)]
pub use protocol::{Mine, NotMine, Origin};

#[deprecated(note = "moved to `deedbook::pulsar::ownership`")]
#[doc(hidden)]
pub use pulsar::ownership as foreign;
#[deprecated(note = "moved to `deedbook::pulsar::reports`")]
#[doc(hidden)]
pub use pulsar::reports;

/// The examples of the README are tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// So are those of the manual.
#[cfg(doctest)]
mod manual {
    #[doc = include_str!("../docs/embedding.md")]
    struct Services;

    #[doc = include_str!("../docs/jobs.md")]
    struct Jobs;

    #[doc = include_str!("../docs/gateways.md")]
    struct Gateways;

    #[doc = include_str!("../docs/planner.md")]
    struct Balancing;
}
