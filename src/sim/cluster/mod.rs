//! A whole cluster in virtual time, on one thread and from one seed.
//!
//! The protocol, the registry, the log and the table are the production code. Time, the network,
//! storage, hooks, clients, the operator and the faults are simulated. All randomness comes from
//! the seed, so runs are reproducible. After each event the [checkers](Violation) test the
//! invariants.
//!
//! | files | what they hold |
//! | --- | --- |
//! | `state`, `node`, `event` | the data: the cluster, its processes, what happens next |
//! | `processes`, `steps`, `tails`, `hooks`, `application`, `messages` | brokers at work |
//! | `operator`, `clients`, `balancing`, `compaction`, `upgrade` | what keeps them busy |
//! | `counters`, `counter_cache`, `counter_storage` | their application |
//! | `faults`, `fault_injection`, `hook_fault`, `broken_hooks`, `hook_injection`, `disk`, `disk_faults` | what goes wrong |
//! | `control`, `requests`, `commands`, `inspect`, `quiesce` | what a test calls |
//! | `liveness`, `permanent_faults`, `maintenance` | the phase of a chaos run in which faults never end |
//! | `checkers`, `service` | what must hold |

mod application;
mod application_runs;
mod balancing;
mod broken_hooks;
mod builder;
mod chaos;
mod checkers;
mod client_request;
mod clients;
mod commands;
mod compaction;
mod control;
mod counter_cache;
mod counter_storage;
mod counters;
mod describe;
mod disk;
mod disk_faults;
mod dispatch;
mod event;
mod failure;
mod fault_injection;
mod faults;
mod handlers;
mod history;
mod hook_fault;
mod hook_injection;
mod hooks;
mod inspect;
mod key_map;
mod liveness;
mod load_reports;
mod local_clock;
mod maintenance;
mod messages;
mod network;
mod node;
mod node_id;
mod operator;
mod outcome;
mod permanent_faults;
mod permanent_state;
mod processes;
mod quiesce;
mod requests;
mod running_hook;
mod service;
mod serving;
mod state;
mod steps;
mod store;
mod tail_loss;
mod tails;
mod time;
mod trace;
mod upgrade;
mod workload;

pub use builder::Builder;
pub use chaos::{Chaos, ChaosReport};
pub use checkers::Violation;
pub use failure::Failure;
pub use faults::{FaultKind, Faults};
pub use handlers::HookPlan;
pub use hook_fault::{HookFault, HookKind};
pub use network::{Delays, Guards};
pub use outcome::Outcome;
pub use state::SimulatedCluster;
pub use trace::{LINES_KEPT, Trace};
pub use workload::{SplitBy, Workload};
