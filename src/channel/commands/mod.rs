//! Builders of commands, and their results.

pub(super) mod admin;
pub(super) mod bulk;
pub(super) mod command;
pub(super) mod results;
