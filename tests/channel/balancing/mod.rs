//! Measuring load, and the moves, placements and splits that follow from it.
//!
//! - `by_count`: placement under `ByCount`, and the metrics that limit the size of a bundle.
//! - `by_cpu`: `balance_by_cpu` and its meter.
//! - `by_metric`: `balance_by`, which measures with a function of the application.
//! - `by_traffic`: `balance_by_traffic`, and mistakes in reports that the application writes.
//! - `disruptions`: strategies that panic or hang, changes of leader, shutdown and storage outages.
//! - `imbalance`: when an imbalance is listed as a problem in a cluster of several services.
//! - `load_reports`: how reports, metrics and labels reach plans, placement and splits.
//! - `load_store_reads`: when a broker that does not lead reads the reports of the others.
//! - `metered_cluster`: the fixture of `by_cpu` and `by_traffic`.

mod by_count;
#[cfg(target_os = "linux")]
mod by_cpu;
mod by_metric;
mod by_traffic;
mod disruptions;
mod imbalance;
mod load_reports;
mod load_store_reads;
mod metered_cluster;
