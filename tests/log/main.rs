//! The log and its engines: their promises, crashes and damage, the bytes on disk, and readers
//! beside a writing process.
#![cfg(test)]

mod batches;
mod corruption;
mod crash;
mod crash_programs;
mod direct;
mod faults;
mod file_log;
mod followers;
mod format_page;
mod golden;
mod golden_files;
mod growth;
mod killed;
mod logs;
mod one_fold_in_files;
mod opening;
mod real_disks;
mod replay;
mod snapshot_memory;
#[path = "../support/mod.rs"]
mod support;
