//! A small key-value broker: how deedbook is embedded. Each node counts keys, and answers only for
//! those that it owns; the counts are kept in storage that all nodes share.
//!
//! `examples/broker.rs` runs the nodes in one process, `engines/etcd/examples/brokers.rs` each in a
//! separate process.
#![allow(
    dead_code,
    unused_imports,
    reason = "not every program uses every part"
)]

mod load;
mod node;
mod storage;

pub(crate) use load::{Load, Report, keep_busy, names, run};
pub(crate) use node::Node;
pub(crate) use storage::{Fenced, Fences, Shared, Storage};
