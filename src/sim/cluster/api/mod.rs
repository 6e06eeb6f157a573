//! The methods that a test calls on a cluster, and their results.

pub(super) mod control;
pub(super) mod failure;
pub(super) mod inspect;
pub(super) mod outcome;
pub(super) mod quiesce;
pub(super) mod requests;
pub(super) mod service;
pub(super) mod time;
