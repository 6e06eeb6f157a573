//! The work that a cluster gets from its operator, its clients and its leader.

pub(super) mod balancing;
pub(super) mod client_request;
pub(super) mod clients;
pub(super) mod compaction;
pub(super) mod config;
pub(super) mod jobs;
pub(super) mod load_reports;
pub(super) mod operator;
