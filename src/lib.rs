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
//! New here? The tutorial, `docs/tutorial.md` in this crate's source, leads from `cargo new` to a
//! message broker that balances itself. `docs/table-view.md` uses the parts without brokers.
//!
//! # The parts
//!
//! | part | what it does | type |
//! | --- | --- | --- |
//! | log | stores [`ServiceUnitState`] transitions, append-only | [`OwnershipLog`] |
//! | compactor | keeps the last valid state of each bundle | [`OwnershipLog::compact`], [`compactor::Compactor`] |
//! | table view | rebuilds the owners, and validates each transition | [`TableView`], [`Follower`] |
//! | channel | assigns, transfers, splits and unloads bundles among live brokers | [`Channel`] |
//! | AvgShedder | plans moves from busy brokers to idle ones | [`AvgShedder`] |
//! | receiver queue | buffers a stream, and adapts its size to the consumer | [`receive::Queue`] |
//!
//! In a clone of the repository, `cargo test --test table` runs the property tests of the table view
//! and the compactor. The README has the command that fuzzes the table view.
//!
//! # A first program
//!
//! This is the example `hello`, which needs the feature `tokio`:
//!
//! ```
#![doc = include_str!("../examples/hello.rs")]
//! ```
//!
//! To run on several machines, replace [`Cluster::memory`] with a cluster from the crate
//! `deedbook-postgres` or `deedbook-etcd`. For HTTP, WebSockets or gRPC, start with the crate
//! `deedbook-tower`, which takes each request to its owner. Without an async runtime, implement
//! [`OwnershipHandler`]. For background work that needs no routing, run a
//! [job](channel::Builder::run).
//!
//! # Cargo features
//!
//! None is enabled by default.
//!
//! | feature | adds |
//! | --- | --- |
//! | `tokio` | async hooks and jobs on a tokio runtime |
//! | `tracing`, `metrics` | events and metrics, through the crates of those names |
//! | `sim` | a whole cluster in virtual time |
//! | `test-util` | `sim`, and tools to test your hooks or your engine |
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
//! - [`ownership_log`]: a log and its table view, without brokers
//! - [`table`], [`state`]: the table of all bundles, and the rules that accept or reject a change
//! - [`compactor`], [`snapshot`]: log compaction
//! - [`log::file::inspect`], [`log::file::repair`]: what a log's files hold, and how to repair them
//! - [`protocol`]: the decisions of a broker, without threads and I/O
//! - [`receive`]: the queue of subscriptions, for streams of your own
//! - [`pulsar`]: load reports and ownership logs of Apache Pulsar
//! - `sim`: a whole cluster in virtual time (feature `sim`)
#![cfg_attr(docsrs, feature(doc_cfg))]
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
#[cfg(any(unix, windows))]
pub mod ownership_log;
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
#[cfg(any(unix, windows))]
#[doc(inline)]
pub use ownership_log::{NextState, OwnershipLog};
#[doc(inline)]
pub use pending::Pending;
#[doc(inline)]
pub use planner::avg::AvgShedder;
#[doc(inline)]
pub use planner::{BrokerLoad, Constraints, Strategy};
#[doc(inline)]
pub use protocol::{Mine, NotMine, Origin};
#[doc(inline)]
pub use state::State as ServiceUnitState;
#[doc(inline)]
pub use table::Table as TableView;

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

    #[doc = include_str!("../docs/table-view.md")]
    struct TableView;

    #[doc = include_str!("receive/README.md")]
    struct ReceiverQueue;

    #[doc = include_str!("../docs/failures.md")]
    struct Failures;

    #[doc = include_str!("../docs/planner.md")]
    struct Balancing;

    #[doc = include_str!("../docs/settings.md")]
    struct Settings;
}
