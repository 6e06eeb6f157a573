//! The log and its engines: their guarantees, crashes and damage, the bytes on disk, and concurrent
//! readers.
#![cfg(test)]

mod batches;
mod compaction_crashes;
mod contract;
mod corruption;
mod cost;
mod crash;
mod crash_programs;
mod direct;
mod ended_segments;
mod faults;
mod file_log;
mod followers;
mod format_doc;
mod gathering;
mod golden;
mod golden_files;
mod growth;
mod killed;
#[cfg(unix)]
mod moved;
mod opening;
mod real_disks;
mod replay;
mod reserve;
mod restarts;
mod restores;
mod snapshot_memory;
mod truncation;
mod unattended;
mod workload;

use deedbook_test_support::fixtures as support;
