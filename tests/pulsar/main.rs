//! Compatibility with Apache Pulsar: its recorded decisions, the rules of its ownership logs, and
//! its load reports.
#![cfg(test)]

mod histories;
mod ownership_logs;
mod recorded_decisions;
mod reports;
mod rules;

use deedbook_test_support::fixtures as support;
use std::path::{Path, PathBuf};

/// The directory of the recorded decisions.
fn sample() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data")
}
