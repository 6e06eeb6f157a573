//! Brokers on real threads, through the embedder's handle.
#![cfg(test)]

mod async_handler;
mod balance_by;
#[cfg(target_os = "linux")]
mod balance_by_cpu;
mod balance_by_traffic;
mod balancing;
mod broker_example;
mod by_count;
mod callbacks;
mod closing;
mod closing_lookups;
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
mod last_resort;
mod loads;
mod log_in_files;
mod lost_writes;
mod metered_cluster;
mod operating;
mod own_numbers;
mod partitions;
mod prepared;
mod problems;
mod proxies;
mod range_fences;
mod readiness;
mod refresh;
mod runtimes;
mod serving;
mod setup;
mod skipped_entries;
mod slow_registry;
mod snapshot_format;
mod spreading;
mod stepping_aside;
mod stopped_cluster;
mod stopping_order;
mod stopping_tasks;
mod storage_outage;
mod stress;
mod subscriptions;
#[cfg(target_os = "linux")]
mod witness;
mod write_back;
mod write_back_stress;
