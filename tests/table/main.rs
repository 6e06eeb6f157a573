//! The table of owners: which entries are accepted, the fold of random histories, and compaction
//! without loss.
#![cfg(test)]

mod attempts;
mod compaction;
mod compactor;
mod follower;
mod indexes;
mod model;
mod notices;
mod ownership_log;
mod rejections;
#[path = "../support/mod.rs"]
mod support;
mod transitions;
