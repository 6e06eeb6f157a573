//! Compatibility with Apache Pulsar: its recorded decisions, the rules of its ownership logs, and
//! its load reports.
#![cfg(test)]

mod histories;
mod ownership_logs;
mod recorded_decisions;
mod reports;
mod rules;
#[path = "../support/mod.rs"]
mod support;
mod vectors;

use std::path::{Path, PathBuf};

/// The sample of recorded decisions.
fn sample() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data")
}

/// A directory with further recordings, if `DEEDBOOK_RECORDED_DECISIONS` names one.
fn full_set() -> Option<PathBuf> {
    std::env::var_os("DEEDBOOK_RECORDED_DECISIONS").map(PathBuf::from)
}

fn folders() -> impl Iterator<Item = PathBuf> {
    [Some(sample()), full_set()].into_iter().flatten()
}
