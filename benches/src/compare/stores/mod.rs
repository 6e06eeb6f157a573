//! Other logs and stores, each used as its documentation recommends.

#[cfg(feature = "peers")]
mod fjall;
#[cfg(feature = "peers")]
mod mrecordlog;
#[cfg(feature = "peers")]
mod okaywal;
#[cfg(feature = "peers")]
mod raft_engine;
#[cfg(feature = "peers")]
mod redb;
#[cfg(feature = "rocksdb")]
mod rocksdb;
#[cfg(feature = "peers")]
mod sqlite;
mod store;

pub(super) use store::{KeyValue, KeyValuePeer, Open, Peer, Store, Sync, THREADS_MAX};

pub(super) const RAFT_ENGINE: &str = "raft-engine";
pub(super) const OKAYWAL: &str = "okaywal";
pub(super) const MRECORDLOG: &str = "mrecordlog";
pub(super) const FJALL: &str = "fjall";
pub(super) const REDB: &str = "redb";
pub(super) const SQLITE: &str = "SQLite (WAL)";

/// All peers of this build.
pub(super) const ALL: &[Peer] = &[
    #[cfg(feature = "peers")]
    (RAFT_ENGINE, |dir, sync| {
        Box::new(raft_engine::Log::open(dir, sync))
    }),
    #[cfg(feature = "peers")]
    (OKAYWAL, |dir, _| Box::new(okaywal::Log::open(dir))),
    #[cfg(feature = "peers")]
    (MRECORDLOG, |dir, _| Box::new(mrecordlog::Log::open(dir))),
    #[cfg(feature = "peers")]
    (FJALL, |dir, sync| Box::new(fjall::Log::open(dir, sync))),
    #[cfg(feature = "peers")]
    (REDB, |dir, sync| Box::new(redb::Log::open(dir, sync))),
    #[cfg(feature = "peers")]
    (SQLITE, |dir, sync| Box::new(sqlite::Log::open(dir, sync))),
    #[cfg(feature = "rocksdb")]
    ("rocksdb", |dir, sync| {
        Box::new(rocksdb::Log::open(dir, sync))
    }),
];

/// The key-value stores of this build.
pub(super) const KEY_VALUE: &[KeyValuePeer] = &[
    #[cfg(feature = "peers")]
    (SQLITE, |dir| Box::new(sqlite::Rows::open(dir))),
    #[cfg(feature = "peers")]
    (REDB, |dir| Box::new(redb::Rows::open(dir))),
    #[cfg(feature = "peers")]
    (FJALL, |dir| Box::new(fjall::Rows::open(dir))),
    #[cfg(feature = "peers")]
    (RAFT_ENGINE, |dir| Box::new(raft_engine::Rows::open(dir))),
];
