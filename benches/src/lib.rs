//! The shared code of the benchmarks: the programs `compare` and `deploys`, and the paths whose
//! instructions are counted.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "benchmarks may panic"
)]

pub mod compare;
pub mod deploys;
pub mod hot_paths;
