//! The table of owners: which entries are accepted, the fold of random histories, and compaction
//! without loss.
#![cfg(test)]

mod attempts;
mod compaction;
mod compactor;
mod first_use;
mod follower;
mod indexes;
mod model;
mod notices;
mod ownership_log;
mod rejections;
mod transitions;

use deedbook_test_support::fixtures as support;
