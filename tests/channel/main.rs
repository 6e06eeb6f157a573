//! Brokers on real threads, through the embedder's handle.
#![cfg(test)]

mod async_handler;
mod balance_by;
#[cfg(target_os = "linux")]
mod balance_by_cpu;
mod balance_by_traffic;
mod balancing;
mod by_count;
mod callbacks;
mod closing;
mod constraints;
mod end_to_end;
mod executors;
mod gated_log;
mod hello_example;
mod hook_timeouts;
mod hung_split;
mod idle_reads;
mod imbalance;
mod jobs;
mod lagging;
mod loads;
mod log_in_files;
mod lost_writes;
mod metered_cluster;
mod operating;
mod partitions;
mod problems;
mod proxies;
mod range_fences;
mod readiness;
mod runtimes;
mod serving;
mod setup;
mod slow_registry;
mod spreading;
mod stepping_aside;
mod stopped_cluster;
mod stopping_order;
mod stopping_tasks;
mod stress;
mod subscriptions;
#[cfg(target_os = "linux")]
mod witness;
mod write_back;
mod write_back_stress;
