//! deedbook on PostgreSQL: ownership and fenced data in the database that you already run.
//!
//! - [`PostgresCluster`] holds the log, sessions, leadership and load reports of a cluster in one
//!   schema. Pass it to [`Channel::join`](deedbook::Channel::join).
//! - [`FencedStore`] runs your own transactions so that a stale owner cannot commit. It works with
//!   any engine.
//!
//! Both need PostgreSQL 13 or newer, no extension and no superuser, and work through PgBouncer in
//! transaction mode. The [tutorial](../deedbook/guide/tutorial/index.html) builds a complete
//! service, and [the guide](../deedbook/guide/postgres/index.html) covers operations.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod address;
mod backend;
mod caller;
mod caller_kind;
mod cancel;
mod claims;
mod cluster;
mod connection;
mod connector;
mod conninfo;
mod error;
mod expiry;
#[doc(hidden)]
pub mod fuzzing;
mod greeting;
mod guard;
mod heartbeats;
mod hints;
mod link;
mod listing;
mod loads;
mod log;
mod options;
mod ownerships;
mod passfile;
mod pool;
mod primary;
mod queue;
mod reaper;
mod recovery;
mod registry;
mod schema;
mod snapshot;
mod sql;
mod store;
mod supply;
mod tail;
mod tls;
mod tools;
mod transaction;

pub use address::Address;
pub use cluster::PostgresCluster;
pub use connection::Connection;
pub use error::Error;
pub use options::Options;
pub use store::FencedStore;
pub use tokio_postgres;
pub use transaction::Transaction;

/// Reference: the certificates that are refused, and how a `FencedStore` shares its pool.
#[cfg(doc)]
#[doc = concat!("\n", include_str!("links.txt"), "\n", include_str!("../REFERENCE.md"))]
pub mod reference {}

/// Internals that the command of the same release needs. Not part of the API.
#[doc(hidden)]
pub mod internal {
    pub use crate::tools::{ReadOnly, other_schemas, read_only};
}
