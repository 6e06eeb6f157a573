//! Runs recipes of the manual on brokers with default settings.
//!
//! In each folder, `mod.rs` has the tests and the rest of the application, and the manual shows a
//! copy of the other files. The recipes for HTTP are in `tower/tests/layer`.
#![cfg(test)]

mod cached_owners;
mod nested_call;
mod setup;
#[cfg(target_os = "linux")]
mod storage_check;
