//! The table of owners: which entries are accepted, the fold of random histories, and compaction
//! without loss.
#![cfg(test)]

mod attempts;
mod compaction;
mod compactor;
mod indexes;
mod model;
mod rejections;
#[path = "../support/mod.rs"]
mod support;
mod transitions;
